"""A cluster of the previous release upgrades node by node, whatever its state version, while a pipeline keeps the old command."""

import json

import pytest
from harness.background import repeating
from harness.client import Client
from harness.cluster import cluster
from harness.node import NO_SHEDDING, Node
from harness.timers import NO_ELECTIONS
from releases import make_leader, replace_program, state_version, state_version_of_cluster

GIT, EDITED, BUSY = "shop/git", "shop/edited", "shop/busy"
# A new leader raises an older cluster to it.
OLDEST_STATE_VERSION = 9


def flags(number):
    cart = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
    return {"flags": {"cart": cart, "number": {"state": "ENABLED", "variants": {"it": number}, "defaultVariant": "it"}}}


class Pipeline:
    """Each round plans and applies a file while a flag is stopped, resumes the flag, and edits another one."""

    def __init__(self, client, directory):
        self.client, self.directory, self.rounds = client, directory, 0
        (directory / "shop").mkdir(parents=True)
        self.ship(0)
        client.meridian("flag", "create", EDITED, "beta", "--format", "flagd")

    def ship(self, number):
        (self.directory / "shop/git.flagd.json").write_text(json.dumps(flags(number)))
        plan = self.client.call("plan", self.directory, "--output=json", code=2).stdout
        self.client.call("apply", "--plan", "-", stdin=plan)

    def run_round(self):
        number, client = self.rounds + 1, self.client
        client.meridian("flag", "stop", GIT, "cart", "--reason", f"INC-{number}")
        self.ship(number)
        assert served(client) == (False, number)
        client.meridian("flag", "resume", GIT, "cart")
        assert served(client) == (True, number)
        client.meridian("flag", "allow", EDITED, "beta", f"user-{number}")
        self.rounds = number


def served(client):
    """What all users get of `cart` and `number`."""
    document = json.loads(client.meridian("get", GIT, "--linearizable"))["flags"]
    cart = document["cart"]
    # A stop gives the flag the rule `{"if": [true, VARIANT]}`.
    variant = cart["targeting"]["if"][1] if "targeting" in cart else cart["defaultVariant"]
    return cart["variants"][variant], document["number"]["variants"]["it"]


def found(old, held_at, directory, keep):
    """Returns the nodes, and an admin with the old command."""
    nodes = Node.voters([old] * 3, directory, raft=NO_ELECTIONS, limits=NO_SHEDDING, drain={"window_ms": 500})
    for node in nodes:
        node.config["max_state_version"] = held_at
    admin = keep(cluster(nodes))
    make_leader(nodes[2])
    admin.meridian("project", "create", "shop")
    assert state_version_of_cluster(admin) == held_at
    return nodes, admin


# 5 is the first state version in which a stop outlasts the pipeline's `apply`.
@pytest.mark.parametrize("held_at", [9, 8, 5])
def test_pipeline_with_the_old_command_runs_through_the_upgrade(held_at, binary, words, tmp_path, keep):
    old, new = words[0], binary
    nodes, admin = found(old, held_at, tmp_path, keep)
    for environment in GIT, EDITED, BUSY:
        admin.create_environment(environment)
    endpoints = admin.environment["MERIDIAN_ENDPOINTS"]
    token = admin.run("operator", "create", "pipeline", "--role", "publisher")["token"]
    pipeline = Pipeline(Client(old, endpoints, token), tmp_path / "configs")
    published = [admin.publish(BUSY, [0])]

    def publish_and_read():
        number = len(published)
        published.append(admin.publish(BUSY, [number]))
        assert admin.meridian("get", BUSY, "--linearizable") == f"[{number}]"

    with repeating(publish_and_read, 0.3):
        for node in nodes:
            with repeating(pipeline.run_round, 0.1):
                admin.meridian("drain", node.config["node_id"])
                replace_program(node, new)
                admin.meridian("undrain", node.config["node_id"])
            # The last node has the old program, and its `max_state_version`, until its own turn.
            for leader in dict.fromkeys([node, nodes[2]]):
                with repeating(pipeline.run_round, 0.1):
                    make_leader(leader)
                pipeline.run_round()
                assert state_version_of_cluster(admin) == OLDEST_STATE_VERSION
        assert Client(new, endpoints).run("upgrade", "finish")["state_version"] == state_version(new)
        pipeline.run_round()

    # Each write has made exactly one version.
    assert [it["version"] for it in published] == list(range(1, len(published) + 1))
    newest = [admin.run("history", environment)["releases"][0]["version"] for environment in (GIT, EDITED, BUSY)]
    assert newest == [1 + 3 * pipeline.rounds, 1 + pipeline.rounds, len(published)]
    edited = admin.meridian("get", EDITED, "--linearizable")
    assert all(edited.count(f'"user-{number}"') == 1 for number in range(1, pipeline.rounds + 1))
    assert [served(node) for node in nodes] == [(True, pipeline.rounds)] * 3


def test_new_leader_of_the_oldest_state_takes_a_stop_while_a_member_is_down(binary, words, tmp_path, keep):
    old, new = words[0], binary
    (leader, follower, absent), admin = found(old, 1, tmp_path, keep)
    admin.create_environment(GIT)
    admin.publish(GIT, flags(1), "flagd")
    replace_program(leader, new)
    leader.wait_until_ready()
    make_leader(follower)
    absent.end()
    follower.meridian("leader", "transfer", "--to", leader.config["node_id"])

    leader.meridian("flag", "stop", GIT, "cart")
    leader.publish(GIT, flags(2), "flagd")
    assert state_version_of_cluster(leader) == OLDEST_STATE_VERSION
    # It still has the old program and its `max_state_version`.
    absent.restart()
    make_leader(absent)
    absent.publish(GIT, flags(3), "flagd")
    assert [served(node) for node in (leader, follower, absent)] == [(False, 3)] * 3
