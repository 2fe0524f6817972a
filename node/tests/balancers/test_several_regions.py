"""Three regions behind the HAProxy for several regions of docs/operations/balancers.md."""

import re
import socket
import tempfile
import time
import tomllib
from contextlib import suppress
from pathlib import Path

from harness import ELECTIONS, Daemon, Node, cluster, example, fetch, request, require, reserve_address, run, started, until

PAGE, SECTION = "operations/balancers.md", "Several regions"
PROXY = "127.0.0.9"
CONFIG = "/v1/projects/shop/environments/live/config"
HTTP2_PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
HTTP2_SETTINGS = bytes([0, 0, 0, 4, 0, 0, 0, 0, 0])


def haproxy(nodes, grpc, http):
    addresses = {":8400": grpc, ":8402": http, "defaults": f"defaults\n    source {PROXY}"}
    for number, node in enumerate(nodes, 1):
        addresses[f"10.{number}.0.1:7400 check port 7403"] = f"{node.grpc} check port {node.port + 3}"
        addresses[f"10.{number}.0.1:7402"] = node.http
    Path("haproxy.cfg").write_text(example(PAGE, "haproxy", addresses, SECTION))
    return started(["haproxy", "-db", "-f", "haproxy.cfg"], lambda: fetch(http, "/readyz"))


def event_stream(http, key):
    """Reconnects as SDKs do, on its old connection if that is still open."""
    urls = [f"http://{http}{CONFIG}/stream"] * 10
    curl = ["curl", "--silent", "--no-buffer", "--noproxy", "*", "-H", f"authorization: Bearer {key}", *urls]
    return Daemon(curl, Path("events.log"), {})


def three_regions(binary, tmp_path, keep):
    """Returns the nodes, of which the second leads, and the key of an environment at version 1."""
    require("haproxy", "curl")
    settings = tomllib.loads(example(PAGE, "toml", {"10.0.1.0/24": PROXY}, SECTION))
    nodes = Node.voters([binary] * 3, tmp_path, raft=ELECTIONS, **settings)
    keep(cluster(nodes))
    operator = nodes[1]
    operator.meridian("status", "--wait", "healthy")
    operator.meridian("leader", "transfer", "--to", 2)
    operator.meridian("project", "create", "shop")
    key = operator.create_environment("shop/live")
    bearer = {"authorization": f"Bearer {key}"}
    operator.publish("shop/live", "1")
    for node in nodes:
        node.wait_for(lambda node=node: fetch(node.http, "/healthz") and fetch(node.http, CONFIG, headers=bearer))
    return nodes, key


def test_clients_leave_isolated_node_and_lost_majority_refuses_none(binary, tmp_path, keep):
    nodes, key = three_regions(binary, tmp_path, keep)
    near, *far = nodes
    operator = far[0]
    bearer = {"authorization": f"Bearer {key}"}
    grpc, http = reserve_address(), reserve_address()
    balancer = keep(haproxy(nodes, grpc, http))
    events = keep(event_stream(http, key))
    agent = keep(Node.agent(operator, tmp_path / "agent", key, grpc))
    agent.wait_until_ready()
    until(lambda: "id: 1" in events.log.read_text(), "the first event")

    drill = keep(Daemon([binary, "drill", "peer-cut", 1, "--for", "5m", "--yes"], Path("drill.log"), operator.environment))
    drill.wait_for(lambda: near.metrics().get("meridian_drill_cut_peers"))
    operator.publish("shop/live", "2")
    until(lambda: fetch(agent.http, CONFIG, headers=bearer) == "2", "the change at the agent")
    until(lambda: "id: 2" in events.log.read_text(), "the change in the event stream")
    assert fetch(near.http, CONFIG, headers=bearer) == "1"

    def first_config_of_new_agent():
        with Node.agent(operator, Path(tempfile.mkdtemp()), key, f"{near.grpc},{operator.grpc}") as newcomer:
            return until(lambda: fetch(newcomer.http, CONFIG, headers=bearer), "a config", interval_s=0.01, despite=OSError)

    # On a busy machine, an agent's search can run out of time.
    until(lambda: first_config_of_new_agent() == "2", "an agent that skips the stale copy of its first endpoint")

    def has_no_current_node():
        assert request(http, CONFIG, headers=bearer).status == 200
        return re.search("backend '?http_current'? has no server", balancer.log.read_text())

    near.end()
    far[0].end()
    until(lambda: "grpc_ready/node2 is DOWN" in balancer.log.read_text(), "the failed check")
    until(has_no_current_node, "the last node fails /healthz")
    assert fetch(http, CONFIG, headers=bearer) == "2"


def test_stream_of_silent_node_gets_a_change_within_35_s(isolated, binary, tmp_path, keep):
    require("nft")
    nodes, key = three_regions(binary, tmp_path, keep)
    near, operator, _ = nodes
    grpc, http = reserve_address(), reserve_address()
    keep(haproxy(nodes, grpc, http))
    events = keep(event_stream(http, key))
    until(lambda: "id: 1" in events.log.read_text(), "the first event")
    assert near.metrics()["meridian_config_streams"] >= 1
    # A gRPC client also sends, and TCP's keepalive rests while bytes are unacknowledged.
    sender = keep(socket.create_connection(tuple(grpc.split(":")), timeout=35))
    sender.sendall(HTTP2_PREFACE + HTTP2_SETTINGS)
    assert sender.recv(1)

    drops = " ".join(f"tcp {end} {near.port}-{near.port + 3} drop;" for end in ("sport", "dport"))
    run("nft", f"table ip silence {{ chain input {{ type filter hook input priority 0; {drops} }}; }}")
    began = time.monotonic()
    try:
        sender.sendall(HTTP2_SETTINGS)
        operator.publish("shop/live", "2")
        until(lambda: "id: 2" in events.log.read_text(), "the change in the event stream")
        with suppress(ConnectionResetError):
            while sender.recv(1024):
                pass
    finally:
        run("nft", "delete table ip silence")
    took_s = time.monotonic() - began
    print(f"the change took {took_s:.1f} s")
    assert took_s < 35
