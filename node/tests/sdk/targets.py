#!/usr/bin/env python3
"""What an SDK evaluates from the payload of a target equals what it evaluates from the whole document.

    targets.py PATH_TO_MERIDIAN SDK=PLACE … [DOCUMENT.json …]

Objects without a target get one of three in turn, so that most references leave their target. Without documents it takes a
sample of each format, a tenth of the users, and the SDKs for Python. Prints what equivalence.py prints.
"""

import copy
import itertools
import os
import sys
import tempfile
from collections import defaultdict

from cluster import Cluster, check
from equivalence import STATSIG_TYPES, Project, evaluate, is_equal, read
from samples import samples
from sdks import Sdk


def assign_targets(project):
    """Gives each object of the project a target, and returns the subjects of each target."""
    document, turns, subjects = project.published, itertools.cycle(["web", "ios", "backoffice"]), defaultdict(list)
    for number, (kind, name) in enumerate(project.subjects):
        if project.format == "statsig":
            spec = document[STATSIG_TYPES[kind]][name]
            targets = spec["targetAppIDs"] = spec.get("targetAppIDs") or [next(turns)]
        else:
            flag = document["flags"][number if isinstance(document["flags"], list) else name]
            of_set, own = document.get("metadata", {}).get("flagSetId"), flag.setdefault("metadata", {})
            targets = [own.get("flagSetId") or of_set or own.setdefault("flagSetId", next(turns))]
        for target in targets:
            subjects[target].append((kind, name))
    return subjects


def publish(cluster, project, environment):
    """Yields a project for each target, whose reference is a key without targets."""
    by_target = assign_targets(project)
    project.publish(cluster, environment)
    whole = project.sources["meridian"]
    for target, subjects in by_target.items():
        key = cluster.meridian("key", "create", environment, "--target", target).strip()
        part = copy.copy(project)
        part.name, part.subjects = f"{project.name} for {target}", subjects
        part.sources = {"reference": whole, "meridian": whole | {"key": key}}
        yield part


def main(directory, binary, *arguments):
    documents = [read(path) for path in arguments if path.endswith(".json")]
    projects = [Project(*document) for document in documents or samples() if documents or document[0] in ("statsig", "flagd")]
    cluster, parts, held = Cluster(os.path.abspath(binary), directory, "none", "--regions", "solo"), [], []
    try:
        for number, project in enumerate(projects):
            project.users = project.users[:: 1 if documents else 10]
            parts += publish(cluster, project, f"demo/project-{number}")
        for sdk in (Sdk(word) for word in arguments if not word.endswith(".json")):
            if sdk.language != "python" and not documents:
                continue
            own = tuple(part for part in parts if part.format == sdk.format)
            held.append(is_equal(sdk, sdk, own, are_samples=False))
            # Two SDKs that have loaded nothing agree too.
            results = itertools.chain(*evaluate(sdk, own, "meridian"))
            check(documents or any(result != of[0] for of in results for result in of), f"{sdk.name} gives all users the same")
    finally:
        cluster.stop()
    return 0 if all(held) else 1


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(main(temporary, *sys.argv[1:]))
