#!/usr/bin/env python3
"""Runs each part of the gate that these sources have not passed, or the named parts again. Ends with a table.

A weekly check or another recipe, such as soak or "fuzz 60", runs too, but is not recorded.
Exit codes: 0 all passed; 1 a part failed, or the proof cannot run; 2 none failed, but one is not wholly proved.
"""

import argparse
import fcntl
import hashlib
import os
import re
import signal
import subprocess
import sys
import time
import tomllib
from datetime import UTC, datetime
from pathlib import Path

import results
from parts import EXCUSED_SKIPS, GATE, LIMIT_S, OUTPUTS, WEEKLY
from results import Outcome, ProofError, Result

HERE = Path(__file__).resolve().parent
PARTS = GATE | WEEKLY
LOGS = Path("target/proof")
# Recipes that also serve for a quick try take the released profile.
JUST = ["just", "--color", "never", "--set", "profile", "dist"]
# Besides its skips, a benchmark that only measures passes with rows that miss their targets.
REMARK = re.compile(r"^(?:SKIPPED|TIMEOUT).*|^.*(?:MISSED$|INCONCLUSIVE \w.*)", re.MULTILINE)
MAX_REMARKS = 20


class Proof:
    """The results for the sources of the commit that is checked out."""

    def __init__(self) -> None:
        self.release: str = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]["version"]
        self.commit = git("rev-parse", "HEAD")[0]
        self.sources = sources_of(self.commit)
        self.results = results.load()

    def state_of(self, name: str) -> str:
        result = self.results.get(name)
        if result is None:
            return "NOT RUN"
        return result.outcome if result.sources == self.sources else "OUTDATED"

    def run(self, names: list[str]) -> None:
        LOGS.mkdir(parents=True, exist_ok=True)
        with (LOGS / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise ProofError("another proof runs in this checkout: wait for it, or look with `just proof --table`") from None
            for name in names:
                self.results[name] = run_part(name, self)
                if name in GATE:
                    results.record(name, self.results[name])

    def print_table(self, names: list[str]) -> None:
        print(
            f"\n== the proof of {self.release}, sources {self.sources}; the results are in {results.PAGE}, and the logs in {LOGS}"
        )
        for name in names:
            state = self.state_of(name)
            details = []
            if result := self.results.get(name):
                details = [f"{result.seconds:>5} s", result.date, result.sources]
                details.append(result.remarks if state == result.outcome else f"{result.outcome} then, for {result.release}")
            if name not in GATE:
                details.append("not of the gate, so not recorded")
            print(f"{state:<14}{name:<20}{'  '.join(filter(None, details))}".rstrip())


def run_part(name: str, proof: Proof) -> Result:
    if name in GATE and (changes := changes_since(proof.commit)):
        raise ProofError(f"the sources have changed: commit {', '.join(changes)} and start again, or use another clone")
    # The build must not count against the part's limit.
    needs_programs = re.search(r"target/dist/|--profile dist", commands_of(name))
    if needs_programs and run_recipe(["build-dist"], LOGS / "build.log", limit_s=0) != 0:
        raise ProofError(f"the programs do not build: see {LOGS / 'build.log'}")

    began, start = datetime.now(UTC), time.monotonic()
    log = LOGS / f"{name.split()[0]}-{began:%Y%m%dT%H%M%S}.log"
    # The seed follows from the sources, so that neither a new commit nor the caller's CI_SEED gives a failed part another one.
    seed = ["env", f"CI_SEED={int(proof.sources[:7], 16)}"] if name in GATE else []
    code = run_recipe(words_of(name), log, LIMIT_S if name in PARTS else 0, *seed)
    seconds = round(time.monotonic() - start)

    output = log.read_text(errors="replace")
    outcome, remarks = judge(name, code, output), remarks_in(output)
    if changes := changes_since(proof.commit):
        remarks.append(f"{changes[0]} differs from the commit")
        if name in GATE and outcome == Outcome.PASSED:
            outcome = Outcome.INCONCLUSIVE
    return Result(outcome, proof.release, proof.sources, began.date().isoformat(), seconds, "; ".join(remarks))


def judge(name: str, code: int, output: str) -> Outcome:
    if code == 0:
        excuse = EXCUSED_SKIPS.get(name)
        skips = re.findall(r"^SKIPPED.*", output, re.MULTILINE)
        return Outcome.PASSED if all(excuse and re.search(excuse, skip) for skip in skips) else Outcome.SKIPPED
    return Outcome.INCONCLUSIVE if code == 2 else Outcome.FAILED


def remarks_in(output: str) -> list[str]:
    remarks = list(dict.fromkeys(" ".join(line.split()) for line in REMARK.findall(output)))
    if len(remarks) > MAX_REMARKS:
        remarks[MAX_REMARKS:] = [f"and {len(remarks) - MAX_REMARKS} more"]
    return remarks


def run_recipe(words: list[str], log: Path, limit_s: int, *prefix: str) -> int:
    """Shows and logs what a recipe prints. Returns after all its processes have ended. A limit of 0 is none."""
    print(f"\n== just {' '.join(words)}", flush=True)
    command = [sys.executable, str(HERE / "supervise.py"), str(limit_s), *prefix, *JUST, *words]
    # The session keeps Ctrl-C from the recipe, so that the supervisor alone ends it.
    with (
        log.open("wb", buffering=0) as file,
        subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True
        ) as supervisor,
    ):
        assert supervisor.stdout
        try:
            for line in supervisor.stdout:
                file.write(line)
                sys.stdout.buffer.write(line)
                sys.stdout.flush()
        except BaseException:
            supervisor.terminate()
            file.write(supervisor.stdout.read())
            raise
    return supervisor.returncode


def words_of(name: str) -> list[str]:
    return PARTS.get(name, name).split()


def commands_of(name: str) -> str:
    dry_run = subprocess.run([*JUST, "--dry-run", *words_of(name)], capture_output=True, text=True, check=False)
    if dry_run.returncode != 0 or not words_of(name):
        raise ProofError(f"`{name}` is not a part or a recipe: .ci/proof/parts.py lists the parts\n{dry_run.stderr}")
    return dry_run.stderr


def sources_of(commit: str) -> str:
    """A digest of the files without the results and the README's figures. It does not depend on the history."""
    entries = git("-c", "core.quotePath=true", "ls-tree", "-r", commit)
    files = [entry for entry in entries if not entry.split("\t")[1].startswith((*OUTPUTS, "README.md"))]
    # Tests type the README's commands, so the rest of it counts.
    readme = re.sub(r"(?ms)^## Figures$.*?(?=^## |\Z)", "", "\n".join(git("show", f"{commit}:README.md")))
    return hashlib.sha256("\n".join([*files, readme]).encode()).hexdigest()[:12]


def changes_since(commit: str) -> list[str]:
    paths = [f":!{output}" for output in OUTPUTS]
    return git("diff", "--name-only", commit, "--", *paths) + git("ls-files", "--others", "--exclude-standard", "--", *paths)


def git(*words: str) -> list[str]:
    try:
        return subprocess.check_output(["git", *words], encoding="utf-8").splitlines()
    except (OSError, subprocess.CalledProcessError) as error:
        raise ProofError(f"the proof needs git and a clone of the repository: {error}") from error


def main(named: list[str], *, only_table: bool) -> int:
    # A wrong name must not wait behind an hour of other parts.
    for name in named:
        commands_of(name)
    proof = Proof()
    names = named or list(GATE)
    try:
        if not only_table:
            proof.run(named or [name for name in GATE if proof.state_of(name) != Outcome.PASSED])
    except KeyboardInterrupt:
        print("\ninterrupted: `just proof` goes on with the rest of the gate")
        return 2
    finally:
        proof.print_table(names)
    states = {proof.state_of(name) for name in names}
    if Outcome.FAILED in states:
        return 1
    return 0 if states == {Outcome.PASSED} else 2


if __name__ == "__main__":
    parser = argparse.ArgumentParser("just proof", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--table", action="store_true", help="run nothing")
    parser.add_argument("names", nargs="*", metavar="PART")
    arguments = parser.parse_args()
    os.chdir(HERE.parents[1])
    # .ci/install.sh puts its tools there.
    os.environ["PATH"] = f"{Path('target/tools/bin').resolve()}:{os.environ['PATH']}"
    os.environ["PYTHONUNBUFFERED"] = "1"
    # A job in a script's background begins with SIGINT ignored.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main(arguments.names, only_table=arguments.table))
    except ProofError as error:
        sys.exit(f"error: {error}")
