"""Types one page, after the pages that it builds on, and stops at the first difference."""

import importlib
import os
import re
import sys
import time
import traceback
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType

import compare
from page import OPERATOR, Command, PageError, Paste, Save, Step, steps_of
from site_of_page import PATIENCE_S, Site, Skipped

ROOT = Path(__file__).resolve().parents[3]
# An author waits this long for each output that the page does not show yet.
SHOWING_PATIENCE_S = 8


@dataclass
class Outcome:
    # None while a command keeps running.
    exit_code: int | None
    lines: list[str]


class Typist:
    def __init__(self, site: Site, patience_s: float, is_showing: bool = False):
        self.site = site
        self.patience_s = patience_s
        self.is_showing = is_showing
        self.differences = 0
        self.exports: list[str] = []
        self.real_values: dict[str, str] = {}
        self.seen_job_lines = 0
        self.terminals: dict[str, Path] = {}

    def take(self, step: Step) -> None:
        match step:
            case Save():
                file = self.site.home / step.name
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_text(step.content)
            case Paste():
                if not self.exports:
                    raise PageError(step.line, "no command has printed `export` lines to paste")
                self.site.run("\n".join(self.exports))
            case Command():
                try:
                    self.type(step)
                except AssertionError as error:
                    raise PageError(step.line, str(error)) from error

    def type(self, command: Command) -> None:
        shell = self.site.shells[command.machine]
        output, exit_code = self.start(command)
        deadline = time.monotonic() + self.patience_s
        pause_s = 0.2
        can_change = True
        while True:
            outcome = Outcome(exit_code, self.site.as_on_a_page(output.read_text(errors="replace")).splitlines())
            of_jobs = [line for line in self.site.as_on_a_page(self.site.jobs()).splitlines() if line.strip()]
            of_jobs = of_jobs[self.seen_job_lines :]
            shown = [*command.output, compare.ELISION] if command.keeps_running else command.output
            taken = compare.match(shown, outcome.lines, of_jobs)
            is_right = taken is not None and has_right_exit_code(command, outcome)
            if is_right or not can_change or time.monotonic() > deadline:
                break
            # The output is read once more, because a process may have printed just before its end.
            can_change = command.only_reads or command.keeps_running or self.site.has_running_jobs()
            can_change &= not self.site.has_terminal_ended()
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, 1)
            if command.only_reads:
                output, exit_code = self.start(command)
        shell.exit_code = exit_code or 0
        self.real_values |= compare.real_values(command.output, outcome.lines)
        self.exports = re.findall(r"(?m)^\s*(export \w+=.*)", output.read_text(errors="replace")) or self.exports
        if self.is_showing:
            taken = len(of_jobs) if taken is None else taken
            print(command, *outcome.lines, *of_jobs[:taken], sep="\n")
            if not is_right:
                self.differences += 1
                print(f"^^^ line {command.line} differs: {difference(command, outcome, of_jobs)}")
        elif not is_right:
            raise PageError(command.line, report(command, outcome, of_jobs))
        self.seen_job_lines += taken

    def start(self, command: Command) -> tuple[Path, int | None]:
        shell = self.site.shells[command.machine]
        text = compare.RANDOM.sub(lambda shown: self.real_values.get(shown[0], shown[0]), command.text)
        if text.startswith("meridian agent "):
            # It needs the shipped timeouts to leave a frozen node.
            text = f"env -u MERIDIAN_DEADLINE -u MERIDIAN_ATTEMPT_TIMEOUT {text}"
        if command.keeps_running:
            if command.code not in self.terminals:
                self.terminals[command.code] = self.site.open_terminal(text, command.machine)
            return self.terminals[command.code], None
        output = next(self.site.outputs)
        output.touch()
        return output, shell.enter(text, self.site.jobs_file if command.is_job else output)


def has_right_exit_code(command: Command, outcome: Outcome) -> bool:
    return outcome.exit_code is None or command.shows_exit_code or (outcome.exit_code != 0) == command.must_fail


def difference(command: Command, outcome: Outcome, of_jobs: list[str]) -> str:
    if not has_right_exit_code(command, outcome):
        errors = [line for line in outcome.lines if line.startswith("error: ")]
        return ": ".join([f"the command exits with {outcome.exit_code}", *errors[:1]])
    if missing := compare.first_missing(command.output, outcome.lines + of_jobs):
        return f"the output lacks `{missing.strip()}`"
    return "the output has further lines, or another order"


def report(command: Command, outcome: Outcome, of_jobs: list[str]) -> str:
    lines = [difference(command, outcome, of_jobs), str(command)]
    for title, part in [("expected", command.output), ("actual", outcome.lines)]:
        lines += [f"--- {title}", *part]
    return "\n".join(lines)


def hooks_of(name: str) -> list[ModuleType]:
    """The hooks in the order of typing: those that the page builds on, its own, and those that follow it."""

    def load(name: str) -> ModuleType:
        return importlib.import_module(f"pages.{name}")

    def ending_with(hook: ModuleType) -> list[ModuleType]:
        return [*(earlier for name in getattr(hook, "AFTER", []) for earlier in ending_with(load(name))), hook]

    return [*dict.fromkeys(ending_with(load(name))), *map(load, getattr(load(name), "THEN", []))]


def machines_of(steps: list[Step]) -> dict[str, str]:
    names = {step.machine for step in steps if isinstance(step, Command)} - {OPERATOR}
    return {name: f"10.{node[1]}.0.5" for name in sorted(names) if (node := re.fullmatch(r"node-(\d+)", name))}


def type_page(typist: Typist, hook: ModuleType, steps: list[Step]) -> None:
    before, after = getattr(hook, "BEFORE_COMMAND", {}), getattr(hook, "AFTER_COMMAND", {})
    commands = [step for step in steps if isinstance(step, Command)]
    assert commands, "the page has no console block"
    for text in [*before, *after]:
        assert any(text in str(command) for command in commands), f"the hook waits for `{text}`, which the page does not type"

    def call(functions: dict, step: Step) -> None:
        for text, function in functions.items():
            if isinstance(step, Command) and text in str(step):
                function(typist.site)

    if hasattr(hook, "prepare"):
        hook.prepare(typist.site)
    for step in steps:
        call(before, step)
        typist.take(step)
        call(after, step)
    if hasattr(hook, "check"):
        hook.check(typist.site)


def main(name: str, wheels: str, mode: str, binary: str, work: str) -> int:
    hooks = hooks_of(name)
    steps, machines, hosts = {}, {}, {}
    site = None
    try:
        for hook in hooks:
            steps[hook] = steps_of((ROOT / hook.PAGE).read_text())
            machines |= machines_of(steps[hook]) | getattr(hook, "MACHINES", {})
            hosts |= getattr(hook, "HOSTS", {})
        has_elections = any(getattr(hook, "HAS_ELECTIONS", False) for hook in hooks)
        site = Site(Path(binary), Path(work), machines, hosts, Path(wheels), has_elections)
        os.chdir(site.home)
        typist = Typist(site, SHOWING_PATIENCE_S if mode == "show" else PATIENCE_S, is_showing=mode == "show")
        for hook in hooks:
            if typist.is_showing:
                print(f"=== {hook.PAGE}")
            type_page(typist, hook, steps[hook])
        return 1 if typist.differences else 0
    except Skipped as reason:
        print(f"SKIPPED {hook.PAGE}: {reason}")
        return 0
    except PageError as error:
        print(f"FAILED {hook.PAGE}:{error}")
    except AssertionError:
        print(f"FAILED {hook.PAGE}: {traceback.format_exc(limit=-3)}")
    if site:
        print(f"--- logs\n{site.last_logs()}")
    return 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
