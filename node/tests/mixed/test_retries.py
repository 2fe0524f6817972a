"""A write that is retried under a leader of the other release takes effect once, and gets its first outcome."""

import json
import uuid
from pathlib import Path

import pytest
from harness.client import Client
from harness.cluster import cluster
from harness.node import NO_SHEDDING, REGIONS, Node
from harness.timers import NO_ELECTIONS
from releases import make_leader, replace_program

CART = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
FILES = {
    "first": json.dumps({"flags": {"cart": CART, "search": CART}}),
    "second": json.dumps({"flags": {"cart": CART, "search": CART, "banner": CART}}),
    "third": json.dumps({"flags": {"cart": CART, "search": CART, "banner": CART, "footer": CART}}),
    "ids": "ada\n",
}
STAGED = ["rollout use ENV slow", "publish ENV second --format flagd"]
# The commands before a write, the write, and the commands after it, which a second effect of the write would undo.
WRITES = {
    "publish": ([], "publish ENV second --format flagd", ["publish ENV third --format flagd"]),
    "rollback": (["publish ENV second --format flagd"], "rollback ENV", ["flag disable ENV search"]),
    "create": ([], "flag create ENV banner", ["flag disable ENV banner"]),
    "allow": ([], "flag allow ENV cart ada", ["flag allow ENV cart ada --remove"]),
    "disable": ([], "flag disable ENV cart", ["flag enable ENV cart"]),
    "stop": ([], "flag stop ENV cart", ["flag resume ENV cart"]),
    "resume": (["flag stop ENV cart"], "flag resume ENV cart", ["flag stop ENV cart"]),
    "stop-in-rollout": (STAGED, "flag stop ENV cart", ["flag resume ENV cart --now --reason fixed"]),
    "queued": (STAGED, "flag disable ENV cart --queue", []),
    "list": ([], "list add ENV beta ids", ["list remove ENV beta ids --accept removed"]),
}
# The rest of an answer describes the moment, such as the revision and the present pins.
OUTCOME = ["version", "digest", "time_ms", "unchanged", "newest_version", "rollback_of", "added", "removed"]


def run(client, name, line):
    return client.run(*line.replace("ENV", f"shop/{name}").split())


def outcome(answer):
    return {field: answer.get(field) for field in OUTCOME} | {"ticket": answer.get("queued", {}).get("ticket")}


def effects(client, name):
    if name == "queued":
        return [change["ticket"] for change in run(client, name, "queue list ENV")["queue"]]
    if name == "list":
        return run(client, name, "list show ENV")
    return [(row["version"], row["digest"]) for row in run(client, name, "history ENV")["releases"]]


@pytest.mark.parametrize(("first", "second", "held_at"), [("old", "new", 9), ("new", "old", 9), ("old", "new", 8)])
def test_retry_under_the_other_release_gets_the_first_outcome(first, second, held_at, binary, words, tmp_path, keep):
    programs = {"old": words[0], "new": binary}
    nodes = Node.voters([programs[first]] * 3, tmp_path, raft=NO_ELECTIONS, limits=NO_SHEDDING)
    nodes[0].config["max_state_version"] = held_at
    keep(cluster(nodes))
    make_leader(nodes[0])
    client = Client(programs["old"], nodes[0].grpc)
    client.meridian("project", "create", "shop")
    client.meridian("rollout", "policy", "set", "slow", "--stages", REGIONS[0], "--bake", "1h")
    for name, content in FILES.items():
        Path(name).write_text(content)

    attempts = {}
    for name, (before, write, after) in WRITES.items():
        for line in "env create ENV", "publish ENV first --format flagd", *before:
            run(client, name, line)
        write = f"{write} --request-id {uuid.uuid4()}"
        answer = run(client, name, write)
        for line in after:
            run(client, name, line)
        attempts[name] = write, (outcome(answer), effects(client, name))

    replace_program(nodes[1], programs[second])
    nodes[1].wait_until_ready()
    make_leader(nodes[1])
    client = Client(programs["old"], nodes[1].grpc)
    for name, (write, expected) in attempts.items():
        assert (outcome(run(client, name, write)), effects(client, name)) == expected, name
