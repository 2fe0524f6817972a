"""Raft, edges and agents between this build and an earlier release, whose program is the only word. `just chaos-upgrade` runs this.

The first node runs one program and the others run the other, so each majority of the first node crosses releases.
"""

import base64
import itertools
import json
import random

import pytest
from harness.checks import until
from harness.cluster import cluster
from harness.loopback import request
from harness.node import NO_SHEDDING, Node
from harness.timers import ELECTIONS, NO_ELECTIONS
from releases import make_leader

ENVIRONMENT = "shop/live"


@pytest.fixture
def timers():
    return NO_ELECTIONS


@pytest.fixture(params=["one new node", "one old node"])
def nodes(request, binary, words, timers, tmp_path, keep):
    assert len(words) == 1, "name the earlier program, whose path chaos/previous.sh prints"
    first, others = (binary, words[0]) if request.param == "one new node" else (words[0], binary)
    nodes = Node.voters([first, others, others], tmp_path, raft=timers, limits=NO_SHEDDING)
    keep(cluster(nodes, tls="server"))
    nodes[0].meridian("project", "create", "shop")
    nodes[0].create_environment(ENVIRONMENT)
    yield nodes
    nodes[0].meridian("status", "--wait=healthy", "--timeout=60s")
    assert [raft(node, "restarts_total") for node in nodes] == [0, 0, 0]


def raft(node, metric):
    return node.metrics()[f"meridian_raft_{metric}"]


def publish(node, document):
    node.publish(ENVIRONMENT, document, "json")


def served(node):
    return node.meridian("get", ENVIRONMENT, "--linearizable")


def test_each_transfer_takes_one_term(nodes):
    for number, (leader, successor) in enumerate(itertools.permutations(nodes, 2)):
        make_leader(leader)
        publish(leader, number)
        term = raft(leader, "term")
        make_leader(successor)
        assert [served(node) for node in nodes] == [str(number)] * 3
        assert raft(successor, "term") == term + 1


@pytest.mark.parametrize("timers", [ELECTIONS])
def test_voter_that_is_behind_elects_the_other_release_and_catches_up(nodes):
    candidate, leader, voter = nodes
    make_leader(leader)
    voter.end()
    for number in range(40):
        publish(leader, number)
    leader.end()
    voter.restart()
    assert served(voter) == "39"
    assert raft(candidate, "is_leader")
    publish(candidate, 40)
    leader.restart()
    assert served(leader) == "40"


def test_voter_installs_the_snapshot_of_the_other_release_and_leads(nodes):
    leader, _, voter = nodes
    make_leader(leader)
    voter.end()
    last_held = raft(leader, "last_index")

    def fill_log():
        publish(leader, [base64.b64encode(random.randbytes(3_000_000)).decode()])
        metrics = leader.metrics()
        return metrics["meridian_raft_last_index"] - metrics["meridian_log_entries"] > last_held + 1

    # The bound is in publishes, because their time depends on the machine.
    assert any(fill_log() for _ in range(200)), "the leader keeps the entries that the voter lacks"
    publish(leader, 1)
    assert raft(leader, "is_leader")
    voter.restart()
    assert served(voter) == "1"
    make_leader(voter)
    publish(voter, 2)
    assert [served(node) for node in nodes] == ["2"] * 3


@pytest.mark.parametrize("is_follower_new", [True, False])
def test_edge_and_agent_follow_a_node_of_the_other_release(is_follower_new, binary, words, tmp_path, keep):
    follower_binary, node_binary = (binary, words[0]) if is_follower_new else (words[0], binary)
    [node] = Node.voters([node_binary], tmp_path, limits=NO_SHEDDING)
    keep(cluster([node]))
    node.meridian("project", "create", "shop")
    key = node.create_environment(ENVIRONMENT)
    public_key = node.meridian("key", "create", ENVIRONMENT, "--public").strip()
    token = node.run("operator", "create", "edge", "--role", "edge")["token"]
    edge = Node.edge(node, tmp_path / "edge", token, limits=NO_SHEDDING)
    agent = Node.agent(node, tmp_path / "agent", key, limits=NO_SHEDDING)
    for follower in edge, agent:
        follower.command[0] = follower_binary
        keep(follower).wait_until_ready()

    def get(follower, key):
        return request(follower.http, "/v1/projects/shop/environments/live/config", headers={"authorization": f"Bearer {key}"})

    # So large that a change travels as a patch where both sides know patches.
    filling = random.randbytes(20_000).hex()
    for number in range(3):
        document = json.dumps([number, filling])
        publish(node, document)
        for follower in edge, agent:
            until(lambda follower=follower, document=document: get(follower, key).text == document, "the change")
    events = json.dumps({"events": [{"eventName": "bought"}]})
    for follower in edge, agent:
        assert request(follower.http, "/v1/log_event", events, {"statsig-api-key": key}).status == 202
        assert get(follower, public_key).status == 403
