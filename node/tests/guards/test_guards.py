"""The guards of rollouts against flagd's provider, which streams, and Statsig's SDK, which polls.

Each service has two pods in the first stage, and an environment of its own. The new version turns a flag on. A pod
"crashes" when this script kills it, after its SDK has evaluated that flag as on. The second pass kills the leader,
which is also the node that counts the pods. In the third, each pod has an agent, which outlives its crashes.
"""

import json
import threading
import time
from contextlib import closing, suppress
from dataclasses import replace

import pytest
from clients import SDKS
from driver import Driver, Source
from following import FLAGS, user
from harness import ELECTIONS, Failed, build, check, demo_cluster
from samples import StatsigProject

for installer in SDKS["flagd-python"].installs + SDKS["statsig-python"].installs:
    build(*installer)

STAGE = "canary"
BAKE_S = 30
KILL_LEADER_AFTER_S = 6

# A client that ends sooner after getting a version has failed, whatever the cause.
DEPLOY_AFTER_S = 20

# A node notices the end of a poller after a minute. A stage that is still held twice as long stays held.
WATCH_S = 150

# The time from the flag to the crash, and whether Kubernetes starts the pod again.
HARMS = {"stay-dead": (0, False), "loop": (0, True), "crash-after-11s": (11, True), "deployed": (None, False)}


def document(sdk, is_on):
    if sdk == "flagd":
        flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on" if is_on else "off"}
        return {"flags": {"new": flag}}
    project = StatsigProject()
    project.add("feature_gates", "new", is_on, [])
    return project.document


class Pod:
    def __init__(self, client, source, harm):
        self.client = client
        self.source = source
        self.crash_after_s, self.restarts = HARMS[harm]
        self.is_ready, self.is_removed = threading.Event(), threading.Event()
        self.starts, self.process, self.lock = 0, None, threading.Lock()
        threading.Thread(target=self.run, daemon=True).start()

    def run(self):
        while True:
            with self.lock:
                if self.is_removed.is_set():
                    return
                driver = Driver(self.client)
                self.process = driver.process
            self.starts += 1
            # A killed driver does not answer.
            with closing(driver), suppress(Failed):
                self.evaluate(driver.start(self.source))
            if not self.restarts:
                return
            # Kubernetes restarts at once, then after 10 s, 20 s and so on.
            self.is_removed.wait(min(5 * 2 ** (self.starts - 1), 300) if self.starts > 1 else 0)

    def evaluate(self, sdk):
        flag = replace(FLAGS[self.client.format], name="new")
        while True:
            [[answer]] = sdk.evaluate([flag], [user(self.client.format, "free")])
            if answer.rule or answer.variant:
                self.is_ready.set()
            if answer.value and self.crash_after_s is not None:
                self.is_removed.wait(self.crash_after_s)
                self.process.kill()
            time.sleep(0.2)

    def wait_until_ready(self):
        check(self.is_ready.wait(120), f"{self.client.name} got no flags")

    def remove(self):
        with self.lock:
            self.is_removed.set()
            if self.process:
                self.process.kill()


class Service:
    def __init__(self, cluster, sdk, harm, has_agents):
        self.cluster, self.sdk, self.harm, self.name = cluster, sdk, harm, f"demo/{sdk}-{harm}"
        cluster.meridian("env", "create", self.name)
        self.publish(False)
        self.key = cluster.meridian("key", "create", self.name, "--label", harm).strip()
        self.has_agents = has_agents
        self.pods = [self.start_pod() for _ in range(2)]
        self.end = None

    def start_pod(self):
        grpc, http = self.cluster.grpc, self.cluster.http
        if self.has_agents:
            grpc, http = self.cluster.start_agent(self.key, grpc)
        return Pod(SDKS[f"{self.sdk}-python"], Source(self.key, grpc, http), self.harm)

    def publish(self, is_on):
        self.cluster.publish(self.name, document(self.sdk, is_on), self.sdk)
        self.published = time.monotonic()

    def deploy(self):
        """Starts each successor first."""
        for old in self.pods[:]:
            self.pods.append(self.start_pod())
            self.pods[-1].wait_until_ready()
            old.remove()

    def observe(self, rollout):
        self.rollout = rollout
        if not self.end and (rollout["stage"] > 1 or rollout["state"] != "baking"):
            self.end = f"after {time.monotonic() - self.published:.0f} s"

    def judge(self):
        """Prints what happened, and returns whether that is right."""
        rollout, result = self.rollout, self.rollout["stages"][0]["result"]
        if rollout["stage"] > 1:
            is_right, text = self.harm == "deployed" and result.startswith("good"), f"passed {self.end}: {result}"
        elif rollout["state"] == "reverted":
            is_right, text = self.harm != "deployed", f"reverted {self.end}: {rollout['reason']}"
        else:
            is_right, text = self.harm != "deployed" and result.startswith("held"), result
        print(f"{'ok    ' if is_right else 'FAILED'} {self.sdk} {self.harm}: {text}", flush=True)
        return is_right


@pytest.mark.parametrize("case", ["no fault", "the leader is killed", "behind agents"])
def test_only_harmless_versions_pass(case, isolated, binary, keep):
    cluster = keep(demo_cluster(binary, STAGE, "eu", "us", raft=ELECTIONS))
    services = []
    try:
        for sdk in ("flagd", "statsig"):
            for harm in HARMS:
                services.append(Service(cluster, sdk, harm, has_agents=case == "behind agents"))
                for pod in services[-1].pods:
                    pod.wait_until_ready()
        # A loaded machine misses its service levels.
        policy = f"rollout policy set default --stages {STAGE} --bake {BAKE_S}s --guard service-level=off"
        cluster.meridian(*policy.split())
        cluster.meridian("leader", "transfer", "--to", "1")
        for service in services:
            service.publish(True)
        if case == "the leader is killed":
            time.sleep(KILL_LEADER_AFTER_S)
            cluster.nodes[0].end()
            cluster.nodes[0].launch()
        for service in services:
            if service.harm == "deployed":
                timer = threading.Timer(service.published + DEPLOY_AFTER_S - time.monotonic(), service.deploy)
                timer.daemon = True
                timer.start()
        while time.monotonic() < services[-1].published + WATCH_S:
            time.sleep(2)
            for service in services:
                if not service.end:
                    status = cluster.meridian("rollout", "status", service.name, "--output", "json")
                    service.observe(json.loads(status)["rollouts"][0])
        verdicts = [service.judge() for service in services]
        assert all(verdicts), "a rollout did not end as it should"
    finally:
        for service in services:
            for pod in service.pods:
                pod.remove()
