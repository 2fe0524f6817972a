"""What the benchmarks add to the nodes of the harness: projects, loads, and the use of processor and memory."""

import itertools
import json
import random
import re
import subprocess
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from subprocess import PIPE
from typing import Any

import harness
from harness import ENVIRONMENT, REGIONS, TOKEN, Client, CommandError, Process, fetch, running, started
from harness.cluster import Tls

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


def spawn(*command: object, token: str = TOKEN) -> Process:
    environment = ENVIRONMENT | {"MERIDIAN_TOKEN": token}
    return subprocess.Popen(list(map(str, command)), env=environment, text=True, stdin=PIPE, stdout=PIPE, stderr=PIPE)


def report(process: Process) -> Any:
    """Waits for a command and parses its last line of JSON."""
    with running(process):
        output, errors = process.communicate()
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


def cpu_seconds(*pids: int) -> float:
    # The clock id that clock_getcpuclockid(3) returns on Linux. /proc/PID/stat has steps of 10 ms.
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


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


class Server(Client):
    """A process that answers gRPC: a node, an edge or a bare server."""

    process: Process

    def start(self, *words: object, token: str = TOKEN) -> Process:
        return spawn(self.binary, *words, "--endpoints", f"http://{self.grpc}", "--output", "json", token=token)

    def bench(self, command: str, **options: object) -> Process:
        """Starts `meridian bench`: `in_flight=8` becomes `--in-flight=8`, and `closed=True` becomes `--closed`."""
        flags = (f"--{name.replace('_', '-')}" + ("" if value is True else f"={value}") for name, value in options.items())
        return self.start("bench", command, *flags)

    def flood(self, project: str, network: int = 0, **options: object) -> Process:
        """Each connection has its own source address in `network`, because nodes also limit by address."""
        return self.bench("flood", key=key(project), source=f"127.{network + 1}.0.1", **options)

    @contextmanager
    def watch(self, project: str) -> Iterator[Watch]:
        command = [self.binary, "watch", f"{project}/live", "--endpoints", f"http://{self.grpc}"]
        with started(command, MERIDIAN_TOKEN=key(project)) as watching:
            yield Watch(watching.log)

    def cpu_seconds(self) -> float:
        return cpu_seconds(self.process.pid)

    def memory_mb(self, field: str = "VmRSS") -> float:
        """Resident memory now, or its peak with `VmHWM`."""
        lines = Path(f"/proc/{self.process.pid}/status").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(field)) * 1024 / 1e6


class Node(harness.Node, Server):
    cluster: harness.Cluster["Node"]

    def term(self) -> int:
        return int(max(member.get("term", 0) for member in self.members()))

    def read(self, projects: Iterable[str]) -> None:
        for project in projects:
            fetch(self.http, f"/v1/projects/{project}/environments/live/config", headers={"authorization": f"Bearer {TOKEN}"})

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


def create(node: Node, name: str, document_format: str, text: str) -> str:
    """Returns the key of the new project's environment."""
    node.run("project", "create", name)
    node.run("env", "create", f"{name}/live")
    node.run("key", "create", f"{name}/live", "--import", "-", stdin=key(name))
    node.publish(f"{name}/live", text, document_format)
    return key(name)


@contextmanager
def cluster(
    binary: str, settings: dict[str, str], size: int = 3, launcher: Sequence[str] = (), round_trip_ms: int = 0, tls: Tls = "none"
) -> Iterator[Node]:
    """Runs a cluster in a temporary directory and yields its leader. `settings` are environment variables.

    With a round trip, the nodes have the timers that `meridian init` chooses for several regions.
    """
    round_trips_ms = dict.fromkeys(itertools.combinations(REGIONS, 2), round_trip_ms) if round_trip_ms else None
    with tempfile.TemporaryDirectory(prefix="meridian-bench-") as directory:
        nodes = Node.voters([binary] * size, Path(directory))
        for node in nodes:
            node.variables |= ({"MERIDIAN_RAFT__PROFILE": "wan"} if round_trip_ms else {}) | settings
            # A benchmark counts the calls that fail within the shipped timeouts.
            del node.environment["MERIDIAN_DEADLINE"], node.environment["MERIDIAN_ATTEMPT_TIMEOUT"]
            node.command[:0] = launcher
        with harness.cluster(nodes, tls=tls, round_trips_ms=round_trips_ms) as started_cluster:
            for node in nodes:
                node.cluster = started_cluster
            yield started_cluster.leader()
