#!/usr/bin/env python3
"""Runs each part of the proof that has not passed on the present inputs, or the named parts again. Ends with a table.

A recipe that is not a part, such as "fuzz 60", runs too, but is not recorded.
Exit codes: 0 all passed; 1 a part failed, or the proof cannot run; 2 none failed, but one is not wholly proved.
"""

import argparse
import fcntl
import os
import re
import signal
import subprocess
import sys
import time
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from pathlib import Path

import attempts
from attempts import Attempt, Outcome
from checkout import JUST, Checkout, ProofError, commands_of
from parts import PARTS, Part

HERE = Path(__file__).resolve().parent
LOGS = Path("target/proof")
# Besides its skips, a benchmark that only measures passes with rows that miss their targets.
REMARK = r"^(?:SKIPPED|TIMEOUT).*|^.*(?:MISSED$|INCONCLUSIVE \w.*)"
MAX_REMARKS = 20


@dataclass(frozen=True)
class Row:
    name: str
    state: str
    """An outcome on the present inputs, or why there is none."""
    attempt: Attempt | None
    notes: list[str]

    def __str__(self) -> str:
        line = f"{self.state:<13}{self.name:<20}"
        if self.attempt:
            line += f"{self.attempt.seconds:>5} s  {self.attempt.began[:10]}  {self.attempt.commit}"
        remarks = self.attempt.remarks if self.attempt and self.state == self.attempt.outcome else []
        return "\n".join([f"{line}  {'; '.join(self.notes)}".rstrip(), *(f"{'':<15}{remark}" for remark in remarks)])


def row_of(part: Part, checkout: Checkout) -> Row:
    inputs = checkout.inputs_of(part)
    history = attempts.load().get(part.name, [])
    present = [attempt for attempt in history if attempt.fingerprint == inputs.fingerprint]
    if inputs.uncommitted:
        more = f" and {len(inputs.uncommitted) - 1} more" if len(inputs.uncommitted) > 1 else ""
        return Row(part.name, "UNCOMMITTED", None, [f"commit {inputs.uncommitted[0]}{more}"])
    if not history:
        return Row(part.name, "NOT RUN", None, [])
    if not present:
        return Row(part.name, "OUTDATED", history[-1], [f"{history[-1].outcome} on other inputs"])
    *earlier, last = present
    notes = []
    if last.commit != checkout.commit:
        notes.append("another commit with the same inputs")
    if earlier:
        notes.append(f"attempt {len(present)}, after {', '.join(attempt.outcome for attempt in earlier)}")
    return Row(part.name, last.outcome, last, notes)


def judge(part: Part, code: int, log: str) -> Outcome:
    def has(pattern: str) -> bool:
        return re.search(pattern, log, re.MULTILINE) is not None

    if code == 2:
        # meridian-chaos exits with 2 on a machine where it cannot run at all.
        return Outcome.SKIPPED if has(r"^SKIPPED: run:") else Outcome.INCONCLUSIVE
    if code != 0:
        return Outcome.FAILED
    if not has(r"^SKIPPED"):
        return Outcome.PASSED
    return Outcome.PARTLY if part.evidence and has(part.evidence) else Outcome.SKIPPED


def run(words: list[str], log: Path, limit_s: int) -> int:
    """Shows and logs what a recipe prints. Returns after all its processes have ended. A limit of 0 is none."""
    print(f"\n== just {' '.join(words)}", flush=True)
    command = [sys.executable, str(HERE / "supervise.py"), str(limit_s), *JUST, *words]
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


def prepare(part: Part, checkout: Checkout) -> Attempt:
    """Builds the programs first, because that takes up to 20 minutes, which must not count against the part's limit."""
    fingerprint = checkout.inputs_of(part).fingerprint
    needs_programs = re.search(r"target/dist/|--profile dist", commands_of(part.words))
    if needs_programs and run(["build-dist"], LOGS / "build.log", limit_s=0) != 0:
        raise ProofError(f"the programs do not build: see {LOGS / 'build.log'}")
    began = datetime.now(UTC).isoformat(timespec="milliseconds")
    return Attempt(Outcome.UNFINISHED, checkout.commit, fingerprint, began, seconds=0, remarks=[])


def complete(part: Part, attempt: Attempt) -> Attempt:
    log = LOGS / f"{part.name.split()[0]}-{attempt.began.removesuffix('+00:00').replace(':', '')}.log"
    start = time.monotonic()
    code = run(part.words, log, part.limit_s)
    text = log.read_text(errors="replace")
    remarks = list(dict.fromkeys(" ".join(line.split()) for line in re.findall(REMARK, text, re.MULTILINE)))
    if len(remarks) > MAX_REMARKS:
        remarks[MAX_REMARKS:] = [f"and {len(remarks) - MAX_REMARKS} more"]
    return replace(attempt, outcome=judge(part, code, text), seconds=round(time.monotonic() - start), remarks=remarks)


def prove(part: Part, *, again: bool) -> None:
    checkout = Checkout()
    inputs = checkout.inputs_of(part)
    if inputs.uncommitted:
        print(f"\n== {part.name} does not run, because these are not committed: {' '.join(inputs.uncommitted)}", flush=True)
        return
    if row_of(part, checkout).state in (Outcome.PASSED, Outcome.PARTLY) and not again:
        return
    written_at_ns = checkout.written_at_ns(part)
    attempt = prepare(part, checkout)
    attempts.record(part.name, attempt)
    attempt = complete(part, attempt)
    if Checkout().written_at_ns(part) != written_at_ns:
        outcome = Outcome.FAILED if attempt.outcome == Outcome.FAILED else Outcome.INCONCLUSIVE
        attempt = replace(attempt, outcome=outcome, remarks=["its inputs changed while it ran", *attempt.remarks])
    attempts.record(part.name, attempt)


def try_recipe(recipe: str) -> Row:
    part = Part(recipe, inputs=[], limit_s=0)
    attempt = complete(part, prepare(part, Checkout()))
    return Row(recipe, attempt.outcome, attempt, ["not a part, so not recorded"])


def run_all(parts: list[Part], recipes: list[str], *, again: bool) -> list[Row]:
    """Returns the rows of the recipes."""
    LOGS.mkdir(parents=True, exist_ok=True)
    with (LOGS / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise ProofError("another proof runs in this checkout: wait for it, or look with `just proof --table`") from None
        for part in parts:
            prove(part, again=again)
        return [try_recipe(recipe) for recipe in recipes]


def main(names: list[str], *, only_table: bool) -> int:
    known = {part.name: part for part in PARTS}
    parts = [known[name] for name in names if name in known] if names else PARTS
    recipes = [name for name in names if name not in known]
    if recipes and only_table:
        raise ProofError(f"`{recipes[0]}` is not a part, so it has no result: `just proof --table` lists the parts")
    # A wrong name must not wait behind an hour of other parts.
    for recipe in recipes:
        commands_of(recipe.split() or [recipe])
    tried = [] if only_table else run_all(parts, recipes, again=bool(names))
    checkout = Checkout()
    rows = [*(row_of(part, checkout) for part in parts), *tried]
    heading = f"== the proof of {checkout.commit}; all attempts are in {attempts.FILE}, and their logs in {LOGS}"
    sys.stdout.write("".join(f"{line}\n" for line in ["", heading, *rows]))
    states = {row.state for row in rows}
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
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        sys.exit(main(arguments.names, only_table=arguments.table))
    except ProofError as error:
        sys.exit(f"error: {error}")
    except KeyboardInterrupt:
        print("\ninterrupted: `just proof` goes on from here", file=sys.stderr)
        sys.exit(2)
