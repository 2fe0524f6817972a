"""Stops while a cluster has both releases. The only word is the program of 0.6.0, which stages and queues them."""

import json

import pytest
from harness.checks import until
from harness.client import Client
from harness.cluster import cluster
from harness.loopback import request
from harness.node import NO_SHEDDING, REGIONS, Node
from harness.timers import NO_ELECTIONS

LIVE = "shop/live"


@pytest.fixture
def nodes(binary, words, tmp_path, keep):
    """The first node runs 0.6.0 and leads, and the others are upgraded."""
    nodes = Node.voters([words[0], binary, binary], tmp_path, raft=NO_ELECTIONS, limits=NO_SHEDDING)
    keep(cluster(nodes))
    make_leader(nodes[0])
    nodes[0].meridian("project", "create", "shop")
    nodes[0].create_environment(LIVE)
    nodes[0].publish(LIVE, {"cart": True, "search": True, "price": 1})
    nodes[0].meridian("rollout", "policy", "set", "slow", "--stages", REGIONS[0], "--bake", "1h")
    nodes[0].meridian("rollout", "use", LIVE, "slow")
    return nodes


def make_leader(node):
    node.meridian("status", "--wait=healthy", "--timeout=120s")
    node.meridian("leader", "transfer", "--to", node.config["node_id"])


def values(nodes, flag):
    return [json.loads(node.meridian("get", LIVE, "--linearizable"))[flag] for node in nodes]


def test_new_command_and_new_webhook_stop_at_once_under_an_old_leader(nodes):
    nodes[0].publish(LIVE, {"cart": True, "search": True, "price": 2})
    nodes[1].meridian("flag", "stop", LIVE, "cart")
    token = nodes[0].run("operator", "create", "alerts", "--role", "publisher")["token"]
    alerted = request(nodes[1].admin, f"/rollout/{LIVE}?action=stop&id=search", "{}", {"authorization": f"Bearer {token}"})
    assert alerted.status == 200, alerted.text
    assert values(nodes, "cart") + values(nodes, "search") == [False] * 6


@pytest.mark.parametrize("options", [[], ["--queue"], ["--now", "--reason", "INC-1"]])
def test_old_command_stops_at_once_under_a_new_leader(nodes, words, options):
    make_leader(nodes[1])
    nodes[1].publish(LIVE, {"cart": True, "search": True, "price": 2})
    token = nodes[1].run("operator", "create", "job", "--role", "publisher", "--policy-only")["token"]
    Client(words[0], nodes[1].grpc, token).meridian("flag", "stop", LIVE, "cart", *options)
    assert values(nodes, "cart") == [False] * 3


def test_staged_and_queued_stops_reach_all_regions_with_the_new_leader(nodes):
    nodes[0].meridian("flag", "stop", LIVE, "cart")
    nodes[0].meridian("flag", "stop", LIVE, "search", "--queue")
    assert values(nodes, "cart") + values(nodes, "search") == [False] + [True] * 5
    make_leader(nodes[1])
    until(lambda: values(nodes, "cart") + values(nodes, "search") == [False] * 6, "all regions have both stops")
    nodes[1].call("rollout", "abort", LIVE, "--reason", "it has nothing else", code=None)
    assert values(nodes, "cart") + values(nodes, "search") == [False] * 6
