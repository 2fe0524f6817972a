"""Each client follows one flag in a real cluster, with each of its transports.

It reads from a node that does not lead, from an edge and from an agent. It has to start, to see a publish, a rollback and a stop,
to keep its value while every node is dead, to start behind the agent meanwhile, and to catch up when the nodes are back.
Clients with TLS do the same at a node with certificates, where a client with too few of them must get no flags.
"""

import json
import subprocess
import time
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass, replace

from driver import HERE, Flag, Sdk, Source, wait_for
from harness import check, demo_cluster
from samples import StatsigProject, rule
from sink import Sink

OUTAGE_S = 2
# The cluster's `tls` for each authentication mode of the SDK.
MODES = {"none": "none", "tls": "server", "mtls": "mutual"}

# OFREP's providers do not agree on escaping a slash.
FLAGS = {"statsig": Flag("gate", "checkout"), "flagd": Flag("boolean", "shop/checkout"), "unleash": Flag("feature", "checkout")}
# Always on, because most SDKs give false for a flag that they have lost.
WITNESS = "witness"
KEYS = {"statsig": "secret-of-the-statsig-shop", "flagd": "secret-of-the-flagd-shop", "unleash": f"*:production.{'0123' * 8}"}
PUBLIC_KEYS = {"statsig": "client-of-the-shop", "flagd": "public-key-of-the-shop", "unleash": "proxy-123"}


def document(document_format, is_on, other_flags=30):
    """The flag is off, or on for the staff. The other flags make the document large enough for gzip."""
    name = FLAGS[document_format].name
    always_on = [WITNESS, *(f"other-{number}" for number in range(other_flags))]
    if document_format == "statsig":
        project = StatsigProject()
        staff = project.condition("user_field", ["staff"], "any", "plan")
        project.add("feature_gates", name, False, [rule("staff", [staff], is_on)])
        for other in always_on:
            project.add("feature_gates", other, False, [rule("all", [project.everyone], True)])
        return project.document
    if document_format == "flagd":
        witness = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
        targeting = {"if": [{"==": [{"var": "plan"}, "staff"]}, "on" if is_on else "off", None]}
        return {"flags": {name: witness | {"defaultVariant": "off", "targeting": targeting}} | dict.fromkeys(always_on, witness)}
    staff = {"id": 1, "constraints": [{"contextName": "plan", "operator": "IN", "values": ["staff"]}]}
    feature = {"name": name, "enabled": is_on, "strategies": [{"name": "default", "segments": [1]}]}
    others = [{"name": other, "enabled": True, "strategies": []} for other in always_on]
    # Unleash Edge hides a feature that has no project.
    return {"version": 2, "features": [it | {"project": "default"} for it in [feature, *others]], "segments": [staff]}


def user(document_format, plan):
    return {
        "statsig": {"userID": "ann", "custom": {"plan": plan}},
        "flagd": {"targetingKey": "ann", "plan": plan},
        "unleash": {"userId": "ann", "properties": {"plan": plan}},
    }[document_format]


def certificates(cluster, mode):
    files = {"ca": "MERIDIAN_CA", "certificate": "MERIDIAN_CLIENT_CERTIFICATE", "private_key": "MERIDIAN_CLIENT_KEY"}
    shown = {"none": [], "tls": ["ca"], "mtls": files}[mode]
    return {"tls": mode} | {name: cluster.environment[files[name]] for name in shown}


@dataclass
class Application:
    sdk: Sdk
    place: str
    transport: str

    def __str__(self):
        return f"{self.transport} from the {self.place}"

    @property
    def needs_node(self):
        return self.place == "node" and not self.sdk.client.keeps_flags

    def answers(self, plan="staff"):
        flag = FLAGS[self.sdk.client.format]
        answers = self.sdk.evaluate([flag, replace(flag, name=WITNESS)], [user(self.sdk.client.format, plan)])
        return [answer for [answer] in answers]

    def value(self, plan="staff"):
        """None if the SDK has no flags."""
        flag, witness = self.answers(plan)
        return flag.value if witness.value else None

    def begin(self):
        # Only an attribute changes, so a browser sends the ETag of the first answer.
        wait_for(lambda: self.value("free"), False, f"the first value over {self}")
        wait_for(self.value, True, f"the value of the staff over {self}")

    def see(self, expected, step):
        def value():
            found = self.value()
            # A node on a busy machine sheds evaluations.
            check(found is not None or self.needs_node, f"the flags over {self} are lost at the {step}")
            return found

        wait_for(value, expected, f"the {step} over {self}")


class Scene:
    def __init__(self, matrix, mode, clients, stack):
        self.matrix = matrix
        self.mode = mode
        self.clients = clients
        self.stack = stack
        self.applications = defaultdict(list)
        self.sink = stack.enter_context(Sink())
        self.places = {client.format: {} for client in clients}
        # One voter, because three do not finish an election on a busy machine while all clients reconnect.
        learner = "learner" if mode == "none" else ""
        self.cluster = stack.enter_context(demo_cluster(matrix.binary, "leader", learner=learner, tls=MODES[mode]))

    def prepare(self):
        cluster = self.cluster
        node = cluster.nodes[-1]
        for name, places in self.places.items():
            cluster.meridian("project", "create", name)
            cluster.meridian("env", "create", f"{name}/live")
            cluster.meridian("key", "create", f"{name}/live", "--server", "--import", KEYS[name])
            if name in PUBLIC_KEYS:
                cluster.meridian("key", "create", f"{name}/live", "--public", "--import", PUBLIC_KEYS[name])
            places["node"] = Source(KEYS[name], node.grpc, node.http)
        self.publish(True)
        if self.mode == "none":
            edge = cluster.start_edge(events={"sink_url": self.sink.url})
            for name, places in self.places.items():
                places["edge"] = Source(KEYS[name], *edge)
                places["agent"] = Source(KEYS[name], *cluster.start_agent(KEYS[name]))

    def publish(self, is_on):
        for name in self.places:
            self.cluster.publish(f"{name}/live", document(name, is_on), name, "--again")

    def start_application(self, client, place, transport):
        source = self.places[client.format][place]
        if client.has_public_key and not client.proxy:
            source = replace(source, key=PUBLIC_KEYS[client.format])
        started = self.matrix.start(client, source, transport=transport, **certificates(self.cluster, self.mode))
        application = Application(self.stack.enter_context(started), place, transport)
        self.applications[client].append(application)
        application.begin()

    def start(self, client):
        for place in self.places[client.format]:
            for transport in client.transports if self.mode == "none" else ["grpc"]:
                self.start_application(client, place, transport)
        if client.name in ("flagd-python", "flagd-node"):
            # Without a scope in the set, the provider for Node shows its selector there, which is the key.
            scope = self.applications[client][0].answers()[0].scope
            check(scope == "flagd/live", f"the scope of an evaluation is {scope}")

    def refuse_stranger(self, client):
        fewer = certificates(self.cluster, {"tls": "none", "mtls": "tls"}[self.mode])
        with self.matrix.start(client, self.places["statsig"]["node"], transport="grpc", timeout_ms=3000, **fewer) as sdk:
            check(Application(sdk, "node", "grpc").value() is None, f"it gets flags with too few certificates for {self.mode}")

    def see(self, client, expected, step):
        for application in self.applications[client]:
            application.see(expected, step)

    def check_reports(self, client):
        """What the client sends besides its requests for flags."""
        sdk = self.applications[client][0].sdk
        statuses = {"unleash-browser": {202, 304}, "ofrep-browser": {304}, "statsig-browser": {202, 204}}.get(client.kind)
        if statuses and not client.proxy:
            wait_for(lambda: statuses & set(sdk.call("statuses")), statuses, "the statuses that the page got")
        if sdk_type := {"statsig-browser": "javascript-client", "statsig-js-browser": "js-client"}.get(client.kind):
            wait_for(lambda: self.sink.has("statsig::gate_exposure", "checkout", sdk_type), True, "the exposure at the sink")
        if client.kind == "unleash" and not client.proxy:
            wait_for(
                lambda: "feature/checkout" in self.cluster.meridian("events", "tail", "unleash"), True, "metrics among the events"
            )
        if client.name == "statsig-python":
            node = self.places["statsig"]["node"]
            command = [client.command[0], HERE / "statsig_events.py", node.grpc, node.http, node.key, "checkout"]
            subprocess.run(command, check=True, timeout=60)
            lines = self.cluster.meridian("events", "tail", "statsig", "--output", "json").splitlines()
            told = {(event["kind"], event["name"], event["who"]) for event in map(json.loads, lines)}
            check(told >= {("exposure", "checkout", "user-1"), ("event", "bought", "user-1")}, f"events are missing: {told}")

    def outlive_nodes(self, client):
        if self.mode == "none":
            self.start_application(client, "agent", client.transports[0])
        for application in self.applications[client]:
            found = application.value()
            check(found is (None if application.needs_node else True), f"{application} gives {found} while every node is dead")

    def step(self, name, action, *arguments):
        for client in self.matrix.each(self.clients, action, *arguments):
            self.matrix.rows[client].passed.add(name)

    def play_changes(self):
        self.publish(False)
        self.step("change", self.see, False, "publish")
        for name in self.places:
            self.cluster.meridian("rollback", f"{name}/live")
        self.step("change", self.see, True, "rollback")

    def play_stop(self):
        for command, value in [("stop", False), ("resume", True)]:
            for name in self.places:
                kind = "flag" if name == "flagd" else FLAGS[name].type
                self.cluster.meridian("flag", command, f"{name}/live", f"{kind}/{FLAGS[name].name}")
            self.step("stop", self.see, value, f"`flag {command}`")

    def play_outage(self):
        self.cluster.kill_nodes()
        time.sleep(OUTAGE_S)
        self.matrix.each(self.clients, self.outlive_nodes)
        self.cluster.restart()
        self.publish(False)
        self.step("outage", self.see, False, "publish after the outage")

    def play(self):
        self.prepare()
        self.step("start", self.start)
        self.play_changes()
        if self.mode == "none":
            self.play_stop()
            self.matrix.each(self.clients, self.check_reports)
        else:
            self.matrix.each([client for client in self.clients if client.format == "statsig"], self.refuse_stranger)
        self.play_outage()


def run(matrix):
    for mode in MODES:
        if clients := [client for client in matrix.clients if mode == "none" or (mode in client.tls and not client.proxy)]:
            with ExitStack() as stack:
                Scene(matrix, mode, clients, stack).play()
