"""After many random changes, each Unleash SDK that has followed them as deltas agrees with one that starts fresh.

The SDKs follow a node and an agent, with a whole key and with one that is bound to a project.
"""

import random
from contextlib import ExitStack, closing
from dataclasses import replace

from driver import Flag, wait_for
from harness import Node, Relay, check
from testbed import Environment

FEATURES = 60
SEGMENTS = 6
USERS = [{"userId": f"user-{number}"} for number in range(4)]
FLAGS = [Flag("feature", f"feature-{number}") for number in range(FEATURES)]
# It has the number of the last change in its variant, so that the check knows when an SDK has that change.
COUNTER = Flag("feature", "counter")
MAX_CHANGE_BYTES = 2_000
REPEATED_RELEASES = 4
# A stream also gets all features now and then.
ATTEMPTS = 4


class Project:
    def __init__(self, seed):
        self.random = random.Random(seed)
        self.changes = 0
        self.segments = {number: self.segment(number) for number in range(1, SEGMENTS + 1)}
        self.features = {flag.name: self.feature(flag.name) for flag in FLAGS}

    def segment(self, number):
        users = [user["userId"] for user in self.random.sample(USERS, 2)]
        return {"id": number, "constraints": [{"contextName": "userId", "operator": "IN", "values": users}]}

    def feature(self, name):
        segments = self.random.sample(sorted(self.segments), min(len(self.segments), self.random.randrange(3)))
        return {
            "name": name,
            "project": self.random.choice(["web", "app"]),
            # Nodes make deltas only for documents over 2 KB, compressed.
            "description": self.random.randbytes(100).hex(),
            "enabled": self.random.random() < 0.8,
            "strategies": [{"name": "default", "segments": segments}],
        }

    def change(self):
        self.changes += 1
        name = self.random.choice(FLAGS).name
        number = self.random.randint(1, SEGMENTS)
        kind = self.random.random()
        if kind < 0.6:
            self.features[name] = self.feature(name)
        elif kind < 0.75:
            self.features.pop(name, None)
        elif kind < 0.95:
            self.segments[number] = self.segment(number)
        else:
            self.segments.pop(number, None)
            for strategy in (feature["strategies"][0] for feature in self.features.values()):
                strategy["segments"] = [it for it in strategy["segments"] if it != number]

    def document(self):
        variants = [{"name": str(self.changes), "weight": 1_000}]
        counter = {"name": COUNTER.name, "project": "web", "enabled": True, "strategies": [], "variants": variants}
        return {"version": 2, "features": [counter, *self.features.values()], "segments": list(self.segments.values())}


def catch_up(sdk, project):
    wait_for(lambda: sdk.evaluate([COUNTER], USERS[:1])[0][0].variant, str(project.changes), "the last change")


def run(matrix):
    clients = [client for client in matrix.clients if "streaming" in client.transports and not client.proxy]
    if not clients:
        return
    project = Project(matrix.seeds[0])
    environment = Environment(matrix.node, "demo/deltas", "unleash")

    def publish():
        matrix.node.publish(environment.name, project.document(), "unleash")

    def start(client):
        for source in sources:
            for transport in ["streaming", *["delta"] * (client.name == "unleash-node")]:
                relay = stack.enter_context(closing(Relay(source.http)))
                sdk = stack.enter_context(matrix.start(client, replace(source, http=relay.address), transport=transport))
                followers[client].append((sdk, source, transport, relay))

    def compare(client):
        for sdk, source, transport, _ in followers[client]:
            catch_up(sdk, project)
            with matrix.start(client, source) as fresh:
                catch_up(fresh, project)
                check(sdk.evaluate(FLAGS, USERS) == fresh.evaluate(FLAGS, USERS), f"{transport} has other values")

    def count_bytes(client):
        for sdk, _, _, relay in followers[client]:
            catch_up(sdk, project)
            sizes[relay].append(relay.sent_bytes)

    def check_bytes(client):
        for _, _, transport, relay in followers[client]:
            # A poller's unchanged polls count too.
            most_bytes = MAX_CHANGE_BYTES * (1 if transport == "streaming" else 4)
            check(min(sizes[relay]) < most_bytes, f"changes take {sizes[relay]} bytes over {transport}")

    publish()
    with ExitStack() as stack:
        bound = environment.new_source("--target", "web")
        agent = stack.enter_context(Node.agent(matrix.node, matrix.node.data_dir.with_name("agent-of-deltas"), bound.key))
        agent.wait_until_ready()
        sources = [environment.secret, bound, replace(bound, http=agent.http)]
        followers = {client: [] for client in clients}
        matrix.each(clients, start)
        for _ in range(matrix.count // 10):
            project.change()
            publish()
        # A delta repeats the stops of the releases before it.
        for _ in range(REPEATED_RELEASES):
            project.changes += 1
            publish()
        matrix.each(clients, compare)
        sizes = {relay: [] for of_client in followers.values() for *_, relay in of_client}
        for _ in range(ATTEMPTS):
            for relay in sizes:
                relay.sent_bytes = 0
            project.changes += 1
            publish()
            matrix.each(clients, count_bytes)
        matrix.each(clients, check_bytes)
