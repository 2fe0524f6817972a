"""Starts the programs beside which Meridian is measured: etcd, the flagd daemon and Unleash Edge."""

import argparse
import json
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from harness import Process, at_distances, fetch, reserve_address, reserve_ports, started, until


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
    addresses: list[str]

    def leader(self) -> str:
        """Returns an empty address while there is no leader."""
        for address in self.addresses:
            with suppress(OSError):
                status = json.loads(fetch(address, "/v3/maintenance/status", "{}"))
                if status.get("leader") == status["header"]["member_id"]:
                    return address
        return ""


@contextmanager
def etcd(program: str, *settings: str, round_trip_ms: int = 0) -> Iterator[Etcd]:
    """Three durable members, with default settings except these options. Only the way between them is delayed."""
    cluster, ports = Etcd([], [reserve_address() for _ in range(3)]), [reserve_ports() for _ in range(3)]
    hosts = [f"etcd-{index}.test" if round_trip_ms else "127.0.0.1" for index in range(3)]
    peers = [f"http://{host}:{port}" for host, port in zip(hosts, ports, strict=True)]
    members = ",".join(f"n{index}={peer}" for index, peer in enumerate(peers))
    with tempfile.TemporaryDirectory(prefix="meridian-bench-") as directory, ExitStack() as stack:
        in_region = at_distances(Path(directory, "hosts"), dict.fromkeys(hosts, round_trip_ms)) if round_trip_ms else []
        for index, peer in enumerate(peers):
            options = [f"--name=n{index}", f"--data-dir={directory}/n{index}", f"--initial-cluster={members}"]
            options += [f"--{kind}-client-urls=http://{cluster.addresses[index]}" for kind in ("listen", "advertise")]
            options += [f"--listen-peer-urls=http://127.0.0.1:{ports[index]}", f"--initial-advertise-peer-urls={peer}"]
            command = [*in_region, program, *options, *settings, "--logger=zap", "--log-level=error"]
            cluster.processes.append(stack.enter_context(started(command)).process)
        until(cluster.leader, "a leader of etcd", 30)
        yield cluster


@dataclass
class Flagd:
    process: Process
    sync: str
    ofrep: str
    source_file: Path


@contextmanager
def flagd(program: str, document: str, certified: Path | None = None) -> Iterator[Flagd]:
    """Its source is a file under inotify, which needs no poll and no network. It logs no requests without `--debug`.

    The daemon has no option for an address, so it listens on all interfaces.
    """
    ports = {name: reserve_ports() for name in ("port", "management-port", "sync-port", "ofrep-port")}
    ofrep = f"127.0.0.1:{ports['ofrep-port']}"
    with tempfile.TemporaryDirectory(prefix="meridian-bench-") as directory:
        file = Path(directory, "flags.json")
        file.write_text(document)
        command = [program, "start", "--sources", json.dumps([{"provider": "fsnotify", "uri": str(file)}])]
        command += [f"--{name}={port}" for name, port in ports.items()]
        if certified:
            command += [f"--server-cert-path={certified}/certificate.pem", f"--server-key-path={certified}/key.pem"]
        with started(command, lambda: json.loads(fetch(ofrep, "/ofrep/v1/evaluate/flags", "{}"))["flags"]) as daemon:
            yield Flagd(daemon.process, f"127.0.0.1:{ports['sync-port']}", ofrep, file)


@contextmanager
def unleash_edge(program: str, document: str, server_token: str, page_token: str) -> Iterator[tuple[int, str]]:
    """Runs the offline mode, and yields the process id and the address."""
    port = reserve_ports()
    address = f"127.0.0.1:{port}"
    with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
        file.write(document)
        file.flush()
        command = [program, "--interface=127.0.0.1", f"--port={port}", "offline", f"--bootstrap-file={file.name}"]
        command += [f"--client-tokens={server_token}", f"--frontend-tokens={page_token}"]
        with started(command, lambda: fetch(address, "/internal-backstage/health")) as edge:
            yield edge.process.pid, address
