"""A stop holds under a leader of the other release, and resumes as if it had never been."""

import json
from pathlib import Path

import pytest
from harness.client import Client
from harness.cluster import cluster
from harness.node import NO_SHEDDING, Node
from harness.timers import NO_ELECTIONS
from releases import make_leader, replace_program

FORMATS = ["flagd", "statsig", "unleash", "json"]
# What is written between the stop and the change of the leader.
EDITS = {
    "nothing": [],
    "other": ["flag disable ENV search"],
    "disable": ["flag disable ENV cart"],
    "rollback": ["flag disable ENV search", "rollback ENV --to 1"],
    "publish": ["publish ENV file --format FORMAT"],
}


def run(client, name, line):
    line = line.replace("ENV", f"shop/{name}").replace("FORMAT", name.split("-")[0])
    return client.run(*line.split())


def create(client, name):
    run(client, name, "env create ENV")
    if name.startswith("json"):
        Path("file").write_text(json.dumps({"cart": True, "search": True}))
    else:
        Path("file").write_text(client.meridian("get", f"shop/{name.split('-')[0]}"))
    run(client, name, "publish ENV file --format FORMAT")


def gives(client, name):
    if name.startswith("json"):
        return json.loads(client.meridian("get", f"shop/{name}"))["cart"]
    return run(client, name, "flag try ENV cart id=ada")["published"]["value"]


@pytest.mark.parametrize(("first", "second"), [("old", "new"), ("new", "old")])
def test_stop_of_the_other_release_holds_and_resumes(first, second, binary, words, tmp_path, keep):
    programs = {"old": words[0], "new": binary}
    nodes = Node.voters([programs[first]] * 3, tmp_path, raft=NO_ELECTIONS, limits=NO_SHEDDING)
    nodes[0].config["max_state_version"] = 9
    keep(cluster(nodes))
    make_leader(nodes[0])
    client = Client(programs["old"], nodes[0].grpc)
    client.meridian("project", "create", "shop")
    for name in FORMATS[:3]:
        for line in "env create ENV", "flag create ENV cart --format FORMAT --share 100", "flag create ENV search --share 100":
            run(client, name, line)

    names = {f"{form}-{edit}": lines for form in FORMATS for edit, lines in EDITS.items()}
    for name, lines in names.items():
        for environment, stop in (name, ["flag stop ENV cart"]), (f"{name}-alone", []):
            create(client, environment)
            for line in *stop, *lines:
                run(client, environment, line)

    replace_program(nodes[1], programs[second])
    nodes[1].wait_until_ready()
    make_leader(nodes[1])
    client = Client(programs["old"], nodes[1].grpc)
    for name in names:
        both = name, f"{name}-alone"
        for environment in both:
            run(client, environment, "flag delete ENV search")
        assert gives(client, name) is False, name
        run(client, name, "flag resume ENV cart")
        resumed, alone = (json.loads(client.meridian("get", f"shop/{environment}")) for environment in both)
        assert resumed == alone, name
