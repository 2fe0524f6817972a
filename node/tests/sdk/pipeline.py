"""A pipeline that publishes, stages and stops flags during a chaos run, and judges what one SDK gives meanwhile.

It notes each state before it sends the command for it. The SDK must pass through these states in their order, and may skip some.
For example, `checkout` is wrong if it is on after a stop, because the next state in which it is on is noted only at the lift.
"""

import json
import os
import random
import subprocess
import threading
import time
from dataclasses import dataclass

from driver import wait_for
from harness import check

MERIDIAN = os.environ.get("CHAOS_MERIDIAN")
BUILD, CHECKOUT = "build", "checkout"
BAKE_S = 2
# A cluster that stays away for so long fails the pipeline.
DEADLINE_S = 60
# The exit code of a command that has changed nothing. It comes at once while all nodes refuse connections.
UNAVAILABLE = 7
RETRY_PAUSE_S = 0.5


@dataclass(frozen=True)
class State:
    build: int
    is_on: bool


def meridian(*words, stdin=None):
    """Runs a command again only if it has changed nothing, as the reference of errors advises."""
    environment = os.environ | {"MERIDIAN_TOKEN": os.environ["CHAOS_OPERATOR_TOKEN"]}
    command = [MERIDIAN, *words, "--deadline", f"{DEADLINE_S}s"]
    deadline = time.monotonic() + DEADLINE_S
    while True:
        # Its progress and warnings go into the log of the application.
        done = subprocess.run(command, env=environment, input=stdin, stdout=subprocess.PIPE, text=True, check=False)
        if done.returncode != UNAVAILABLE or time.monotonic() > deadline:
            break
        time.sleep(RETRY_PAUSE_S)
    check(done.returncode == 0, f"`meridian {' '.join(words)}` exits with {done.returncode}: {done.stdout}")
    return done.stdout.strip()


def document(format, build):
    """`checkout` is on in each document, so only a stop turns it off."""
    if format == "flagd":
        flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
        return {"flags": {CHECKOUT: flag, BUILD: flag | {"variants": {"on": build}}}}
    spec = {"salt": "s", "enabled": True, "rules": [], "idType": "userID"}
    gate = spec | {"type": "feature_gate", "entity": "feature_gate", "defaultValue": True}
    config = spec | {"type": "dynamic_config", "entity": "dynamic_config", "defaultValue": {"counter": build}}
    empty = {name: {} for name in ("layer_configs", "condition_map", "experiment_to_layer")}
    return {"feature_gates": {CHECKOUT: gate}, "dynamic_configs": {BUILD: config}} | empty


class Pipeline(threading.Thread):
    def __init__(self, client):
        super().__init__(daemon=True)
        self.format = client.format
        # Names the project and the policy.
        self.project = client.name
        self.environment = f"{client.name}/live"
        self.states = []
        # The earliest state that the SDK can be in.
        self.position = 0
        self.stop_began = None
        self.rounds = 0

    def prepare(self):
        """Returns the SDK key. The application's region is the second of three stages."""
        own = os.environ["CHAOS_REGION"]
        regions = {endpoint.partition("=")[0] for endpoint in os.environ["MERIDIAN_ENDPOINTS"].split(",")}
        meridian("project", "create", self.project)
        meridian("env", "create", self.environment)
        stages = ["--stages", f"{min(regions - {own})},{own}", "--bake", f"{BAKE_S}s"]
        # A starved node raises the alert for latency, which would hold all rollouts for five minutes after each such fault.
        meridian("rollout", "policy", "set", self.project, *stages, "--guard", "service-level=watch")
        self.publish(State(1, is_on=True))
        return meridian("key", "create", self.environment)

    def see(self, field, value):
        """Takes a value of the SDK. Returns what is wrong with it, or None."""
        for position in range(self.position, len(self.states)):
            if getattr(self.states[position], field) == value:
                self.position = position
                return None
        return f"{field} is {value} in {self.states[self.position :]}"

    def take_stop_wait_ms(self):
        """Returns the time from the start of `flag stop` until now, once for each stop that the SDK has."""
        if self.stop_began is None or self.states[self.position].is_on:
            return None
        began, self.stop_began = self.stop_began, None
        return round((time.monotonic() - began) * 1000)

    def run(self):
        while True:
            self.round(self.states[-1].build)
            self.rounds += 1

    def round(self, build):
        self.publish(State(build + 1, is_on=True))
        self.await_sdk()

        # The stop meets the rollout at any stage. A region that the rollout has not reached stops the older build.
        self.publish(State(build + 2, is_on=True), "--rollout", self.project)
        time.sleep(random.uniform(0, 4 * BAKE_S))
        self.states += [State(build + 1, is_on=False), State(build + 2, is_on=False)]
        self.stop_began = time.monotonic()
        meridian("flag", "stop", self.environment, CHECKOUT, "--now", "--reason", "chaos")
        meridian("rollout", "wait", self.environment, "--wait-for", "5m")
        self.await_sdk()

        self.publish(State(build + 3, is_on=False))
        self.await_sdk()
        # Gives the SDK the time to show that the publish has undone the stop.
        time.sleep(1)

        self.states.append(State(build + 3, is_on=True))
        meridian("flag", "resume", self.environment, CHECKOUT)
        self.await_sdk()

    def publish(self, state, *options):
        self.states.append(state)
        text = json.dumps(document(self.format, state.build))
        meridian("publish", self.environment, "-", "--format", self.format, *options, stdin=text)

    def await_sdk(self):
        wait_for(lambda: self.states[self.position], self.states[-1], "the state of the SDK")
