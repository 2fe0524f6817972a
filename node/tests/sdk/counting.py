"""No healthy client holds a staged rollout. Its stage ends as good if the guards can count it, and else has tested nothing."""

import json
from contextlib import ExitStack

from driver import wait_for
from following import Application, document
from harness import check, demo_cluster
from testbed import Environment

# Two intervals of the slowest poller.
BAKE = "10s"

# These poll without the id of a session.
ANONYMOUS = {"statsig-device-node", "statsig-serverless-node", "unleash-php", "unleash-ruby"}


def is_counted(client):
    """A client that only asks for evaluations holds no version."""
    return client.name not in ANONYMOUS and bool(client.proxy or not client.has_public_key)


def start(client, matrix, cluster, stack):
    environment = Environment(cluster, f"demo/{client.name}", client.format)
    cluster.publish(environment.name, document(client.format, True), client.format)
    sdk = stack.enter_context(matrix.start(client, environment.source(client)))
    Application(sdk, "node", client.transports[0]).begin()


def judge(client, matrix, cluster):
    def rollout():
        return json.loads(cluster.meridian("rollout", "status", f"demo/{client.name}", "--output", "json"))["rollouts"][0]

    def obstacle():
        found = rollout()
        return None if found["stage"] > 1 else found["stages"][0]["result"] or found["state"]

    wait_for(obstacle, None, "what keeps the first stage from ending", pause_s=2)
    result = rollout()["stages"][0]["result"]
    check(result.startswith("good" if is_counted(client) else "tested nothing"), f"the stage ends with: {result}")
    if is_counted(client):
        matrix.rows[client].passed.add("counted")


def run(matrix):
    with demo_cluster(matrix.binary, "first", learner="last") as cluster, ExitStack() as stack:
        matrix.each(matrix.clients, start, matrix, cluster, stack)
        # A loaded machine misses its service levels.
        cluster.meridian(
            "rollout", "policy", "set", "default", "--stages", "first", "--bake", BAKE, "--guard", "service-level=off"
        )
        for client in matrix.clients:
            cluster.publish(f"demo/{client.name}", document(client.format, False), client.format)
        matrix.each(matrix.clients, judge, matrix, cluster)
