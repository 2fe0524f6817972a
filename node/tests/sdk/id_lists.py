#!/usr/bin/env python3
"""Both generations of Statsig's SDKs follow an ID list through its life: id_lists.py PATH_TO_MERIDIAN SDK=PLACE …"""

import itertools
import json
import queue
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from application import Application
from cluster import Cluster, Failed
from sdks import Sdk

ENVIRONMENT, GATE, LIST = "demo/production", "checkout", "Beta_users"
USERS = ["ann", "Jörg", "007", "user-0", "user-179999"]
# More than the megabyte that bounds other admin requests.
MANY = [f"user-{number}" for number in range(180_000)]
WITHIN_S = 60

# A command, its ids, and the users who are in the list afterwards.
STEPS = [
    ("add", ["Jörg", "7"], ["ann", "Jörg"]),
    ("remove", ["ann"], ["Jörg"]),
    ("add", MANY, ["Jörg", "user-0", "user-179999"]),
    # These two compact the file, the second to nothing.
    ("set", ["007", *MANY[:2_000]], ["007", "user-0"]),
    ("set", [], []),
    ("add", ["ann"], ["ann"]),
]


def publish_gate(cluster):
    project = json.loads(cluster.meridian("get", ENVIRONMENT))
    condition = {"type": "unit_id", "idType": "userID", "operator": "in_segment_list", "targetValue": LIST}
    project["condition_map"]["listed"] = condition
    gate = project["feature_gates"][GATE]
    gate["rules"] = [gate["rules"][0] | {"conditions": ["listed"], "passPercentage": 100, "returnValue": True}]
    cluster.publish(ENVIRONMENT, project, "statsig")


def change(cluster, file, command, ids):
    file.write_text("\n".join(ids), encoding="utf-8")
    accept = ["--accept", "removal"] if command == "set" else []
    cluster.meridian("list", command, ENVIRONMENT, LIST, str(file), "--deadline", "50s", *accept)


def wait_for(applications, expected):
    """Skips other results, because an application may evaluate while its SDK applies a download."""
    for name, application in applications.items():
        passing = None
        while passing != expected:
            try:
                passing = application.lines.get(timeout=WITHIN_S)
            except queue.Empty:
                raise Failed(f"{name}: {expected} should pass the gate, and the last change was to {passing}") from None


def run(binary, sdks, cleanup):
    directory = Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
    cluster, file = Cluster(binary, directory / "cluster", "none"), directory / "ids.txt"
    cleanup.callback(cluster.stop)
    publish_gate(cluster)
    change(cluster, file, "add", ["ann"])
    applications = {}
    for sdk, address in zip(sdks, itertools.cycle(cluster.ready["http"].values())):
        arguments = [f"http://{address}", cluster.ready["sdk_key"], GATE, *USERS]
        applications[sdk.name] = Application([*sdk.command("id_lists_app"), *arguments])
        cleanup.callback(applications[sdk.name].stop)
    wait_for(applications, ["ann"])
    for command, ids, expected in STEPS:
        change(cluster, file, command, ids)
        wait_for(applications, expected)

    cluster.meridian("list", "delete", ENVIRONMENT, LIST, "--accept", "removal")
    # statsig-node keeps a deleted list, as the manual says.
    wait_for({name: it for name, it in applications.items() if name != "statsig-legacy-node"}, [])
    change(cluster, file, "add", ["007"])
    wait_for(applications, ["007"])


def main(binary, *installed):
    sdks = [sdk for sdk in map(Sdk, installed) if sdk.kind in ("statsig", "statsig-legacy")]
    if sdks:
        with ExitStack() as cleanup:
            run(binary, sdks, cleanup)
        print(json.dumps({"id_lists": [sdk.name for sdk in sdks], "ok": True}))


if __name__ == "__main__":
    main(*sys.argv[1:])
