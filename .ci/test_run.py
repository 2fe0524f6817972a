"""Holds .ci/run to its law, with stand-ins for its steps: exit code 0 only if every step ran and none failed. A skip is not a pass."""

import os
import random
import re
import shutil
import subprocess
from collections import Counter
from pathlib import Path

import pytest

HERE = Path(__file__).resolve().parent
RUN = (HERE / "run").read_text()
PARTS = re.findall(r"(?m)^part_(\w+)\(", RUN)
SEED = int(os.environ.get("CI_SEED", "1"))
SCRIPTS = set(re.findall(r"[\w./]+\.sh", RUN)) - {".ci/steps.sh"}
# A call takes its fate from a file that is named after its command. A second call would pass, as a rare bug does.
STAND_IN = """
call=$(echo "$0 $*" | sed 's/target.ci[^ ]*//' | tr -c 'a-zA-Z0-9\\n' _)
echo "$call" >>calls
if mv "fates/$call" "met/$call" 2>/dev/null; then . "met/$call"; fi
"""
FAILURES = ["exit 1", "exit 2", "exit 124", "kill -9 $$", "echo SKIPPED one; exit 101"]
SKIPS = ["echo SKIPPED one", r"printf 'test a ... \0\nSKIPPED a: root\nSKIPPED b: root'", "echo SKIPPED: one >&2"]


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(HERE, ".ci")
    for path in [*SCRIPTS, "target/debug/meridian-sim", "target/tools/bin/cargo", "target/tools/bin/just"]:
        program(path, STAND_IN)
    program("target/debug/meridian", "")
    program("target/tools/bin/clippy-driver", "")
    program("target/tools/bin/rustc", 'echo "rustc $(cat .ci/rust-version) stand-in"')
    Path("fates").mkdir()
    Path("met").mkdir()


def program(path, text):
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    Path(path).write_text(f"#!/bin/sh\n{text}\n")
    Path(path).chmod(0o755)


def run(command):
    Path("calls").write_text("")
    variables = {"PATH": os.environ["PATH"], "HOME": os.getcwd()}
    done = subprocess.run(["bash", "-c", command], env=variables, capture_output=True, text=True, timeout=120, check=False)
    done.calls = Path("calls").read_text().splitlines()
    return done


def counts(done):
    return tuple(map(int, re.search(r"\n(\d+) passed, (\d+) failed, (\d+) skipped\n\Z", done.stdout).groups()))


@pytest.mark.parametrize("seed", range(SEED, SEED + 2 * len(PARTS)))
def test_run_passes_only_if_every_step_ran_and_none_failed(seed):
    dice = random.Random(seed)
    parts = list(dict.fromkeys([PARTS[seed % len(PARTS)], dice.choice(PARTS)]))
    command = f"CI_SEED={seed} .ci/run {' '.join(parts)}"
    clean = run(command)
    # One step of the default part calls no stand-in.
    steps = len(clean.calls) + ("default" in parts)
    assert (clean.returncode, counts(clean)) == (0, (steps, 0, 0))

    for call in dice.choices(sorted(clean.calls), k=dice.randint(1, 3)):
        Path("fates", call).write_text(dice.choice(dice.choice([FAILURES, SKIPS])))
    done = run(command)
    fates = [file.read_text() for file in Path("met").iterdir()]
    failures = sum(fate in FAILURES for fate in fates)
    assert done.returncode == (1 if failures else 0)
    assert Counter(done.calls) <= Counter(clean.calls)
    if "FAILED the remaining steps" in done.stdout:
        assert re.search(r"(?m)^FAILED \w+: (build|packages)", done.stdout)
    else:
        assert Counter(done.calls) == Counter(clean.calls)
        assert counts(done) == (steps - len(fates), failures, "".join(fates).count("SKIPPED"))
    assert (f"repeat the run: {command}\n" in done.stdout) == bool(failures)
    assert len(list(Path("target/ci").glob("*/summary"))) == 2


@pytest.mark.parametrize(
    ("variables", "step"),
    [("CI_MINUTES=0", ""), ("CI_MINUTES=1 SECONDS=58", "sleep 600"), ("", "kill $(cat pid); sleep 600")],
)
def test_run_without_time_or_with_a_signal_fails(variables, step):
    program("target/tools/bin/cargo", step)
    done = run(f"echo $$ >pid; exec env {variables} .ci/run simulation")
    assert (done.returncode, counts(done)[0]) == (1, 0)
    assert re.search("repeat the step: cargo build", done.stdout)


def run_steps(script, prefix=""):
    Path("steps").write_text(f"set -euo pipefail\nsource .ci/steps.sh\npart=test\nbegin_run 1 again\n{script}")
    return run(f"{prefix} bash steps")


# After `reuse PID`, each new process gets that id if it is free.
REUSE = """
reuse() {
    while [ -e /proc/$1 ]; do sleep 0.02; done
    set -T
    trap "echo $(($1 - 1)) >/proc/sys/kernel/ns_last_pid" DEBUG
}
stop_reusing() { trap - DEBUG; }
"""


def run_reusing_ids(script):
    """The script has process ids of its own, and its processes end with it."""
    namespace = "unshare --map-root-user --pid --fork --kill-child --mount-proc"
    if (probe := run(f"{namespace} sh -c 'echo 9 >/proc/sys/kernel/ns_last_pid'")).returncode != 0:
        pytest.skip(f"this machine gives no namespace with chosen process ids: {probe.stderr}")
    return run_steps(REUSE + script, namespace)


@pytest.mark.parametrize(("first", "second"), [(0, 0), (0, 3), (3, 0)])
def test_steps_with_one_process_id_keep_their_own_status(first, second):
    done = run_reusing_ids(f"""
        beside first 1 sh -c 'exit {first}'
        pid=$!
        reuse $pid
        beside second 1 sh -c 'exit {second}'
        stop_reusing
        [ $! = $pid ]
        finish first
        finish second
        end_run
    """)
    outcomes = re.findall(r"(?m)^  (passed|FAILED) +test: ", done.stdout)
    assert outcomes == ["FAILED" if code else "passed" for code in (first, second)], done.stdout
    assert done.returncode == bool(first or second)


@pytest.mark.parametrize("then", ["", "finish first", "until_prints first never"])
def test_stranger_with_the_id_of_a_step_is_neither_awaited_nor_signalled(then):
    done = run_reusing_ids(f"""
        beside first 1 true
        pid=$!
        reuse $pid
        sleep 30 &
        stop_reusing
        [ $! = $pid ]
        disown
        trap '(summary) || true; sleep 0.2; [ ! -e /proc/$pid ] || echo "the stranger lives"' EXIT
        {then}
        end_run
    """)
    assert done.stdout.endswith("1 passed, 0 failed, 0 skipped\nthe stranger lives\n"), done.stdout


def test_step_that_ends_without_a_status_fails():
    done = run_steps("beside killed 1 sleep 1; kill -KILL $!; finish killed; end_run")
    assert (done.returncode, counts(done)) == (1, (0, 1, 0))


def test_step_ends_before_a_daemon_that_it_leaves():
    done = run_reusing_ids("step leaves 1 setsid --fork sh -c 'sleep 30; touch ended'; end_run")
    assert (done.returncode, Path("ended").exists()) == (0, False)


def test_seeds_follow_from_the_commit():
    commit = "git -c user.name=test -c user.email=test@example.com commit --allow-empty --message change"
    first = run(f"git init && {commit} && .ci/run simulation").calls
    assert run(".ci/run simulation").calls == first
    assert run(f"{commit} && .ci/run simulation").calls != first


@pytest.mark.parametrize(
    ("command", "hint"), [(".ci/run clients nothing", " ".join(PARTS)), ("CI_SEED=x .ci/run", "whole number")]
)
def test_wrong_command_runs_nothing(command, hint):
    done = run(command)
    assert (done.returncode, done.calls) == (64, [])
    assert hint in done.stderr


PASS = "echo events >$report/history.jsonl; echo PASS"
INCONCLUSIVE = "echo events >$report/history.jsonl; echo INCONCLUSIVE; exit 2"
FAIL = "echo FAIL; exit 1"


@pytest.mark.parametrize(
    ("runs", "porcupine", "outcome"),
    [
        ([PASS], "", "passed"),
        ([INCONCLUSIVE, PASS], "", "passed"),
        ([INCONCLUSIVE, INCONCLUSIVE], "echo INCONCLUSIVE porcupine: gaps; exit 2", "skipped"),
        ([PASS, PASS], "echo INCONCLUSIVE porcupine: Porcupine did not decide; exit 2", "skipped"),
        (["echo SKIPPED: run: no root; exit 2"], "", "skipped"),
        ([FAIL], "", "failed"),
        ([INCONCLUSIVE, FAIL], "", "failed"),
        (["echo error: the run was killed; exit 2"], "", "failed"),
        (["echo PASS"], "", "failed"),
        ([PASS], "exit 1", "failed"),
        ([PASS], "echo INCONCLUSIVE porcupine: an unknown event; exit 2", "failed"),
        ([INCONCLUSIVE], "exit 1", "failed"),
        ([INCONCLUSIVE], "echo panic; exit 2", "failed"),
    ],
)
def test_only_an_inconclusive_scenario_runs_again(runs, porcupine, outcome):
    for number, text in enumerate(runs, 1):
        Path(f"fates/{number}").write_text(text)
    program("target/debug/meridian-chaos", 'for report; do :; done; echo "$*" >>calls; . fates/$(wc -l <calls)')
    program("chaos/porcupine/run.sh", porcupine)
    shutil.copy(HERE / "chaos.sh", ".ci")
    done = run(".ci/chaos.sh ci 7 kept")
    assert (done.returncode, "SKIPPED" in done.stdout) == (outcome == "failed", outcome == "skipped")
    assert [call.partition("--seed ")[2] for call in done.calls] == [f"7 --report kept/ci-{n + 1}" for n in range(len(runs))]


# It lists a mutant if the diff has a rule, and takes the results of a run from a fate.
CARGO_MUTANTS = """
case "$*" in
    install*) ;;
    *--list) grep '^+rule' target/mutants/writes/changes.diff || true ;;
    *) fate=$PWD/fates/run; mkdir target/mutants/writes/mutants.out; cd target/mutants/writes/mutants.out
       touch caught.txt missed.txt timeout.txt; . "$fate" ;;
esac
"""


@pytest.mark.parametrize(
    ("words", "fate", "code"),
    [
        ("writes", "echo a >caught.txt", 0),
        ("writes", "echo a >caught.txt; exit 124", 0),
        ("writes", "echo a >timeout.txt; exit 3", 0),
        ("writes", "echo a >caught.txt; echo b >missed.txt; exit 2", 1),
        ("writes", "echo a >caught.txt; echo b >missed.txt; exit 124", 1),
        ("writes", "exit 4", 1),
        ("writes", "exit 124", 2),
        ("writes HEAD", "exit 70", 0),
        ("writes unknown", "echo a >caught.txt", 1),
        ("flags", "echo a >caught.txt", 1),
        ("nothing", "", 64),
    ],
)
def test_changed_rules_pass_only_if_mutants_were_tested_and_none_was_missed(words, fate, code):
    program("node/control/src/writes/pins.rs", "rule")
    program("target/cargo-mutants/bin/cargo", CARGO_MUTANTS)
    Path("fates/run").write_text(fate)
    commit = "git init && git add node && git -c user.name=test -c user.email=test@example.com commit --message rule"
    done = run(f"{commit} && .ci/mutants.sh {words}")
    assert done.returncode == code, done.stdout + done.stderr


def test_mutants_of_writes_meet_existing_tests():
    modules = re.search(r"TESTS_OF_WRITES=\((.*)\)", (HERE / "mutants.sh").read_text())[1].split()
    assert [module for module in modules if not list(HERE.parent.glob(f"node/tests/*/{module}.rs"))] == []
