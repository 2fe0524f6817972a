"""What an SDK evaluates from the payload of a target equals what it evaluates from the whole document.

Objects without a target get one of three in turn, so that most references leave their target. Without documents it takes a
sample of each format, a tenth of the users, and the SDKs for Python.
"""

import copy
import itertools
from collections import defaultdict

from equivalence import check_equal, evaluating, varies
from harness import check
from projects import STATSIG_TYPES, Project
from samples import samples


def assign_targets(project):
    """Gives each object of the project a target, and returns the flags of each target."""
    document = project.document
    turns = itertools.cycle(["web", "ios", "backoffice"])
    by_target = defaultdict(list)
    for number, flag in enumerate(project.flags):
        if project.format == "statsig":
            spec = document[STATSIG_TYPES[flag.type]][flag.name]
            targets = spec["targetAppIDs"] = spec.get("targetAppIDs") or [next(turns)]
        else:
            own = document["flags"][number if isinstance(document["flags"], list) else flag.name].setdefault("metadata", {})
            of_set = document.get("metadata", {}).get("flagSetId")
            targets = [own.get("flagSetId") or of_set or own.setdefault("flagSetId", next(turns))]
        for target in targets:
            by_target[target].append(flag)
    return by_target


def compare(matrix, project, clients):
    by_target = assign_targets(project)
    environment = matrix.publish(project)
    sources = {target: environment.new_source("--target", target) for target in by_target}

    def compare_client(client):
        whole = dict(zip(project.flags, matrix.ask(client, environment.source(client), project), strict=True))
        check(matrix.documents or any(map(varies, whole.values())), "all users get the same")
        for target, flags in by_target.items():
            with matrix.start(client, sources[target]) as sdk:
                check_equal(project, whole, dict(zip(flags, sdk.evaluate(flags, project.users), strict=True)))

    matrix.each(clients, compare_client)


def run(matrix):
    documents = matrix.documents or {name: document for name, document, _ in samples() if name in ("statsig", "flagd")}
    for name, document in documents.items():
        project = Project.with_users(name, copy.deepcopy(document))
        clients = evaluating(matrix, project)
        if not matrix.documents:
            project.users = project.users[::10]
            clients = [client for client in clients if client.name.endswith("-python")]
        compare(matrix, project, clients)
