"""Starts nodes on loopback and runs `meridian` commands against them, for the benchmarks in this folder."""

import hashlib
import http.client
import itertools
import json
import os
import random
import re
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from subprocess import PIPE
from typing import Any, Self

TOKEN = "operator-of-the-bench"
REGIONS = ("us-east", "eu-west", "ap-south")
# The caller's variables would override the configuration files.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("MERIDIAN_")}
# The node checks every rate limit, and the load reaches none.
HIGH_LIMITS = {
    f"MERIDIAN_LIMITS__{level}_{limit}": "1000000"
    for level in ("TOTAL", "PEER", "PROJECT", "KEY")
    for limit in ("PER_S", "BURST")
}
NO_SHEDDING = HIGH_LIMITS | {"MERIDIAN_LIMITS__SHED_FETCHES_AFTER_MS": "0", "MERIDIAN_LIMITS__SHED_STREAMS_AFTER_MS": "0"}
# Refusals are cheaper than responses and would hide their cost.
UNLIMITED = {
    f"MERIDIAN_LIMITS__{key}": "0"
    for key in ("TOTAL_PER_S", "PEER_PER_S", "PROJECT_PER_S", "KEY_PER_S", "SHED_FETCHES_AFTER_MS", "SHED_STREAMS_AFTER_MS")
}

Process = subprocess.Popen[str]


class CommandError(Exception):
    pass


def free_ports(count: int) -> list[int]:
    """Picks ports below the ephemeral range, where no outgoing connection can take them before the server starts."""
    while True:
        ports = random.sample(range(10_240, 30_000), count)
        with suppress(OSError):
            for port in ports:
                socket.create_server(("127.0.0.1", port)).close()
            return ports


def until(condition: Callable[[], object], what: str, timeout_s: float = 120, interval_s: float = 0.1) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout_s} s for {what}")
        time.sleep(interval_s)


def spawn(*command: object, token: str = TOKEN) -> Process:
    environment = ENVIRONMENT | {"MERIDIAN_TOKEN": token}
    return subprocess.Popen(list(map(str, command)), env=environment, text=True, stdin=PIPE, stdout=PIPE, stderr=PIPE)


@contextmanager
def running(process: Process) -> Iterator[Process]:
    """Kills the process at the end of the block."""
    with process:
        try:
            yield process
        finally:
            process.kill()


def report(process: Process, stdin: str | None = None) -> Any:
    """Waits for a command and parses its last line of JSON."""
    with running(process):
        output, errors = process.communicate(stdin)
    if process.returncode != 0:
        raise CommandError(f"{process.args!r}: {errors}")
    return json.loads(output.splitlines()[-1])


def next_line(process: Process) -> str:
    assert process.stdout and process.stderr
    if line := process.stdout.readline():
        return line.strip()
    raise CommandError(f"{process.args!r}: {process.stderr.read()}")


def lap(floods: Sequence[Process]) -> list[Any]:
    """Returns the report of each `bench flood --interactive` since its previous lap."""
    for flood in floods:
        print(file=flood.stdin, flush=True)
    return [json.loads(next_line(flood)) for flood in floods]


def unserved(flood: Any) -> int:
    return int(flood["refused"]["count"] + flood["unsent"] + sum(flood["failed"].values()))


def request(port: int, path: str, method: str = "GET", body: str | None = None) -> str:
    """Raises `OSError` for any status but 200."""
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request(method, path, body)
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(f"{path}: status {response.status}")
        return response.read().decode()


def document(size_bytes: int, seed: int | None = None) -> str:
    """Random hex digits, which gzip halves at best, like the salts and ids of a real config."""
    return json.dumps({"text": random.Random(seed).randbytes(size_bytes // 2 - 6).hex()})


def key(project: str, number: int = 0) -> str:
    return f"secret-of-the-bench-{project}-{number}"


class Watch:
    """The output of `meridian watch` so far. It is text, because the JSON form does not report lost streams."""

    def __init__(self, log: Path) -> None:
        self.log = log

    def versions(self) -> list[int]:
        return [int(version) for version in re.findall(r"\bversion (\d+)\D", self.log.read_text())]

    def problems(self) -> list[str]:
        return [line for line in self.log.read_text().splitlines() if line.startswith(("lost", "error"))]


class Server:
    """A process that answers gRPC: a node, an edge or a bare server."""

    process: Process

    def __init__(self, binary: str, endpoint: str) -> None:
        self.binary, self.endpoint = binary, endpoint

    def start(self, *words: object, token: str = TOKEN) -> Process:
        return spawn(self.binary, *words, "--endpoints", f"http://{self.endpoint}", "--output", "json", token=token)

    def run(self, *words: object, stdin: str | None = None) -> Any:
        return report(self.start(*words), stdin)

    def bench(self, command: str, **options: object) -> Process:
        """Starts `meridian bench`: `in_flight=8` becomes `--in-flight=8`, and `closed=True` becomes `--closed`."""
        flags = (f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}") for name, value in options.items())
        return self.start("bench", command, *flags)

    def flood(self, project: str, network: int = 0, **options: object) -> Process:
        """Each connection has its own source address in `network`, because nodes also limit by address."""
        return self.bench("flood", key=key(project), source=f"127.{network + 1}.0.1", **options)

    @contextmanager
    def watch(self, project: str) -> Iterator[Watch]:
        # A pipe would fill up and stall the watch.
        with tempfile.NamedTemporaryFile() as log:
            command = [self.binary, "watch", f"{project}/live", "--endpoints", f"http://{self.endpoint}"]
            environment = ENVIRONMENT | {"MERIDIAN_TOKEN": key(project)}
            with running(subprocess.Popen(command, env=environment, text=True, stdout=log, stderr=log)):
                yield Watch(Path(log.name))

    def cpu_seconds(self) -> float:
        # The clock id that clock_getcpuclockid(3) returns on Linux. /proc/PID/stat has steps of 10 ms.
        return time.clock_gettime(~self.process.pid << 3 | 2)

    def memory_mb(self, field: str = "VmRSS") -> float:
        """Resident memory now, or its peak with `VmHWM`."""
        lines = Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(field)) * 1024 / 1e6


class Node(Server):
    """A node or an edge, which runs within a `with` block. `settings` are environment variables."""

    def __init__(self, binary: str, data_dir: Path, verb: str, ports: Sequence[int], settings: dict[str, str]) -> None:
        grpc, self.http, self.admin = ports
        super().__init__(binary, f"127.0.0.1:{grpc}")
        self.settings, self.data_dir = settings, data_dir
        # All nodes of its cluster, by id.
        self.nodes: list[Node] = []
        self.is_killed = False
        self.log, self.config_file = data_dir.with_suffix(".log"), data_dir.with_suffix(".json")
        self.command = [binary, verb, "--config", str(self.config_file), "--until-stdin-closes"]
        listen = {name: f"127.0.0.1:{port}" for name, port in zip(("grpc", "http", "admin"), ports, strict=True)}
        self.config: dict[str, Any] = {"cluster_id": "bench", "region": REGIONS[0], "data_dir": str(data_dir), "listen": listen}

    def __enter__(self) -> Self:
        self.config_file.write_text(json.dumps(self.config))
        with self.log.open("w") as log:
            self.process = subprocess.Popen(self.command, env=ENVIRONMENT | self.settings, text=True, stdin=PIPE, stderr=log)
        return self

    def __exit__(self, *_: object) -> None:
        with self.process:
            self.process.kill()

    def stop(self) -> None:
        self.process.terminate()
        if self.process.wait(60) != 0:
            self.check_alive()

    def stop_at_once(self) -> None:
        self.process.kill()
        self.process.wait()
        self.is_killed = True

    def check_alive(self) -> None:
        if self.process.poll() is not None:
            raise CommandError(f"{self.data_dir.name} exited with {self.process.returncode}: {self.log.read_text()[-1500:]}")

    def is_ready(self) -> bool:
        self.check_alive()
        with suppress(OSError):
            request(self.admin, "/readyz")
            return True
        return False

    def metrics(self) -> dict[str, float]:
        """Keyed by name and labels, as exposed."""
        lines = (line.split(" # ")[0] for line in request(self.admin, "/metrics").splitlines() if line[:1].isalpha())
        return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines)}

    def members(self) -> Any:
        # `status` also exits with an error code while a member is unhealthy.
        return json.loads(self.start("status").communicate()[0])["nodes"]

    def leader(self) -> "Node":
        return self.nodes[int(next(member["id"] for member in self.members() if member["is_leader"])) - 1]

    def term(self) -> int:
        return int(max(member.get("term", 0) for member in self.members()))

    def create(self, projects: Sequence[str], size_bytes: int = 1_000, keys: int = 1) -> Path:
        """Creates projects with a release in the environment `live`. Returns a file of their keys for `--more-keys`."""

        def create_some(some: Sequence[str]) -> None:
            with tempfile.TemporaryDirectory() as configs:
                for project in some:
                    Path(configs, project).mkdir()
                    Path(configs, project, "live.json").write_text(document(size_bytes))
                self.run("apply", configs)
            for project, number in itertools.product(some, range(keys)):
                self.run("key", "create", f"{project}/live", "--import", "-", stdin=key(project, number))

        with ThreadPoolExecutor(16) as pool:
            list(pool.map(create_some, (projects[first : first + 500] for first in range(0, len(projects), 500))))
        file = self.data_dir.with_name(f"{projects[0]}.keys")
        # `flood` passes the first key by itself.
        file.write_text("\n".join([key(project, number) for project in projects for number in range(keys)][1:]))
        return file

    def publish(self, project: str, text: str) -> int:
        return int(self.run("publish", f"{project}/live", "-", "--format", "json", stdin=text)["version"])


def create(node: Node, name: str, document_format: str, text: str) -> None:
    node.run("project", "create", name)
    node.run("env", "create", f"{name}/live")
    node.run("key", "create", f"{name}/live", "--import", "-", stdin=key(name))
    node.run("publish", f"{name}/live", "-", "--format", document_format, stdin=text)


@contextmanager
def cluster(
    binary: str, settings: dict[str, str], size: int = 3, launcher: Sequence[str] = (), peer_port: Callable[[int], int] = int
) -> Iterator[Node]:
    """Runs a cluster in a temporary directory and yields its leader. Fails if a node crashes.

    `peer_port` takes the port on which a node listens, and returns the one at which the other nodes reach it.
    """
    with tempfile.TemporaryDirectory(prefix="meridian-bench-") as directory, ExitStack() as stack:
        ports = free_ports(4 * size)
        nodes, founders = [], list[dict[str, object]]()
        for index, region in enumerate(REGIONS[:size]):
            peer, *public = ports[index::size]
            node = Node(binary, Path(directory, region), "serve", public, settings)
            node.command[:0] = launcher
            identity = {"node_id": index + 1, "region": region, "zone": "a"}
            founders.append(identity | {"peer": f"127.0.0.1:{peer_port(peer)}", "grpc": node.endpoint})
            node.config |= identity | {"insecure": True, "founders": founders}
            node.config["listen"]["peer"] = f"127.0.0.1:{peer}"
            node.config["auth"] = {"operator_token_sha256": [hashlib.sha256(TOKEN.encode()).hexdigest()]}
            nodes.append(node)
            node.nodes = nodes
        for node in nodes:
            stack.enter_context(node)
        until(lambda: all(node.is_ready() for node in nodes), "the cluster to be ready")
        yield nodes[0].leader()
        for node in nodes:
            if node.process.poll() and not node.is_killed:
                node.check_alive()


@contextmanager
def repeating(action: Callable[[], object], interval_s: float) -> Iterator[None]:
    """Repeats an action on a thread during the block. Raises the action's exception at the end."""
    stop = threading.Event()

    def repeat() -> None:
        due = time.monotonic()
        while not stop.wait(due - time.monotonic()):
            action()
            due = max(due + interval_s, time.monotonic())

    with ThreadPoolExecutor(1) as pool:
        repeated = pool.submit(repeat)
        try:
            yield
        finally:
            stop.set()
        repeated.result()
