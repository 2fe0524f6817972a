"""What an SDK evaluates from Meridian equals what it evaluates from the document itself.

It compares the value and the rule or variant of each gate, config, layer and flag. Statsig's legacy SDKs and its on-device client
cannot read the document itself, so a Server Core SDK is their reference. Without documents it takes those of samples.py.
"""

import functools
import json
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

from driver import Flag, Source
from harness import check
from projects import Project, with_map_of_flags
from samples import samples

# Node and Go round large numbers alike.
REFERENCES = {
    "statsig-legacy-python": "statsig-python",
    "statsig-legacy-java": "statsig-python",
    "statsig-legacy-node": "statsig-node",
    "statsig-legacy-go": "statsig-node",
    "statsig-device-node": "statsig-node",
    "statsig-lite-node": "statsig-node",
    "statsig-serverless-node": "statsig-node",
}


class QuietFiles(SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


def evaluating(matrix, project):
    """The SDKs that get the rules of a document of Statsig or flagd straight from a node."""
    direct = [client for client in matrix.clients if not client.proxy and not client.has_public_key]
    return [client for client in direct if client.kind.startswith(project.format)]


def varies(answers):
    """Two SDKs that have loaded nothing agree too."""
    return any(answer != answers[0] for answer in answers)


def check_equal(project, expected, served):
    """Both map a flag to its answers. Fails with the first difference of each flag that is in `served`."""
    differences = {}
    for flag, answers in served.items():
        for user, wanted, answer in zip(project.users, expected[flag], answers, strict=True):
            if wanted != answer:
                differences.setdefault(flag, f"{flag.name} for {json.dumps(user)}: {answer}, expected {wanted}")
    check(not differences, "\n  ".join([project.name, *differences.values()]))


def compare(matrix, project, original):
    environment = matrix.publish(project)
    clients = evaluating(matrix, project)

    def ask(client, source, transport=None):
        return dict(zip(project.flags, matrix.ask(client, source, project, transport=transport), strict=True))

    readers = [client for client in clients if client.name not in REFERENCES]
    of_readers = matrix.each(readers, ask, original, "file" if project.format == "flagd" else "http")
    references = {client.name: answers for client, answers in of_readers.items()}

    def compare_client(client):
        expected = references.get(REFERENCES.get(client.name, client.name))
        if expected is None:
            print(f"SKIPPED equivalence of {client.name}: its reference {REFERENCES[client.name]} did not run")
            return
        served = ask(client, environment.source(client))
        if not matrix.documents:
            constant = [flag.name for flag, answers in expected.items() if not varies(answers)]
            check(not constant, f"{project.name}: the reference gives all users the same for {constant}")
            # The on-device client does not parse user agents.
            if client.kind == "statsig-device":
                served.pop(Flag("gate", "browser"), None)
        check_equal(project, expected, served)

    matrix.each(clients, compare_client)


def run(matrix):
    given = [(name, document, with_map_of_flags(document)) for name, document in matrix.documents.items()]
    folder = matrix.directory / "originals/v2/download_config_specs"
    folder.mkdir(parents=True)
    files = ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(QuietFiles, directory=folder.parents[1]))
    threading.Thread(target=files.serve_forever, daemon=True).start()
    for number, (name, published, original) in enumerate(given or samples()):
        file = folder / f"secret-{number}.json"
        # The SDK for Ruby drops a document that names another key.
        file.write_text(json.dumps({key: value for key, value in original.items() if key != "hashed_sdk_key_used"}))
        source = Source(file.stem, http=f"127.0.0.1:{files.server_port}", file=str(file))
        compare(matrix, Project.with_users(name, published), source)
    files.shutdown()
