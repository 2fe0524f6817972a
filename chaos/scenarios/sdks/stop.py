"""Stops flags while a pipeline publishes their old file, and judges what the SDKs of three vendors give.

Each vendor has a client on the region's nodes, on an edge and on an agent. A tenth client hangs. The command fails if a client
gives the unsafe value after the safe one, or lacks a stop at the end. A client that has moved to a node with an older
document is reported apart.
"""

import json
import os
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

from stop_client import BUILD, FLAGS, SDKS

MERIDIAN = os.environ["CHAOS_MERIDIAN"]
CLIENT = Path(__file__).resolve().with_name("stop_client.py")

# The last stop comes a minute before the end of a round, because Statsig's SDK waits that long before it reconnects.
STOP_INTERVAL_S = 11
PUBLISH_INTERVAL_S = 3
EDGE_PORT = 7500


def meridian(*words: str, stdin: str | None = None) -> str:
    """Repeats the command until the cluster takes it."""
    environment = os.environ | {"MERIDIAN_TOKEN": os.environ["CHAOS_OPERATOR_TOKEN"]}
    while True:
        done = subprocess.run([MERIDIAN, *words], env=environment, input=stdin, capture_output=True, text=True, check=False)
        if done.returncode == 0:
            return done.stdout.strip()
        print(f"meridian {words[0]}: {done.stderr.strip()}", file=sys.stderr, flush=True)
        time.sleep(1)


def old_file(vendor: str, build: int, flags: list[str] = FLAGS) -> str:
    """Each flag is on for all users, by what a plain switch would leave on."""
    document: dict[str, object]
    if vendor == "statsig":
        spec = {"salt": "s", "enabled": True, "rules": [], "idType": "userID"}
        gate = spec | {"type": "feature_gate", "entity": "feature_gate", "defaultValue": True}
        config = spec | {"type": "dynamic_config", "entity": "dynamic_config", "defaultValue": {BUILD: build}}
        document = {"feature_gates": dict.fromkeys(flags, gate), "dynamic_configs": {BUILD: config}}
        document |= {name: {} for name in ("layer_configs", "condition_map", "experiment_to_layer")}
    elif vendor == "flagd":
        flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
        document = {"flags": dict.fromkeys(flags, flag) | {BUILD: flag | {"variants": {"on": build}}}}
    else:
        feature = {"enabled": True, "strategies": [{"name": "default"}]}
        counter = feature | {"name": BUILD, "variants": [{"name": str(build), "weight": 1000}]}
        document = {"version": 2, "features": [*(feature | {"name": name} for name in flags), counter]}
    return json.dumps(document)


@dataclass
class Environment:
    vendor: str
    key: str = ""
    # The newest build whose publish has begun.
    build: int = 0
    # For each acknowledged stop, the newest build that may be older than the stop.
    stops: dict[str, int] = field(default_factory=dict)

    @property
    def name(self) -> str:
        return f"stops/{self.vendor}"

    def publish(self) -> None:
        self.build += 1
        meridian("publish", self.name, "-", "--format", self.vendor, stdin=old_file(self.vendor, self.build))

    def publish_forever(self) -> None:
        while True:
            self.publish()
            time.sleep(PUBLISH_INTERVAL_S)

    def stop_all(self) -> None:
        began = time.monotonic()
        for number, flag in enumerate(FLAGS):
            time.sleep(max(0, began + number * STOP_INTERVAL_S - time.monotonic()))
            meridian("flag", "stop", self.name, flag, "--now", "--reason", "chaos")
            self.stops[flag] = self.build


@dataclass
class Look:
    """What a client has printed: the build of its document, and the flags that give the unsafe value."""

    build: int
    on: list[str]


@dataclass
class Client:
    environment: Environment
    place: str
    log: Path

    def looks(self) -> list[Look]:
        lines = self.log.read_text().splitlines()
        return [Look(**json.loads(line)) for line in lines if line.startswith('{"build') and line.endswith("}")]

    def judge(self) -> dict[str, object]:
        stops = dict(self.environment.stops)
        safe, unsafe_again, on_older_node = set[str](), set[str](), set[str]()
        on = FLAGS
        for look in self.looks():
            on = look.on
            for flag in on:
                is_later = look.build > stops.get(flag, look.build)
                if is_later or flag in safe and self.place != "node":
                    unsafe_again.add(flag)
                elif flag in safe:
                    on_older_node.add(flag)
            safe |= set(FLAGS) - set(on)
        found = {"unsafe_again": sorted(unsafe_again), "on_older_node": sorted(on_older_node), "lacks": on}
        return {
            "client": f"{self.environment.vendor} on {self.place}",
            "stops": len(stops),
            "builds": self.environment.build,
        } | found


def start(stack: ExitStack, *command: str | Path, log: Path, **variables: str) -> "subprocess.Popen[bytes]":
    """Runs a process in the directory of its log, until the stack ends."""
    output = stack.enter_context(log.open("wb"))
    process = subprocess.Popen(command, env=os.environ | variables, stdout=output, cwd=log.parent)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def until(condition: Callable[[], object]) -> None:
    while not condition():
        time.sleep(0.2)


def await_ready(base_port: int) -> None:
    command = [MERIDIAN, "health", "ready", "--admin", f"127.0.0.1:{base_port + 3}"]
    until(lambda: subprocess.run(command, capture_output=True, check=False).returncode == 0)


def start_edge(stack: ExitStack, directory: Path, **variables: str) -> None:
    cluster_id = json.loads(meridian("status", "--output", "json"))["cluster_id"]
    settings = [f"cluster_id={cluster_id}", f"region={os.environ['CHAOS_REGION']}", f"data_dir={directory}/edge"]
    settings += ["insecure=true"]
    settings += [f"listen.{name}=127.0.0.1:{EDGE_PORT + offset}" for name, offset in [("grpc", 0), ("http", 2), ("admin", 3)]]
    words = ["edge", "--upstream", os.environ["MERIDIAN_ENDPOINTS"], *(f"--set={setting}" for setting in settings)]
    token = meridian("operator", "create", "edge-of-stops", "--role", "edge")
    start(stack, MERIDIAN, *words, log=directory / "edge.log", MERIDIAN_UPSTREAM__TOKEN=token, **variables)


def run(stack: ExitStack, directory: Path, clients: list[Client]) -> None:
    def start_client(environment: Environment, place: str, host: str, port: int) -> "subprocess.Popen[bytes]":
        client = Client(environment, place, directory / f"{environment.vendor}-{place}.log")
        process = start(
            stack, sys.executable, CLIENT, environment.vendor, host, str(port), str(port + 2), environment.key, log=client.log
        )
        clients.append(client)
        return process

    environments = [Environment(vendor) for vendor in SDKS]
    meridian("project", "create", "stops")
    for environment in environments:
        meridian("env", "create", environment.name)
        environment.key = meridian("key", "create", environment.name)
        environment.publish()
    start_edge(stack, directory)
    for number, environment in enumerate(environments, 1):
        port = EDGE_PORT + 10 * number
        words = ["agent", "--cache-dir", f"agent-{number}", "--base-port", str(port)]
        start(stack, MERIDIAN, *words, log=directory / f"agent-{number}.log", MERIDIAN_SDK_KEY=environment.key)
        await_ready(EDGE_PORT)
        await_ready(port)
        start_client(environment, "node", os.environ["CHAOS_HOST"], 7400)
        start_client(environment, "edge", "127.0.0.1", EDGE_PORT)
        start_client(environment, "agent", "127.0.0.1", port)
    hung = start_client(environments[0], "hung", os.environ["CHAOS_HOST"], 7400)
    until(lambda: all(client.looks() for client in clients))
    clients.pop()
    hung.send_signal(signal.SIGSTOP)
    for environment in environments:
        threading.Thread(target=environment.publish_forever, daemon=True).start()
        threading.Thread(target=environment.stop_all, daemon=True).start()


def main() -> int:
    clients: list[Client] = []
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        threading.Thread(target=run, args=(stack, Path(directory), clients), daemon=True).start()
        until(lambda: os.path.exists(os.environ["CHAOS_END_FILE"]))
        verdicts = [client.judge() for client in clients]
    for verdict in verdicts:
        print(json.dumps(verdict), flush=True)
    has_failed = any(verdict["unsafe_again"] or verdict["lacks"] for verdict in verdicts)
    return 1 if has_failed or len(verdicts) != 3 * len(SDKS) else 0


if __name__ == "__main__":
    sys.exit(main())
