"""A cluster in production's shape: TLS, DNS names and three continents. A word names another program for the third node."""

import itertools
import json
import time

from harness import CONTINENTS_MS, Node, cluster, name_of, require, run, until

require("curl")


def request_ms(near, far):
    """The time from the end of the TLS handshake to the response, which is one round trip."""
    options = ["--silent", "--fail", "--noproxy", "*", "--output", "/dev/null", "--cacert", near.environment["MERIDIAN_CA"]]
    url = f"https://{name_of(far)}:{far.port + 2}/readyz"
    times = json.loads(run(*near.in_region, "curl", *options, "--write-out", "%{json}", url).stdout)
    return 1_000 * (times["time_total"] - times["time_appconnect"])


def check_round_trip(near, far):
    pair = near.config["region"], far.config["region"]
    expected_ms = CONTINENTS_MS.get(pair) or CONTINENTS_MS.get(pair[::-1], 0)
    # A busy machine adds to some requests.
    until(lambda: expected_ms - 5 < request_ms(near, far) < expected_ms + 45, f"a round trip of {expected_ms} ms in {pair}")


def test_distant_cluster_with_tls_and_names_outlives_its_leader(isolated, binary, words, tmp_path, keep):
    nodes = Node.voters([binary, binary, *(words or [binary])], tmp_path, raft={"profile": "wan"})
    running = keep(cluster(nodes, tls="server", round_trips_ms=CONTINENTS_MS))
    for near, far in itertools.product(nodes, repeat=2):
        check_round_trip(near, far)

    leader = running.leader()
    commits = leader.run("bench", "watch", "--streams=1", "--connections=1", "--publishes=3")["acknowledged"]
    assert commits["p50_ms"] >= min(CONTINENTS_MS.values())

    follower = next(node for node in nodes if node is not leader)
    follower.meridian("project", "create", "shop")
    follower.create_environment("shop/live")
    leader.end()
    follower.publish("shop/live", "42", "json")
    leader.restart()
    assert [node.meridian("get", "shop/live", "--linearizable") for node in nodes] == ["42"] * len(nodes)


def test_two_voters_at_the_longest_distance_keep_their_leader(isolated, binary, tmp_path, keep):
    nodes = Node.voters([binary] * 3, tmp_path, raft={"profile": "global"})
    keep(cluster(nodes, tls="server", round_trips_ms=CONTINENTS_MS | {("us-east", "ap-south"): 350}))
    east, middle, _ = nodes
    middle.end()
    east.meridian("project", "create", "shop")
    term = east.metrics()["meridian_raft_term"]
    # The test is that nothing happens. A follower campaigns after two silent seconds.
    time.sleep(10)
    east.meridian("env", "create", "shop/live")
    assert east.metrics()["meridian_raft_term"] == term
