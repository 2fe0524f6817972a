"""A node behind the HAProxy of docs/operations/balancers.md, and behind nginx. Each client has its own loopback address."""

import re
import signal
from pathlib import Path

import pytest
from harness import example, fetch, nginx, require, reserve_address, run, started, until

PAGE = "operations/balancers.md"
STREAM_MODULE = Path("/usr/lib/nginx/modules/ngx_stream_module.so")
CLIENT, NEIGHBOUR, PROXY, DENIED = "127.0.0.2", "127.0.0.3", "127.0.0.9", "127.0.0.66"
NETWORK = {"grpc": {"proxy_protocol_from": [PROXY], "deny": [DENIED]}, "http": {"forwarded_from": [PROXY], "deny": [DENIED]}}
NGINX = """
stream {{ server {{ listen {grpc}; proxy_bind {proxy}; proxy_pass {node.grpc}; proxy_protocol on; }} }}
http {{
    server {{
        listen {http};
        location / {{
            proxy_bind {proxy};
            proxy_pass http://{node.http};
            proxy_set_header X-Forwarded-For $proxy_add_x_forwarded_for;
        }}
    }}
}}
"""
# curl's status for a connection that ends without a response.
CLOSED = 0


def balancer(name, node, grpc, http):
    require(name)
    if name == "haproxy":
        node.restart(network=NETWORK | {"http": NETWORK["grpc"]})
        addresses = {":8400": grpc, ":8402": http, r"10.1.0.1\d:7400": node.grpc, r"10.1.0.1\d:7402": node.http}
        own = {"port 7403": f"port {node.port + 3}", "defaults": f"defaults\n    source {PROXY}"}
        Path("haproxy.cfg").write_text(example(PAGE, name, addresses | own))
        return started(["haproxy", "-db", "-f", "haproxy.cfg"], lambda: fetch(http, "/readyz"))
    if not STREAM_MODULE.exists():
        pytest.skip("libnginx-mod-stream is not installed")
    config = NGINX.format(grpc=grpc, http=http, node=node, proxy=PROXY)
    return nginx(Path.cwd(), f"load_module {STREAM_MODULE}; master_process off;\n{config}", lambda: fetch(http, "/readyz"))


def status(client, url, *options):
    require("curl")
    curl = ["curl", "--silent", "--max-time", 20, "--interface", client, "--output", "/dev/null", "--write-out", "%{http_code}"]
    return int(run(*curl, url, *options, code=None).stdout)


def grpc_status(client, address, *options):
    call = ["--http2-prior-knowledge", "--data", "", "-H", "content-type: application/grpc"]
    return status(client, f"http://{address}/grpc.health.v1.Health/Check", *call, *options)


@pytest.mark.parametrize("name", ["haproxy", "nginx"])
def test_node_knows_each_client_behind_a_balancer(name, start_node, keep):
    node, grpc, http = start_node(network=NETWORK), reserve_address(), reserve_address()
    keep(balancer(name, node, grpc, http))
    key = node.create_environment("shop/live")
    node.publish("shop/live", {})
    read = [f"http://{http}/v1/projects/shop/environments/live/config", "-H", f"authorization: Bearer {key}"]

    node.meridian("env", "create", f"shop/{name}", "--endpoints", grpc)
    assert '"127.0.0.1"' in node.meridian("audit", "tail", "--limit=1", "--output=json")
    assert grpc_status(CLIENT, grpc) == 200
    assert grpc_status(DENIED, grpc) == CLOSED
    assert grpc_status(DENIED, grpc, "--haproxy-protocol") == CLOSED
    assert status(CLIENT, *read) == 200
    assert status(CLIENT, *read, "-H", f"x-forwarded-for: {DENIED}") == 200
    assert status(DENIED, *read, "-H", f"x-forwarded-for: {CLIENT}") == (403 if name == "nginx" else CLOSED)

    node.configure(limits={"peer_per_s": 1, "peer_burst": 3})
    node.process.send_signal(signal.SIGHUP)
    until(lambda: "reloaded" in node.log.read_text(), "the reload")
    until(lambda: status(CLIENT, *read) == 429, "the client's rate limit", interval_s=0)
    assert status(NEIGHBOUR, *read) == 200


def test_proxy_header_of_a_stranger_is_refused_with_a_hint(start_node):
    node = start_node(network=NETWORK)
    assert grpc_status(CLIENT, node.grpc, "--haproxy-protocol") == CLOSED
    until(lambda: re.search(f"not in proxy_protocol_from.*{CLIENT}", node.log.read_text()), "the hint in the log")


def test_drained_node_fails_the_checks_of_haproxy(start_node, keep):
    node = start_node(network=NETWORK)
    log = keep(balancer("haproxy", node, reserve_address(), reserve_address())).log
    node.meridian("status", "--wait", "healthy")
    node.meridian("drain", 1, "--force", "--no-wait")
    until(lambda: {"grpc", "ready"} <= set(re.findall(r"Server (\w+)/edge1 is DOWN.*503", log.read_text())), "failed checks")
