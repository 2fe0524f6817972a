"""Holds each real client to one list of checks. run.sh calls it twice: to install, and then without a network."""

import argparse
import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from importlib import import_module
from pathlib import Path

import countries
import lookups
import table
from clients import CLIENTS
from driver import HERE
from harness import UNAVAILABLE, Failed
from projects import TRIALS
from testbed import Matrix, demo_node

# Each is a module with a function `run`, which takes the Matrix.
CHECKS = [
    "agreement",
    "stops",
    "launch",
    "edits",
    "words",
    "equivalence",
    "targets",
    "splits",
    "setups",
    "id_lists",
    "client_keys",
    "initialize",
    "lookups",
    "specifications",
    "following",
    "counting",
    "arrivals",
    "deadlines",
    "gzip_streams",
    "deltas",
]
CHECKS_OF_PROOF = [*CHECKS, "odd_documents", "stream_ends"]
CHECKS_OF_DOCUMENTS = ["equivalence", "targets"]
NEED_TRIALS = ["agreement", "stops", "words"]


def parse():
    parser = argparse.ArgumentParser(usage="run.sh PATH_TO_MERIDIAN [OPTIONS] [WORD …]")
    parser.add_argument("binary", help=argparse.SUPPRESS)
    parser.add_argument("directory", type=Path, help=argparse.SUPPRESS)
    parser.add_argument(
        "words",
        nargs="*",
        metavar="WORD",
        help=f"a format, a language or a client (flagd, go, ofrep-java); a check ({', '.join(CHECKS_OF_PROOF)}); "
        "or DOCUMENT.json, which SDKs then evaluate with and without Meridian",
    )
    parser.add_argument("--install", action="store_true", help="only install and build the clients")
    parser.add_argument(
        "--proof",
        action="store_true",
        help="10,000 evaluations on three seeds, from CI_SEED or new; without words, writes the table",
    )
    parser.add_argument(
        "--seed", type=int, action="append", dest="seeds", metavar="N", help="repeats the flags of an earlier run"
    )
    options = parser.parse_intermixed_args()
    options.count = 10_000 if options.proof else 1_000
    first_seed = int(os.environ.get("CI_SEED") or int.from_bytes(os.urandom(3), "big"))
    options.seeds = options.seeds or ([first_seed + number for number in range(3)] if options.proof else [1])
    options.documents = {word: json.loads(Path(word).read_bytes()) for word in options.words if word.endswith(".json")}
    options.checks = [word for word in options.words if word in CHECKS_OF_PROOF]
    options.names = set(options.words) - {*options.documents, *options.checks}
    if options.documents:
        options.checks = CHECKS_OF_DOCUMENTS
    return options


def choose(options):
    programs = [import_module(f"programs.{file.stem}") for file in sorted(HERE.glob("programs/*.py"))]
    clients = CLIENTS + [client for module in programs for client in getattr(module, "CLIENTS", [])]
    names = {client: {client.name, client.format, *client.name.split("-")} for client in clients}
    if unknown := options.names.difference(*names.values()):
        sys.exit(f"unknown word {unknown.pop()}: name a check, or one of {', '.join(client.name for client in clients)}")
    chosen = [client for client in clients if not options.names or options.names & names[client]]
    return [client for client in chosen if options.proof or not client.is_costly or client.name in options.names]


def skip(what, reason):
    print(f"SKIPPED {what}: {reason}")
    if os.environ.get("MERIDIAN_REQUIRE_SDK", "0") != "0":
        sys.exit(1)


def install(clients):
    """Returns the names of the clients that can run."""
    with ThreadPoolExecutor() as pool:
        # A client's later commands may need its earlier ones.
        runs = {}
        for position in range(max(len(client.installs) for client in clients)):
            commands = {client.installs[position] for client in clients if position < len(client.installs)} - runs.keys()
            ended = pool.map(lambda command: subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False), commands)
            runs.update(zip(commands, ended, strict=True))
    installed = []
    for client in clients:
        failed = next((runs[command] for command in client.installs if runs[command].returncode), None)
        if not failed:
            installed.append(client.name)
        elif failed.returncode == UNAVAILABLE:
            skip(client.name, failed.stdout.strip())
        else:
            sys.exit(f"FAILED to build {client.name}: {failed.stdout}")
    return installed


def run_own_checks(matrix):
    clients = [client for client in matrix.rows if client.own_checks]
    matrix.rows |= matrix.each(clients, lambda client: client.own_checks(matrix.binary, matrix.seeds, matrix.count))


def passes(matrix, name, run):
    began = time.monotonic()
    matrix.failed.clear()
    try:
        run(matrix)
    except Failed as failure:
        print(f"FAILED {name}: {failure}")
        return False
    print(f"{'FAILED' if matrix.failed else 'ok'} {name} ({time.monotonic() - began:.0f} s)")
    return not matrix.failed


def main():
    sys.stdout.reconfigure(line_buffering=True)
    options = parse()
    chosen = choose(options)
    installed = options.directory / "installed"
    names = options.checks or (CHECKS_OF_PROOF if options.proof else CHECKS)
    if options.install:
        installed.write_text(" ".join(install(chosen)))
        if "lookups" in names and (samples := lookups.install()).returncode:
            skip("lookups", samples.stdout.strip())
        return
    clients = [client for client in chosen if client.name in installed.read_text().split()]
    if not TRIALS.exists():
        skip(", ".join(NEED_TRIALS), f"{TRIALS} is missing (cargo build --workspace --example explain)")
        names = [name for name in names if name not in NEED_TRIALS]
    checks = {name: import_module(name).run for name in names} | ({} if options.checks else {"own checks": run_own_checks})
    print(f"{len(clients)} clients, seeds {options.seeds}")
    country_file = options.directory / "countries.mmdb"
    country_file.write_bytes(countries.table({"country": {"iso_code": "NZ"}}))
    node = demo_node(options.binary, countries={"file": str(country_file)})
    with node as node, closing(Matrix(options, clients, node)) as matrix:
        failed = [name for name, run in checks.items() if not passes(matrix, name, run)]
    if failed:
        sys.exit(f"FAILED {', '.join(failed)}")
    print(table.rows(matrix.rows))
    if options.proof and not options.words and TRIALS.exists():
        table.write(matrix, [client for client in chosen if client not in clients])


if __name__ == "__main__":
    main()
