"""Talks to a driver, which is a small program around an unmodified SDK: DRIVER KIND ANSWER_FILE

A driver reads one JSON request a line from stdin, and ends with stdin. For each request it writes {"result": …} or {"error": "…"}
as a line to ANSWER_FILE, because SDKs print to stdout. `sdk` names one of the instances that the driver holds:

    {"do": "start", "sdk": "1", "key": "…", "transport": "http", "address": "HOST:PORT", …}    waits for the first flags
    {"do": "evaluate", "sdk": "1", "flags": [{"type": "gate", "name": "a"}], "users": [{…}]}   an Answer for each flag and user
    {"do": "close", "sdk": "1"}

`Driver.start` has the other members of a start. Users are in the vendor's own form.
"""

import itertools
import json
import os
import re
import select
import subprocess
import tempfile
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from pathlib import Path

from harness import Failed, check, until

HERE = Path(__file__).resolve().parent

# Generous, because a busy machine must not fail the test, and SDKs wait up to a minute between attempts.
WITHIN_S = 120
EVALUATION_WITHIN_S = 0.1

# Earlier releases of these clients hash the seed of a split as text.
FIRST_WITH_CBOR = {"flagd-node": (0, 17), "flagd-daemon": (0, 18)}


@dataclass(frozen=True)
class Client:
    """A row of the matrix."""

    name: str
    title: str
    version: str
    # Commands that exit with 3 if the machine lacks something.
    installs: tuple = ()
    kind: str = ""
    command: tuple = ()
    transports: tuple = ("http",)
    # The modes of following.MODES in which its gRPC is tested too.
    tls: tuple = ()
    # False if each evaluation is a request.
    keeps_flags: bool = True
    has_public_key: bool = False
    # True if a process holds only one instance.
    is_singleton: bool = False
    # True if its build is too slow for each change. It runs with --proof, or by its whole name.
    is_costly: bool = False
    # Tells by its name whether the client has an operator of the model of rules.
    operators: Callable | None = None
    has_variants: bool = True
    # Entries of quirks.py.
    quirks: tuple = ()
    # A sentence for the table about what the test leaves out.
    note: str = ""
    # A context manager that starts a program between the node and the SDK. It takes a Source and yields one.
    proxy: Callable | None = None
    # Replaces the shared checks for a client that evaluates no flags. It takes the binary, the seeds and the count, and returns a Row.
    own_checks: Callable | None = None

    @property
    def format(self):
        vendor = self.kind.partition("-")[0]
        return "flagd" if vendor == "ofrep" else vendor

    @property
    def metadata(self):
        """What a flagd document needs so that a node splits users as this client does."""
        release = tuple(map(int, re.findall(r"\d+", self.version)))
        return {"fractionalHash": "text"} if release < FIRST_WITH_CBOR.get(self.name, ()) else {}

    def gets(self, project, object_id):
        """Statsig's pages get no segments and no holdouts."""
        gate = project.document.get("feature_gates", {}).get(object_id.removeprefix("gate/"), {})
        return not self.has_public_key or gate.get("entity") not in ("segment", "holdout")


@dataclass
class Row:
    """What a client has shown."""

    compared: int = 0
    explained: int = 0
    passed: set = field(default_factory=set)


@dataclass(frozen=True)
class Source:
    key: str = ""
    grpc: str = ""
    http: str = ""
    file: str = ""


@dataclass(frozen=True)
class Flag:
    type: str
    name: str


@dataclass
class Answer:
    """A driver leaves out what its vendor does not have. The value None is the default in the application's code."""

    value: object = None
    variant: str | None = None
    payload: str | None = None
    rule: str | None = None
    reason: str | None = None
    error: str | None = None
    scope: str | None = field(default=None, compare=False)


class Driver:
    def __init__(self, client):
        self.client = client
        self.numbers = itertools.count()
        read_end, write_end = os.pipe()
        self.answers = os.fdopen(read_end, "rb")
        with tempfile.NamedTemporaryFile(prefix=client.name, suffix=".log", delete=False) as log:
            self.log = Path(log.name)
            command = [*client.command, client.kind, f"/dev/fd/{write_end}"]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log, pass_fds=[write_end])
        os.close(write_end)

    def start(self, source, transport=None, **options):
        transport = transport or self.client.transports[0]
        start = {
            "key": source.key,
            "transport": transport,
            "address": {"grpc": source.grpc, "file": source.file}.get(transport, source.http),
            # The HTTP address of Statsig's ID lists.
            "id_lists": None,
            "timeout_ms": 60_000,
            "tls": "none",
            "ca": None,
            "certificate": None,
            "private_key": None,
        }
        sdk = Sdk(self, str(next(self.numbers)))
        sdk.call("start", **start | options)
        return sdk

    def is_alive(self):
        return self.process.poll() is None

    def call(self, request):
        with suppress(BrokenPipeError):
            self.process.stdin.write(json.dumps(request).encode() + b"\n")
            self.process.stdin.flush()
        evaluations = len(request.get("flags", [])) * len(request.get("users", []))
        is_readable, _, _ = select.select([self.answers], [], [], WITHIN_S + evaluations * EVALUATION_WITHIN_S)
        line = is_readable and self.answers.readline()
        if not line:
            self.process.kill()
            self.process.wait()
            raise Failed(f"the driver did not answer `{request['do']}`")
        answer = json.loads(line)
        check("result" in answer, f"`{request['do']}` failed: {answer.get('error')}")
        return answer["result"]

    def close(self):
        with suppress(BrokenPipeError, subprocess.TimeoutExpired):
            self.process.stdin.close()
            self.process.wait(30)
        self.process.kill()
        self.answers.close()


class Sdk:
    """A started instance of an SDK."""

    def __init__(self, driver, number):
        self.driver = driver
        self.client = driver.client
        self.number = number

    def call(self, action, **members):
        return self.driver.call({"do": action, "sdk": self.number} | members)

    def evaluate(self, flags, users):
        result = self.call("evaluate", flags=list(map(asdict, flags)), users=users)
        return [[Answer(**answer) for answer in of_flag] for of_flag in result]

    def close(self):
        if self.driver.is_alive():
            self.call("close")


def wait_for(read, expected, what, pause_s=0.1):
    found = None

    def is_expected():
        nonlocal found
        found = read()
        return found == expected

    try:
        until(is_expected, f"{what}: expected {expected}", WITHIN_S, pause_s)
    except Failed as failure:
        raise Failed(f"{failure}; the last value is {found}") from None
