"""Rollouts behind gRPC proxies that choose a node for each call."""

import json
import socket
from pathlib import Path

import pytest
from harness import ENVIRONMENT, NO_SHEDDING, Daemon, Node, cluster, nginx, require, reserve_address, run, started, until

HAPROXY = """
listen grpc
    mode http
    bind {address} proto h2
    timeout connect 5s
    timeout client 3h
    timeout server 3h
    default-server proto h2
{servers}
"""
NGINX = """
http {{
    upstream nodes {{ {servers} }}
    server {{
        listen {address} http2;
        client_max_body_size 0;
        client_body_timeout 3h;
        grpc_read_timeout 3h;
        location / {{ grpc_pass grpc://nodes; }}
    }}
}}
"""
REVERTED = 13
BAD_POOL = 666
CLIENTS = 2


def proxy(name, nodes, address):
    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(address.rpartition(":")[2]))) == 0

    if name == "nginx":
        config = NGINX.format(address=address, servers=" ".join(f"server {node.grpc};" for node in nodes))
        return nginx(Path.cwd(), f"master_process off;\n{config}", listens)
    servers = "\n".join(f"    server node{node.port} {node.grpc}" for node in nodes)
    Path("haproxy.cfg").write_text(HAPROXY.format(address=address, servers=servers))
    return started(["haproxy", "-db", "-f", "haproxy.cfg"], listens)


def document(pool):
    return {"pool": pool, "retries": 1, "name": "shop"}


@pytest.mark.parametrize("client", ["follow", "agent"])
@pytest.mark.parametrize(("name", "behind"), [("nginx", "members"), ("haproxy", "members"), ("nginx", "edges")])
def test_good_rollout_is_done_and_rejected_one_is_reverted(name, behind, client, binary, tmp_path, keep):
    require(name)
    nodes = Node.voters([binary] * (3 if behind == "members" else 1), tmp_path, region="here", limits=NO_SHEDDING)
    keep(cluster(nodes))
    operator = nodes[0]
    operator.meridian("project", "create", "shop")
    key = operator.create_environment("shop/live")
    operator.publish("shop/live", document(8))
    operator.meridian("rollout", "policy", "set", "careful", "--stages", "here", "--bake", "5s")
    operator.meridian("rollout", "use", "shop/live", "careful")
    if behind == "edges":
        token = operator.meridian("operator", "create", "edge", "--role", "edge").strip()
        nodes = [keep(Node.edge(operator, tmp_path / f"edge-{number}", token, region="here")) for number in range(3)]
    for node in nodes:
        node.wait_until_ready()
    address = reserve_address()
    keep(proxy(name, nodes, address))

    agents = []
    files = [Path(f"app-{number}.json") for number in range(CLIENTS)]
    for file in files:
        if client == "agent":
            agents.append(keep(Node.agent(operator, tmp_path / f"agent-of-{file.stem}", key, address)))
            agents[-1].wait_until_ready()
        variables = {"MERIDIAN_TOKEN": key, "MERIDIAN_ENDPOINTS": agents[-1].grpc if agents else address}
        command = [binary, "follow", "shop/live", file, "--check", f"! grep -q {BAD_POOL} {{}}"]
        keep(Daemon(command, file.with_suffix(".log"), ENVIRONMENT | variables))
        until(file.exists, "the first config")

    def wait_for_clients(version):
        line = ["rollout", "wait", "shop/live", "--version", version, "--until", "clients:100%", "--wait-for", "1m"]
        until(lambda: f"{CLIENTS} of {CLIENTS}" in operator.meridian(*line), "the count of all clients")

    def roll_out(pool, code):
        line = ["publish", "shop/live", "-", "--format", "json", "--wait", "--wait-for", "1m"]
        return run(binary, *line, stdin=json.dumps(document(pool)), env=operator.environment, code=code)

    wait_for_clients(1)
    roll_out(9, 0)
    wait_for_clients(2)
    assert "rejected" in roll_out(BAD_POOL, REVERTED).stderr
    assert [json.loads(file.read_text()) for file in files] == [document(9)] * CLIENTS
    separate_calls = [metric for node in nodes for metric in node.metrics() if "ReportClients" in metric]
    assert not separate_calls, "an agent reports on its stream"
