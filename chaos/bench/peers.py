"""Starts the programs beside which Meridian is measured: etcd, the flagd daemon and Unleash Edge."""

import argparse
import json
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from nodes import CommandError, Process, free_ports, request, running, until


@dataclass(frozen=True)
class Peer:
    title: str
    program: str

    @property
    def variable(self) -> str:
        return self.program.upper().replace("-", "_")

    def add_option(self, parser: argparse.ArgumentParser) -> None:
        default = os.environ.get(self.variable) or shutil.which(self.program)
        usage = f"default: the variable {self.variable}, or {self.program} on the PATH"
        parser.add_argument(f"--{self.program}", default=default, metavar="PROGRAM", help=usage)

    def print_skipped(self, what: str) -> None:
        print(f"SKIPPED {what} beside {self.title}: put {self.program} on the PATH, or set {self.variable} to its path")


ETCD = Peer("etcd", "etcd")
FLAGD = Peer("the flagd daemon", "flagd")
UNLEASH_EDGE = Peer("Unleash Edge", "unleash-edge")


@dataclass
class Etcd:
    processes: list[Process]
    ports: list[int]

    def leader(self) -> str:
        """Returns an empty address while there is no leader."""
        for port in self.ports:
            with suppress(OSError):
                status = json.loads(request(port, "/v3/maintenance/status", "POST", "{}"))
                if status.get("leader") == status["header"]["member_id"]:
                    return f"127.0.0.1:{port}"
        return ""


@contextmanager
def etcd(program: str) -> Iterator[Etcd]:
    """Three durable members with default settings."""
    ports = free_ports(6)
    cluster, peers = Etcd([], ports[:3]), [f"http://127.0.0.1:{port}" for port in ports[3:]]
    members = ",".join(f"n{index}={peer}" for index, peer in enumerate(peers))
    with tempfile.TemporaryDirectory(prefix="meridian-bench-") as directory, ExitStack() as stack:
        for index, peer in enumerate(peers):
            options = [f"--name=n{index}", f"--data-dir={directory}/n{index}", f"--initial-cluster={members}"]
            options += [f"--{kind}-client-urls=http://127.0.0.1:{cluster.ports[index]}" for kind in ("listen", "advertise")]
            options += [f"--{kind}-peer-urls={peer}" for kind in ("listen", "initial-advertise")]
            command = [program, *options, "--logger=zap", "--log-level=error"]
            cluster.processes.append(stack.enter_context(started(command)))
        until(cluster.leader, "a leader of etcd", 30)
        yield cluster


@dataclass
class Flagd:
    process: Process
    sync: str
    ofrep_port: int
    source_file: Path


@contextmanager
def flagd(program: str, document: str, certified: Path | None = None) -> Iterator[Flagd]:
    """Its source is a file under inotify, which needs no poll and no network. It logs no requests without `--debug`.

    The daemon has no option for an address, so it listens on all interfaces.
    """
    ports = dict(zip(("port", "management-port", "sync-port", "ofrep-port"), free_ports(4), strict=True))

    def has_flags() -> bool:
        with suppress(OSError):
            return bool(json.loads(request(ports["ofrep-port"], "/ofrep/v1/evaluate/flags", "POST", "{}"))["flags"])
        return False

    with tempfile.TemporaryDirectory(prefix="meridian-bench-") as directory:
        file = Path(directory, "flags.json")
        file.write_text(document)
        command = [program, "start", "--sources", json.dumps([{"provider": "fsnotify", "uri": str(file)}])]
        command += [f"--{name}={port}" for name, port in ports.items()]
        if certified:
            command += [f"--server-cert-path={certified}/certificate.pem", f"--server-key-path={certified}/key.pem"]
        with started(command, has_flags) as process:
            yield Flagd(process, f"127.0.0.1:{ports['sync-port']}", ports["ofrep-port"], file)


@contextmanager
def unleash_edge(program: str, document: str, server_token: str, page_token: str) -> Iterator[tuple[int, int]]:
    """Runs the offline mode, and yields the process id and the port."""
    [port] = free_ports(1)

    def is_healthy() -> bool:
        with suppress(OSError):
            return bool(request(port, "/internal-backstage/health"))
        return False

    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        file.write(document)
        file.flush()
        command = [program, "--interface=127.0.0.1", f"--port={port}", "offline", f"--bootstrap-file={file.name}"]
        with started([*command, f"--client-tokens={server_token}", f"--frontend-tokens={page_token}"], is_healthy) as process:
            yield process.pid, port


@contextmanager
def started(command: list[str], is_ready: Callable[[], object] = lambda: True) -> Iterator[Process]:
    """Shows the program's log only if it exits before it is ready."""
    with tempfile.NamedTemporaryFile() as log, running(subprocess.Popen(command, text=True, stdout=log, stderr=log)) as process:
        until(lambda: process.poll() is not None or is_ready(), f"{command[0]} to be ready", 60)
        if process.poll() is not None:
            raise CommandError(f"{command[0]} exited with {process.returncode}: {Path(log.name).read_text()[-1500:]}")
        yield process
