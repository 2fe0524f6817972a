"""Measures publishing beside etcd: three durable processes each, on loopback.

Both leaders take turns under the same closed loop of `meridian-baseline write`, which must be in the directory of `meridian`.
All settings are defaults except the rate limits of Meridian, because the whole load comes from one address.
"""

import argparse
import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path

from nodes import HIGH_LIMITS, REGIONS, cluster, free_ports, report, request, running, spawn, unserved, until
from results import Figures, Results, in_turns, main, ratios

NAMES = [f"written-{number}" for number in range(64)]


@contextmanager
def etcd(binary: str) -> Iterator[Callable[[], str]]:
    """Runs a cluster. Yields a function that returns the address of its leader."""
    ports = free_ports(6)
    clients, peers = ports[:3], [f"http://127.0.0.1:{port}" for port in ports[3:]]

    def leader() -> str:
        for port in clients:
            with suppress(OSError):
                status = json.loads(request(port, "/v3/maintenance/status", "POST", "{}"))
                if status.get("leader") == status["header"]["member_id"]:
                    return f"127.0.0.1:{port}"
        return ""

    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        members = ",".join(f"n{index}={peer}" for index, peer in enumerate(peers))
        for index, peer in enumerate(peers):
            command = [binary, f"--name=n{index}", f"--data-dir={directory}/n{index}", f"--initial-cluster={members}"]
            command += [f"--{kind}-client-urls=http://127.0.0.1:{clients[index]}" for kind in ("listen", "advertise")]
            command += [f"--{kind}-peer-urls={peer}" for kind in ("listen", "initial-advertise")]
            stack.enter_context(running(subprocess.Popen([*command, "--logger=zap", "--log-level=error"], text=True)))
        until(leader, "a leader of etcd", 30)
        yield leader


def rate(args: argparse.Namespace, results: Results) -> None:
    def write(name: str, in_flight: int) -> Figures:
        flags = [f"--in-flight={in_flight}", f"--seconds={args.seconds}", *(["--etcd"] if name == "etcd" else [])]
        seen = report(spawn(Path(args.binary).with_name("meridian-baseline"), "write", *flags, leaders[name](), *NAMES))
        served = seen["served"]
        if unserved(seen):
            print(f"{name} refused {list(seen['refusals'])}, failed {seen['failed']}", file=sys.stderr)
        assert served["count"], f"{name} accepted no write: {seen}"
        return {
            "rate": served["count"] / seen["seconds"],
            "p50": served["p50_ms"],
            "p99": served["p99_ms"],
            "errors": unserved(seen),
        }

    with cluster(args.binary, HIGH_LIMITS) as node, ExitStack() as stack:
        node.create(NAMES, keys=0)
        leaders: dict[str, Callable[[], str]] = {"Meridian": lambda: node.leader().endpoint}
        if args.previous:
            previous = stack.enter_context(cluster(args.previous, HIGH_LIMITS))
            previous.create(NAMES, keys=0)
            leaders["previous"] = lambda: previous.leader().endpoint
        if args.etcd:
            leaders["etcd"] = stack.enter_context(etcd(args.etcd))
        else:
            print("SKIPPED the comparison with etcd: it is not installed (Debian: etcd-server)")
        for in_flight in (1, 16, 256):
            seen = in_turns(args.rounds, {name: partial(write, name, in_flight) for name in leaders})
            what = f"publish 1 KiB, {in_flight} in flight"
            for name in leaders:
                for figure, unit in ("rate", "/s"), ("p50", "ms"), ("p99", "ms"):
                    results.row(f"{what}, {name}: {figure}", seen[name, figure], unit)
                results.row(f"{what}, {name}: errors", sum(seen[name, "errors"]), at_most=0)
            if args.previous:
                beside = ratios(seen["Meridian", "rate"], seen["previous", "rate"])
                results.row(f"{what}: rate beside the previous release", beside, "x", at_least=0.95)
            if args.etcd:
                results.row(f"{what}: rate beside etcd", ratios(seen["Meridian", "rate"], seen["etcd", "rate"]), "x", at_least=1)


def mix(args: argparse.Namespace, results: Results) -> None:
    with cluster(args.binary, HIGH_LIMITS) as node:
        pushed = report(node.bench("publish", seconds=args.seconds, clients=1, watch=",".join(REGIONS)))["pushed"]
        small = report(node.bench("publish", seconds=max(args.seconds, 5), clients=16, large_clients=1))
    loads = {"16 small publishes beside a large one": small, "one publish of 4 MB beside 16 small ones": small["large"]}
    for what, seen in ({f"publish to push in {region}": seen for region, seen in pushed.items()} | loads).items():
        if what in loads:
            results.row(f"{what}: rate", seen["rate_per_s"], "/s")
        for figure in ("p50", "p99", "max"):
            results.row(f"{what}: {figure}", seen[f"{figure}_ms"], "ms")
    results.row("elections during large publishes", small["terms_begun"], at_most=0)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--etcd", default=shutil.which("etcd"), help="default: etcd on the PATH")
    parser.add_argument("--previous", help="the program of an earlier release, to compare with")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=5, help="length of one measurement")
    sys.exit(main(parser, {"rate": rate, "mix": mix}, enforce=False))
