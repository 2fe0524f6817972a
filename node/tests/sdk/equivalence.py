#!/usr/bin/env python3
"""What an SDK evaluates from Meridian equals what it evaluates from the document itself.

    equivalence.py PATH_TO_MERIDIAN SDK=PLACE … [DOCUMENT.json …]

Compares the value and the rule or variant of each gate, config, layer and flag for 400 users. Statsig's legacy SDKs and its
on-device client cannot read the document itself, so the Server Core SDK of their language is their reference. Without documents it
takes those of samples.py.

Prints a JSON line for each SDK and for each subject that differs, and exits 1 if one does.
"""

import functools
import json
import os
import subprocess
import sys
import tempfile
import threading
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cluster import Cluster, check
from samples import samples
from sdks import Sdk
from users import flagd_users, statsig_users

STATSIG_TYPES = {"gate": "feature_gates", "config": "dynamic_configs", "layer": "layer_configs"}
FLAGD_TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "object", dict: "object"}


class Project:
    def __init__(self, name, published, reference):
        self.name, self.published, self.reference = name, published, reference
        self.sources = {}
        if "flags" in reference:
            self.format, self.users = "flagd", list(flagd_users(reference))
            first_values = {key: next(iter(flag["variants"].values())) for key, flag in reference["flags"].items()}
            self.subjects = [(FLAGD_TYPES[type(value)], key) for key, value in first_values.items()]
        else:
            self.format, self.users = "statsig", list(statsig_users(reference))
            self.subjects = [(kind, key) for kind, specs in STATSIG_TYPES.items() for key in reference[specs]]

    def publish(self, cluster, environment):
        cluster.meridian("env", "create", environment)
        cluster.publish(environment, self.published, self.format, "--accept", "unknown-evaluator")
        key = cluster.meridian("key", "create", environment).strip()
        self.sources["meridian"] = {"key": key} | {name: cluster.ready[name]["solo"] for name in ("grpc", "http")}

    def save(self, directory, port, key):
        """Puts the reference where flagd's providers read it, and where the file server has it for Statsig's SDKs."""
        file = directory / "v2/download_config_specs" / f"{key}.json"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(self.reference))
        self.sources["reference"] = {"key": key, "file": str(file), "http": f"127.0.0.1:{port}"}


class QuietFiles(SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


def read(path):
    document = reference = json.loads(Path(path).read_bytes())
    if isinstance(document.get("flags"), list):
        flags = map(dict, document["flags"])
        reference = document | {"flags": {flag.pop("key"): flag for flag in flags}}
    return path, document, reference


@functools.cache
def evaluate(sdk, projects, source):
    jobs = [{"source": project.sources[source], "subjects": project.subjects, "users": project.users} for project in projects]
    with tempfile.NamedTemporaryFile() as file:
        subprocess.run([*sdk.command("evaluate"), sdk.kind, file.name], input=json.dumps(jobs).encode(), check=True, timeout=600)
        return json.load(file)


def is_equal(sdk, reference_sdk, projects, are_samples):
    evaluations = differences = 0
    results = evaluate(reference_sdk, projects, "reference"), evaluate(sdk, projects, "meridian")
    for project, *of_project in zip(projects, *results, strict=True):
        for subject, expected, served in zip(project.subjects, *of_project, strict=True):
            # The on-device client does not parse user agents.
            if are_samples and (sdk.kind, subject) == ("statsig-device", ("gate", "browser")):
                continue
            # Two SDKs that have loaded nothing agree too.
            varies = any(result != expected[0] for result in expected)
            check(varies or not are_samples, f"{reference_sdk.name} gives all users {expected[0]} for {subject}")
            wrong = [case for case in zip(expected, served, project.users, strict=True) if case[0] != case[1]]
            evaluations, differences = evaluations + len(served), differences + len(wrong)
            if wrong:
                first = dict(zip(["expected", "served", "user"], wrong[0]))
                print(json.dumps({"sdk": sdk.name, "project": project.name, "subject": subject, "users": len(wrong)} | first))
    print(json.dumps({"sdk": sdk.name, "evaluations": evaluations, "differences": differences}), flush=True)
    return differences == 0


def main(directory, binary, *arguments):
    documents = [read(path) for path in arguments if path.endswith(".json")]
    sdks = {sdk.name: sdk for sdk in (Sdk(word) for word in arguments if not word.endswith(".json"))}
    projects = [Project(*document) for document in documents or samples()]
    files = ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(QuietFiles, directory=directory))
    threading.Thread(target=files.serve_forever, daemon=True).start()
    cluster, held = Cluster(os.path.abspath(binary), directory / "cluster", "none", "--regions", "solo"), []
    try:
        for number, project in enumerate(projects):
            project.publish(cluster, f"demo/project-{number}")
            project.save(directory, files.server_port, f"secret-{number}")
        for sdk in sdks.values():
            if reference_sdk := sdks.get(f"{sdk.format}-{sdk.language}"):
                own = tuple(project for project in projects if project.format == sdk.format)
                held.append(is_equal(sdk, reference_sdk, own, not documents))
            else:
                print(f"SKIPPED equivalence of {sdk.name}: its reference, the Server Core SDK, is not installed")
    finally:
        cluster.stop()
    return 0 if all(held) else 1


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(main(Path(temporary), *sys.argv[1:]))
