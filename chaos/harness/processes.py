"""Child processes. Each ends with its `with` block, by its process id."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from signal import SIGKILL
from typing import Self

from .checks import Failed, until
from .timers import PATIENCE_S

# The caller's variables would override the configuration files.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("MERIDIAN_")}

Process = subprocess.Popen[str]
Finished = subprocess.CompletedProcess[str]


class CommandError(Failed):
    """A command has ended with an unexpected exit code."""


def run(
    *command: object, stdin: str = "", env: Mapping[str, str] | None = None, code: int | None = 0, timeout_s: float = 600
) -> Finished:
    """Runs a command to its end. With `code=None`, the caller judges the exit code."""
    words = list(map(str, command))
    done = subprocess.run(words, input=stdin, env=env, capture_output=True, encoding="utf-8", timeout=timeout_s, check=False)
    if code not in (None, done.returncode):
        raise CommandError(f"{' '.join(words)} exited with {done.returncode}: {done.stdout}{done.stderr}")
    return done


@contextmanager
def running(process: Process) -> Iterator[Process]:
    """Kills the process at the end of the block."""
    with process:
        try:
            yield process
        finally:
            process.kill()


class Daemon:
    """A program that can start again after its end. It writes to a file, because a full pipe would stall it."""

    def __init__(self, command: Sequence[object], log: Path, variables: Mapping[str, object], ending: int = SIGKILL) -> None:
        self.command, self.log, self.variables, self.ending = list(command), log, dict(variables), ending

    def __enter__(self) -> Self:
        self.launch()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        self.end()
        if failure:
            print(tail(self.log), file=sys.stderr)

    def launch(self) -> None:
        words, env = list(map(str, self.command)), {name: str(value) for name, value in self.variables.items()}
        with self.log.open("w") as log:
            self.process = subprocess.Popen(words, env=env, text=True, stdin=subprocess.PIPE, stdout=log, stderr=log)
        self.should_run = True

    def stop(self) -> None:
        """Stops the program in order, which must succeed."""
        self.should_run = False
        self.process.terminate()
        if self.process.wait(PATIENCE_S) != 0:
            self.check_alive()
        self.end()

    def end(self) -> None:
        self.should_run = False
        with self.process:
            self.process.send_signal(self.ending)

    def check_alive(self) -> None:
        if self.process.poll() is not None:
            raise Failed(f"{self.log.stem} exited with {self.process.returncode}\n{tail(self.log)}")

    def wait_for(self, is_ready: Callable[[], object], timeout_s: float = PATIENCE_S, interval_s: float = 0.05) -> None:
        """Fails at once if the program ends. A failed request or command means that it is not ready yet."""

        def has_started() -> object:
            self.check_alive()
            return is_ready()

        until(has_started, f"the start of {self.log.stem}", timeout_s, interval_s, despite=(OSError, CommandError))


@contextmanager
def started(
    command: Sequence[object], is_ready: Callable[[], object] = lambda: True, /, ending: int = SIGKILL, **variables: object
) -> Iterator[Daemon]:
    """Runs a server. It inherits no variables, because some would turn on its telemetry.

    A server with processes of its own needs an `ending` signal that it passes on to them.
    """
    with tempfile.TemporaryDirectory() as home:
        log = Path(home, Path(f"{command[0]}.log").name)
        with Daemon(command, log, {"PATH": os.environ["PATH"], "HOME": home} | variables, ending) as daemon:
            daemon.wait_for(is_ready)
            yield daemon


def tail(log: Path) -> str:
    return f"== {log.name}\n{log.read_text(errors='replace')[-1500:]}"
