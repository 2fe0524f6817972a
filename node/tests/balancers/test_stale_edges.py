"""Two edges behind the HAProxy of docs/operations/balancers.md, while one is cut off or frozen, or no majority exists."""

import signal
import tempfile
import time
import tomllib
from pathlib import Path

import pytest
from harness import ELECTIONS, Daemon, Node, cluster, example, fetch, request, require, reserve_address, started, until

PAGE, SECTION = "operations/balancers.md", "HAProxy"
PROXY = "127.0.0.9"
CONFIG = "/v1/projects/shop/environments/live/config"
# The manual's 15 s, without the 5 s that flagd's provider waits before it reconnects.
WITHIN_S = 10


class Site:
    """Three regions, of which the second leads. Edge 1 knows only node 1, and has the stream. Edge 2 knows only node 2."""

    def __init__(self, binary, tmp_path, keep):
        require("haproxy", "curl")
        self.keep = keep
        self.nodes = Node.voters([binary] * 3, tmp_path, raft=ELECTIONS)
        keep(cluster(self.nodes))
        self.operator = operator = self.nodes[1]
        operator.meridian("status", "--wait", "healthy")
        operator.meridian("leader", "transfer", "--to", 2)
        operator.meridian("project", "create", "shop")
        self.key = operator.create_environment("shop/live")
        self.bearer = {"authorization": f"Bearer {self.key}"}
        operator.publish("shop/live", "1")
        token = operator.meridian("operator", "create", "edges", "--role", "edge").strip()
        settings = tomllib.loads(example(PAGE, "toml", {"10.0.1.0/24": PROXY}, SECTION))
        self.edges = [Node.edge(node, tmp_path / f"edge-{node.port}", token, **settings) for node in self.nodes[:2]]
        keep(self.edges[0]).wait_until_ready()
        self.http = reserve_address()
        addresses = {":8400": reserve_address(), ":8402": self.http, "defaults": f"defaults\n    source {PROXY}"}
        for number, edge in enumerate(self.edges, 1):
            addresses[f"10.1.0.1{number}:7400 check port 7403"] = f"{edge.grpc} check port {edge.port + 3}"
            addresses |= {f"10.1.0.1{number}:7400": edge.grpc, f"10.1.0.1{number}:7402": edge.http}
        Path("haproxy.cfg").write_text(example(PAGE, "haproxy", addresses, SECTION))
        self.log = keep(started(["haproxy", "-db", "-f", "haproxy.cfg"], lambda: fetch(self.http, "/healthz"))).log
        # curl reconnects as SDKs do, on its old connection if that is still open.
        urls = [f"http://{self.http}{CONFIG}/stream"] * 20
        curl = ["curl", "--silent", "--no-buffer", "--noproxy", "*", "-H", f"authorization: Bearer {self.key}", *urls]
        self.events = keep(Daemon(curl, Path("events.log"), {})).log
        until(lambda: "id: 1" in self.events.read_text(), "the first event")
        until(lambda: "http/edge2 is DOWN" in self.log.read_text(), "the failed check")
        keep(self.edges[1])
        until(lambda: "http/edge2 is UP" in self.log.read_text(), "the second edge")

    def cut_off_node_1(self):
        words = [self.operator.binary, "drill", "peer-cut", 1, "--for", "5m", "--yes"]
        drill = self.keep(Daemon(words, Path("drill.log"), self.operator.environment))
        drill.wait_for(lambda: self.nodes[0].metrics().get("meridian_drill_cut_peers"))

    def check_that_a_change_arrives_and_stays(self):
        self.operator.publish("shop/live", "2")
        began = time.monotonic()
        until(lambda: "id: 2" in self.events.read_text(), "the change in the event stream")
        took_s = time.monotonic() - began
        print(f"the change took {took_s:.1f} s")
        assert took_s < WITHIN_S
        assert {fetch(self.http, CONFIG, headers=self.bearer) for _ in range(20)} == {"2"}


@pytest.fixture
def site(binary, tmp_path, keep):
    return Site(binary, tmp_path, keep)


def test_clients_leave_an_edge_that_is_cut_off(site):
    site.cut_off_node_1()
    site.check_that_a_change_arrives_and_stays()
    near = site.nodes[0]
    assert fetch(near.http, CONFIG, headers=site.bearer) == "1"

    def first_config_of_new_agent():
        with Node.agent(site.operator, Path(tempfile.mkdtemp()), site.key, f"{near.grpc},{site.operator.grpc}") as agent:
            return until(lambda: fetch(agent.http, CONFIG, headers=site.bearer), "a config", interval_s=0.01, despite=OSError)

    # On a busy machine, an agent's search can run out of time.
    until(lambda: first_config_of_new_agent() == "2", "an agent that skips the stale copy of its first endpoint")


def test_clients_leave_a_frozen_edge(site):
    site.edges[0].process.send_signal(signal.SIGSTOP)
    try:
        site.check_that_a_change_arrives_and_stays()
    finally:
        site.edges[0].process.send_signal(signal.SIGCONT)


def test_reads_go_on_without_a_majority_and_leave_a_stale_edge_when_it_returns(site):
    site.nodes[0].end()
    site.nodes[2].end()
    until(lambda: site.log.read_text().count("Running on backup") >= 2, "the fallback")
    assert {request(site.http, CONFIG, headers=site.bearer).status for _ in range(20)} == {200}
    site.nodes[2].restart()
    until(lambda: "Server http/edge2 is UP" in site.log.read_text().rpartition("Running on backup")[2], "a current edge")
    site.check_that_a_change_arrives_and_stays()
