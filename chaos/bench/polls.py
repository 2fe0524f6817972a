"""Measures polls over HTTP/1.1 from one node, beside nginx, which serves the same Statsig project from a precompressed file.

The servers take turns under wrk, and the median of the rounds' ratios counts. Needs nginx, openssl and wrk.
`meridian-baseline` must be in the directory of `meridian`.
"""

import argparse
import gzip
import http.client
import json
import math
import os
import random
import re
import ssl
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from signal import SIGTERM

from harness import fetch, require, reserve_ports, run, running, started, until
from nodes import HIGH_LIMITS, Node, cluster, cpu_seconds, create, key, next_line, spawn
from results import Figures, Part, Results, in_turns, main, ratios

PROJECT = "polled"
GZIP = {"accept-encoding": "gzip"}
CLOSE = {"connection": "close"}
# Pages poll too, and their headers cost time.
SETTINGS = HIGH_LIMITS | {"MERIDIAN_HTTP__ALLOWED_ORIGINS": "*"}

NGINX_CONFIG = """
daemon off;
worker_processes {workers};
pid {directory}/pid;
error_log {directory}/log;
events {{ worker_connections 4096; }}
http {{
    access_log off;
    sendfile on;
    gzip_static on;
    open_file_cache max=10;
    keepalive_requests 1000000;
    server {{
        listen 127.0.0.1:{port} {ssl};
        ssl_protocols TLSv1.3;
        ssl_certificate {directory}/certificate.pem;
        ssl_certificate_key {directory}/key.pem;
        root {directory};
    }}
}}
"""


@dataclass
class Load:
    pids: list[int]
    url: str
    headers: dict[str, str] = field(default_factory=dict)

    def measure(self, seconds: int) -> Figures:
        # Few connections close at once, because each one keeps its port for a minute.
        return self.under_wrk(seconds, 32 if "connection" in self.headers else 200)

    def under_wrk(self, seconds: int, connections: int, *options: str) -> Figures:
        require("wrk")
        headers = [f"--header={name}: {value}" for name, value in self.headers.items()]
        command = ["wrk", "--threads=1", f"--connections={connections}", f"--duration={seconds}s", *options, *headers]
        cpu = cpu_seconds(*self.pids)
        output = run(*command, self.url).stdout
        cpu = cpu_seconds(*self.pids) - cpu
        requests = number(r"(\d+) requests in", output)
        refused = number(r"Non-2xx or 3xx responses: (\d+)", output)
        assert refused < requests / 100, output
        return {"rate": number(r"Requests/sec: +([\d.]+)", output), "cpu": 1e6 * cpu / requests}


def number(pattern: str, text: str) -> float:
    found = re.search(pattern, text)
    return float(found[1]) if found else 0


def project(gates: int = 850, seed: int = 1) -> str:
    """About 430 KB, which gzip shrinks to a fifth, like Statsig's public test project."""
    generator = random.Random(seed)

    def rule() -> dict[str, object]:
        name, salt = generator.randbytes(8).hex(), generator.randbytes(16).hex()
        return {
            "name": name,
            "id": name,
            "salt": salt,
            "idType": "userID",
            "conditions": ["all"],
            "passPercentage": 50,
            "returnValue": True,
        }

    def gate() -> dict[str, object]:
        kind = {"type": "feature_gate", "entity": "feature_gate", "idType": "userID"}
        return kind | {"salt": generator.randbytes(16).hex(), "enabled": True, "defaultValue": False, "rules": [rule(), rule()]}

    specs = {"feature_gates": {f"gate_{index}": gate() for index in range(gates)}, "dynamic_configs": {}, "layer_configs": {}}
    conditions = {"all": {"type": "public", "idType": "userID"}}
    return json.dumps({"has_updates": True, "time": 1, "condition_map": conditions, "experiment_to_layer": {}} | specs)


def edited(text: str) -> str:
    """A generated project with a new salt for its first gate."""
    return re.sub(r'"salt": "\w+"', f'"salt": "{os.urandom(16).hex()}"', text, count=1)


def get(url: str, headers: dict[str, str], directory: Path) -> tuple[bytes, str]:
    """Waits for the server, and returns the body and its ETag."""
    context = ssl.create_default_context(cafile=directory / "certificate.pem")

    def answer() -> tuple[bytes, str]:
        with urllib.request.urlopen(urllib.request.Request(url, headers=headers), context=context) as response:
            return response.read(), response.headers.get("etag", "")

    return until(answer, "a response", timeout_s=20, despite=OSError)


@contextmanager
def nginx(directory: Path, body: bytes, scheme: str) -> Iterator[Load]:
    (directory / "project.json").write_bytes(body)
    (directory / "project.json.gz").write_bytes(gzip.compress(body, 6))
    port = reserve_ports()
    config = directory / "nginx.conf"
    ssl_word = "ssl" if scheme == "https" else ""
    config.write_text(NGINX_CONFIG.format(workers=os.cpu_count(), directory=directory, port=port, ssl=ssl_word))
    with started(["nginx", "-e", directory / "log", "-c", config], ending=SIGTERM) as master:
        url = f"{scheme}://127.0.0.1:{port}/project.json"
        _, tag = get(url, {}, directory)
        workers = Path(f"/proc/{master.process.pid}/task/{master.process.pid}/children")
        until(lambda: len(workers.read_text().split()) == os.cpu_count(), "nginx's workers")
        yield Load([int(pid) for pid in workers.read_text().split()], url, {"if-none-match": tag})


@contextmanager
def bare_hyper(binary: str, directory: Path, like: Load) -> Iterator[Load]:
    """Repeats the node's response to the same request, and does nothing else."""
    url = urllib.parse.urlsplit(like.url)
    target = url._replace(scheme="", netloc="").geturl()
    with closing(http.client.HTTPConnection(url.netloc)) as connection:
        connection.request("GET", target, headers=like.headers)
        response = connection.getresponse()
        (directory / "body").write_bytes(response.read())
    headers = [f"{name}: {value}" for name, value in response.getheaders() if name not in ("date", "content-length")]
    baseline = Path(binary).with_name("meridian-baseline")
    with running(spawn(baseline, "repeat", response.status, directory / "body", *headers)) as process:
        yield Load([process.pid], f"http://{next_line(process)}{target}", like.headers)


@contextmanager
def polled_node(args: argparse.Namespace, directory: Path, scheme: str) -> Iterator[Node]:
    with cluster(args.binary, SETTINGS, size=1) as node:
        create(node, PROJECT, "statsig", args.document.read_text() if args.document else project())
        restart(node, directory if scheme == "https" else None)
        yield node


def restart(node: Node, certified: Path | None) -> None:
    """Restarts a lone node, with TLS if it gets a directory with a certificate."""
    if certified:
        node.config["tls"] = {"certificate_file": f"{certified}/certificate.pem", "key_file": f"{certified}/key.pem"}
        node.environment |= {"MERIDIAN_ENDPOINTS": f"https://{node.grpc}", "MERIDIAN_CA": f"{certified}/certificate.pem"}
    node.restart()


@contextmanager
def certified_directory() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="meridian-bench-") as directory:
        # nginx's workers drop the rights of root.
        Path(directory).chmod(0o755)
        command = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bench"
        command += " -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out certificate.pem"
        # rustls refuses a server that presents the certificate of an authority.
        command += " -addext basicConstraints=critical,CA:FALSE"
        subprocess.run(command.split(), cwd=directory, capture_output=True, check=True)
        yield Path(directory)


def polls(args: argparse.Namespace, results: Results, scheme: str) -> None:
    def compare(
        what: str, ours: Load, theirs: Load, max_cpu: float, min_rate: float = -math.inf, max_hyper: float = math.inf
    ) -> None:
        loads = {"Meridian": ours, "nginx": theirs}
        with ExitStack() as stack:
            if scheme == "http":
                loads["hyper"] = stack.enter_context(bare_hyper(args.binary, directory, ours))
            seen = in_turns(args.rounds, {name: partial(load.measure, seconds) for name, load in loads.items()})
        results.row(f"{what}: rate beside nginx", ratios(seen["Meridian", "rate"], seen["nginx", "rate"]), "x", at_least=min_rate)
        cpu = ratios(seen["Meridian", "cpu"], seen["nginx", "cpu"])
        results.row(f"{what}: processor time beside nginx", cpu, "x", at_most=max_cpu)
        results.row(f"{what}: rate", seen["Meridian", "rate"], "/s")
        results.row(f"{what}: processor time", seen["Meridian", "cpu"], "us")
        if "hyper" in loads:
            cpu = ratios(seen["Meridian", "cpu"], seen["hyper", "cpu"])
            results.row(f"{what}: processor time beside bare hyper", cpu, "x", at_most=max_hyper)
            for figure, title in ("rate", "rate"), ("cpu", "processor time"):
                results.row(
                    f"{what}: bare hyper's {title} beside nginx", ratios(seen["hyper", figure], seen["nginx", figure]), "x"
                )

    require("nginx", "openssl")
    # On a slow machine, wrk needs over 2 s for its 200 handshakes.
    seconds = 3 * args.seconds if scheme == "https" else args.seconds
    with certified_directory() as directory, polled_node(args, directory, scheme) as node:
        base = f"{scheme}://{node.http}"
        ours = partial(Load, [node.process.pid])
        specs = f"{base}/v2/download_config_specs/{key(PROJECT)}.json"
        body, _ = get(specs, {}, directory)
        unchanged_specs = f"{specs}?sinceTime={json.loads(body)['time']}"
        with nginx(directory, body, scheme) as unchanged:
            download = Load(unchanged.pids, unchanged.url, GZIP)
            if scheme == "https":
                compare("unchanged poll over TLS", ours(unchanged_specs), unchanged, max_cpu=1.5)
                compare("download over TLS", ours(specs, GZIP), download, max_cpu=1, min_rate=1)
                reconnecting = Load(unchanged.pids, unchanged.url, unchanged.headers | CLOSE)
                compare("new TLS connection for each poll", ours(unchanged_specs, CLOSE), reconnecting, max_cpu=1, min_rate=1)
                return
            config = f"{base}/v1/projects/{PROJECT}/environments/live/config"
            credential = {"authorization": f"Bearer {key(PROJECT)}"}
            _, tag = get(config, credential, directory)
            tagged = ours(config, credential | {"if-none-match": tag})
            compare("unchanged poll of Statsig's route", ours(unchanged_specs), unchanged, max_cpu=1.5, max_hyper=1.35)
            compare("unchanged poll with an ETag", tagged, unchanged, max_cpu=1.5, max_hyper=1.35)
            compare("download", ours(specs, GZIP), download, max_cpu=1.6, min_rate=0.8)


def previous(args: argparse.Namespace, results: Results) -> None:
    """Unchanged polls, and the memory of an idle node, beside an earlier program."""
    if not args.previous:
        print("SKIPPED polls beside an earlier program: give it with --previous")
        return
    loads, idle_mb = {}, {}
    with ExitStack() as stack:
        for name, binary in ("Meridian", args.binary), ("previous", args.previous):
            node = stack.enter_context(cluster(binary, SETTINGS, size=1))
            create(node, PROJECT, "statsig", project())
            node.restart()
            specs = f"/v2/download_config_specs/{key(PROJECT)}.json"
            since = json.loads(fetch(node.http, specs))["time"]
            idle_mb[name] = node.memory_mb()
            loads[name] = partial(Load([node.process.pid], f"http://{node.http}{specs}?sinceTime={since}").measure, args.seconds)
        seen = in_turns(args.rounds, loads)
    rate, cpu = (ratios(seen["Meridian", figure], seen["previous", figure]) for figure in ("rate", "cpu"))
    results.row("unchanged poll: rate beside the previous program", rate, "x", at_least=0.97)
    results.row("unchanged poll: processor time beside the previous program", cpu, "x")
    for name, megabytes in idle_mb.items():
        results.row(f"memory of an idle node, {name}", megabytes, "MB")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="length of one measurement; with TLS, three times that")
    parser.add_argument("--document", type=Path, help="a Statsig project; default: a generated one")
    parser.add_argument("--previous", help="an earlier program, to compare with")
    parts: dict[str, Part] = {"plain": partial(polls, scheme="http"), "tls": partial(polls, scheme="https"), "previous": previous}
    sys.exit(main(parser, parts, enforce=False))
