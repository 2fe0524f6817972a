"""The cluster of `meridian dev`, with agents and edges that outlive its restarts."""

import json
import os
import signal
import tempfile
from contextlib import ExitStack
from pathlib import Path
from subprocess import PIPE, Popen
from typing import Any, Self

from .checks import check, watched
from .client import Client
from .node import NO_SHEDDING, Node
from .processes import ENVIRONMENT, running
from .timers import NO_ELECTIONS, PATIENCE_S, Timers, as_variables


class Dev(Client):
    """Runs within a `with` block. `ready` is what the command prints, and `grpc` and `http` belong to its first region."""

    def __init__(self, binary: str, *options: str, timers: Timers = NO_ELECTIONS) -> None:
        self.binary, self.options = binary, options
        limits = {f"MERIDIAN_LIMITS__{name.upper()}": str(value) for name, value in NO_SHEDDING.items()}
        self.variables = ENVIRONMENT | as_variables(timers) | limits

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            self.launch()
            stack.callback(self.stop)
            self.stack = stack.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self.stack.close()

    def launch(self) -> None:
        options = ["--base-port=0", f"--data-dir={self.directory}/dev", "--output=json", "--until-stdin-closes", *self.options]
        self.process = Popen([self.binary, "dev", *options], stdin=PIPE, stdout=PIPE, env=self.variables, text=True)
        line = next(iter(self.process.stdout or []), "")
        check(line, "meridian dev did not start: see stderr")
        self.ready = json.loads(line)
        super().__init__(self.binary, ",".join(self.ready["grpc"].values()), self.ready["operator_token"])
        self.grpc, self.http = (next(iter(self.ready[name].values())) for name in ("grpc", "http"))
        for name in "ca", "client_certificate", "client_key":
            if file := self.ready.get(f"{name}_file"):
                self.environment[f"MERIDIAN_{name.upper()}"] = file
        watched.add(self.check_no_crash)

    def check_no_crash(self) -> None:
        has_ended = self.process.poll() is not None
        ended = [region for region, pid in self.ready["pids"].items() if not Path(f"/proc/{pid}").exists()]
        # Another thread may be ending the nodes.
        if self.check_no_crash in watched:
            check(not has_ended, f"meridian dev exited with {self.process.returncode}")
            check(not ended or "--restart" in self.options, f"the nodes of {ended} have ended")

    def stop(self) -> None:
        watched.discard(self.check_no_crash)
        with running(self.process):
            self.process.terminate()
            check(self.process.wait(PATIENCE_S) == 0, f"meridian dev exited with {self.process.returncode}")

    def restart(self) -> None:
        self.stop()
        self.launch()

    def kill_nodes(self) -> None:
        watched.discard(self.check_no_crash)
        for pid in self.ready["pids"].values():
            os.kill(pid, signal.SIGKILL)

    def start_agent(self, key: str, endpoints: str = "") -> tuple[str, str]:
        return self.start_follower(Node.agent(self, Path(tempfile.mkdtemp(dir=self.directory)), key, endpoints))

    def start_edge(self, **config: Any) -> tuple[str, str]:
        data_dir, region = Path(tempfile.mkdtemp(dir=self.directory)), next(iter(self.ready["grpc"]))
        token = self.run("operator", "create", data_dir.name, "--role", "edge")["token"]
        edge = Node.edge(self, data_dir, token, cluster_id="meridian-dev", region=region)
        edge.configure(**config)
        return self.start_follower(edge)

    def start_follower(self, follower: Node) -> tuple[str, str]:
        """Returns its gRPC and HTTP address when it is ready."""
        follower.configure(limits=NO_SHEDDING, http={"allowed_origins": ["*"]})
        self.stack.enter_context(follower).wait_until_ready()
        return follower.grpc, follower.http
