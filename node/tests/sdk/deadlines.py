"""flagd's providers end each stream at a deadline, and pause before the next one. That holds no good rollout.

The deadline and the bake time are both ten minutes by default. The check shortens both alike, and leaves the pause as it is.
"""

import os
import shutil
import socket
import time
from contextlib import ExitStack, closing
from dataclasses import replace
from unittest.mock import patch

from driver import Driver, wait_for
from following import Application, document
from harness import check, demo_cluster, nginx, reserve_address
from testbed import Environment

PERIOD_S = 20
PROVIDERS = 2
# Providers that start together could cover each other's pauses.
APART_S = 8


def start_proxy(cluster, stack):
    """An nginx that sends each call to another node, with the settings that docs/operations/balancers.md asks of a proxy."""
    address = reserve_address()
    config = f"""
        http {{
            upstream nodes {{ {" ".join(f"server {node.grpc};" for node in cluster.nodes)} }}
            server {{
                listen {address} http2;
                client_max_body_size 0;
                client_body_timeout 3h;
                grpc_read_timeout 3h;
                location / {{ grpc_pass grpc://nodes; }}
            }}
        }}
    """

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", int(address.rpartition(":")[2]))) == 0

    stack.enter_context(nginx(cluster.nodes[0].data_dir.parent, f"master_process off;\n{config}", listens))
    return address


def roll_out(client, cluster, driver, proxy):
    sources = {}
    for place in ["node", "agent", *(["proxy"] if proxy else [])]:
        environment = Environment(cluster, f"demo/{client.name}-{place}", "flagd")
        cluster.publish(environment.name, document("flagd", True), "flagd")
        cluster.meridian("rollout", "use", environment.name, "careful")
        address = (
            cluster.start_agent(environment.secret.key)[0] if place == "agent" else proxy if place == "proxy" else cluster.grpc
        )
        sources[environment.name] = replace(environment.secret, grpc=address)
    for number in range(PROVIDERS):
        time.sleep(APART_S * (number > 0))
        for source in sources.values():
            Application(driver.start(source), "node", "grpc").begin()
    for name in sources:
        cluster.publish(name, document("flagd", False), "flagd")

    def rollouts():
        return {name: cluster.run("rollout", "status", name)["rollouts"][0] for name in sources}

    def in_first_stage():
        found = rollouts()
        check(not (holds := [it["hold"] for it in found.values() if it["hold"]]), f"a rollout is held: {holds}")
        return [name for name, rollout in found.items() if rollout["stage"] == 1]

    wait_for(in_first_stage, [], "the rollouts in their first stage", pause_s=2)
    for name, rollout in rollouts().items():
        result = rollout["stages"][0]["result"]
        check(result.startswith("good"), f"the stage of {name} ends with: {result}")


def run(matrix):
    clients = matrix.named("flagd-node", "flagd-python")
    if not clients:
        return
    with demo_cluster(matrix.binary, "first", "first", "first") as cluster, ExitStack() as stack:
        # A loaded machine misses its service levels.
        policy = ["--stages", "first", "--bake", f"{PERIOD_S}s", "--guard", "service-level=off"]
        cluster.meridian("rollout", "policy", "set", "careful", *policy)
        proxy = shutil.which("nginx") and start_proxy(cluster, stack)
        if not proxy:
            print("SKIPPED providers behind a proxy: nginx is not installed")
        with patch.dict(os.environ, FLAGD_STREAM_DEADLINE_MS=str(PERIOD_S * 1000)):
            drivers = {client: stack.enter_context(closing(Driver(client))) for client in clients}
        matrix.each(clients, lambda client: roll_out(client, cluster, drivers[client], proxy))
