"""Tests the proof with cheap parts in a temporary repository, and checks the real lists of parts."""

import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest
from parts import GATE, WEEKLY
from proof import HERE, PARTS, commands_of
from results import PAGE

ROOT = HERE.parents[1]
FILES = {
    ".gitignore": "/target\n__pycache__\n",
    ".ci/proof/parts.py": """
GATE = {"one": "step one", "two": "step two", "three": "step three"}
WEEKLY = {"soak": "step soak"}
EXCUSED_SKIPS = {"three": "as root"}
OUTPUTS = ("docs/proof/",)
LIMIT_S = 600
""",
    "Cargo.toml": 'workspace.package.version = "0.3.0"',
    "README.md": "## Tour\nold\n## Figures\n1 s\n## Licence\nMIT\n",
    "justfile": """
profile := "release"
step NAME:
    @echo {{NAME}} >>target/ran; touch target/{{NAME}}.sh; sh target/{{NAME}}.sh target/{{profile}}/program
build-dist:
    @sh target/build.sh
""",
    "target/build.sh": "",
}
# The daemon leaves the recipe's process group.
START_DAEMON = "setsid sleep 600 & echo $! >target/pid.new; mv target/pid.new target/pid\n"
# The variables of a git hook would lead git to the real repository.
ENVIRONMENT = {"PATH": os.environ["PATH"]}


@pytest.fixture(autouse=True)
def checkout(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copytree(HERE, ".ci/proof")
    Path("target").mkdir()
    for path, text in FILES.items():
        Path(path).write_text(text)
    git("init")
    commit("main.rs", "")


def git(*words):
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    return subprocess.check_output(["git", *identity, *words], env=ENVIRONMENT, text=True)


def commit(path, text):
    Path(path).write_text(text)
    git("add", ".")
    git("commit", "--message", path)


def script(name, text):
    Path(f"target/{name}.sh").write_text(text)


def start(*words):
    Path("target/ran").write_text("")
    command = [sys.executable, ".ci/proof/proof.py", *words]
    return subprocess.Popen(command, env=ENVIRONMENT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)


def expect(*words, code=0, ran="", shows=""):
    proof = start(*words)
    output, _ = proof.communicate(timeout=60)
    assert (proof.returncode, Path("target/ran").read_text().split()) == (code, ran.split()), output
    assert re.search(shows, output, re.MULTILINE), output


def until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def daemon_has_ended():
    return not Path("/proc", Path("target/pid").read_text().strip()).exists()


@pytest.mark.parametrize(
    ("text", "code", "shows"),
    [
        ("exit 1", 1, "^FAILED +three"),
        ("exit 2", 2, "^INCONCLUSIVE +three"),
        ("echo ok; echo 'SKIPPED Java | Go'", 2, "^SKIPPED +three .* SKIPPED Java"),
        ("echo SKIPPED as root; echo SKIPPED a verdict", 2, "^SKIPPED +three"),
        ("echo more >main.rs", 2, "^INCONCLUSIVE +three .* main.rs differs"),
    ],
)
def test_part_without_a_pass_runs_again(text, code, shows):
    script("three", text)
    expect(code=code, ran="one two three", shows=shows)
    expect("--table", code=code, shows=shows)
    script("three", "")
    git("restore", "main.rs")
    expect(ran="three")


def test_skip_is_excused_only_in_its_part():
    script("two", "echo SKIPPED as root")
    script("three", "echo SKIPPED as root")
    expect(code=2, ran="one two three", shows="^SKIPPED +two.*\npassed +three .* SKIPPED as root")


def test_results_and_seed_outlast_new_figures_and_a_squashed_history(monkeypatch):
    script("three", "echo $CI_SEED >>target/seeds; exit 1")
    expect(code=1, ran="one two three")
    git("checkout", "--orphan", "squashed")
    commit("README.md", FILES["README.md"].replace("1 s", "2 s"))
    monkeypatch.setitem(ENVIRONMENT, "CI_SEED", "7")
    expect(code=1, ran="three")
    commit("main.rs", "fix")
    expect(code=1, ran="one two three")
    first, repeated, after_fix = Path("target/seeds").read_text().split()
    assert first == repeated != after_fix


@pytest.mark.parametrize(("path", "old"), [("main.rs", ""), ("docs/proof.md", ""), ("README.md", "old"), ("README.md", "MIT")])
def test_results_of_other_sources_are_outdated_and_leave_the_page(path, old):
    expect(ran="one two three")
    commit(path, FILES.get(path, "").replace(old, "new"))
    expect("--table", code=2, shows="^OUTDATED +one .* passed then")
    expect("two", ran="two")
    assert len(re.findall("[0-9a-f]{12}", PAGE.read_text())) == 1
    expect(ran="one three")


def test_commit_during_the_proof_ends_it():
    script("one", "echo more >main.rs; git -c user.name=test -c user.email=test@example.com commit --all --message more")
    expect(code=1, ran="one", shows="^INCONCLUSIVE +one")


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGKILL])
def test_interrupted_proof_ends_its_processes_reports_the_rest_and_goes_on(number):
    script("two", START_DAEMON + "wait")
    proof = start("one", "two", "three")
    try:
        until(Path("target/pid").exists)
        expect(code=1, shows="another proof runs")
    finally:
        proof.send_signal(number)
    output, _ = proof.communicate(timeout=60)
    table = "passed +one.*\nNOT RUN +two.*\nNOT RUN +three"
    if number != signal.SIGKILL:
        assert proof.returncode == 2
        assert re.search(table, output)
    until(daemon_has_ended)
    expect("--table", code=2, shows=table)
    script("two", "")
    expect(ran="two three")


def test_processes_end_with_a_part_that_passes():
    script("one", START_DAEMON)
    expect("one", ran="one")
    assert daemon_has_ended()


def test_part_fails_at_its_limit():
    commit(".ci/proof/parts.py", FILES[".ci/proof/parts.py"] + "LIMIT_S = 1")
    script("one", "sleep 600")
    output, _ = start("one").communicate(timeout=60)
    assert re.search("FAILED +one .* TIMEOUT after 1 s", output)


@pytest.mark.parametrize(
    ("path", "shows"), [("main.rs", "commit main.rs"), ("new.rs", "commit new.rs"), ("target/build.sh", "do not build")]
)
def test_uncommitted_file_or_failed_build_runs_no_part(path, shows):
    Path(path).write_text("exit 101")
    expect(code=1, shows=shows)


def test_other_recipes_run_past_a_failure_and_are_not_recorded():
    script("soak", "exit 1")
    expect("soak", "step four", code=1, ran="soak four", shows="^passed +step four .* not recorded$")
    assert not PAGE.exists()


def test_unknown_name_runs_nothing():
    expect("one", "four", code=1, shows="`four` is not a part")


@pytest.mark.parametrize(("old", "new"), [("^", "<<<<<<<\n"), ("passed", "fine"), ("[0-9a-f]{12}", ""), ("two", "one")])
def test_damaged_page_is_refused_and_kept(old, new):
    expect(ran="one two three")
    damaged = re.sub(old, new, PAGE.read_text())
    PAGE.write_text(damaged)
    expect(code=1, shows=f"^error: {PAGE} ")
    assert PAGE.read_text() == damaged


def test_real_parts_are_recipes_that_take_the_released_build(monkeypatch):
    monkeypatch.chdir(ROOT)
    for name in PARTS:
        assert not re.search(r"\bjust \w|target/(release|debug)/meridian(?!-sim)", commands_of(name)), name


def test_workflow_and_guide_have_each_part_of_ci():
    def find(pattern, path):
        return re.findall(pattern, (ROOT / path).read_text(), re.MULTILINE)

    parts = find(r"^part_(\w+)\(", ".ci/run")
    assert find(r"^PARTS=\((.*)\)", ".ci/run") == [" ".join(parts)]
    assert find(r"part: \[(.*)\]", ".github/workflows/ci.yml") == [", ".join(parts)]
    assert find(r"^\| `(\w+)` \|", "CONTRIBUTING.md") == parts
    assert {words for words in GATE.values() if words.startswith("ci ")} <= {f"ci {part}" for part in parts}


def test_guide_has_each_part_of_the_gate_and_they_take_under_two_hours():
    guide = (ROOT / "docs/releasing.md").read_text()
    minutes = dict(re.findall(r"(?m)^\| `([\w-]+)` \|.*\| (\d+) \|$", guide))
    assert list(minutes) == list(GATE)
    build = re.search(r"`dist` programs adds \d+ to (\d+) minutes", guide)[1]
    assert sum(map(int, [build, *minutes.values()])) < 120


def test_workflow_runs_each_weekly_part():
    workflow = (ROOT / ".github/workflows/weekly.yml").read_text()
    assert sorted(" ".join(re.findall("parts: (.*)", workflow)).split()) == sorted(WEEKLY)


def test_measured_pages_name_their_commit():
    def build_in(page):
        return re.search(r"meridian [\d.]+, commit [0-9a-f]{7,}", (ROOT / "docs" / page).read_text())

    assert build_in("reference/tested-clients.md")
    assert build_in("proof/README.md")[0] == build_in("proof/summary.md")[0], "bring the page's figures and commit up to date"
