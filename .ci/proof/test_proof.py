"""Tests the proof with cheap parts in a temporary repository, and checks the real list of parts."""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Callable
from contextlib import chdir
from pathlib import Path

from checkout import Checkout, commands_of
from parts import PARTS

HERE = Path(__file__).resolve().parent
RESULTS = "docs/proof/parts.json"
FILES = {
    ".gitignore": "/target\n__pycache__\n",
    "src/main.rs": "",
    "src/tests/one.rs": "",
    "scripts/first.py": "import shared\n",
    "scripts/shared.py": "",
    "justfile": """
profile := "release"
first: (step "first")
second *ARGS: (step "second")
step NAME:
    @echo {{NAME}} >>target/ran; sh target/{{NAME}}.sh target/{{profile}}/program
build-dist:
    @sh target/build.sh
""",
    "target/first.sh": "",
    "target/second.sh": "",
    "target/build.sh": "",
    "target/tools/bin/rustc": "#!/bin/sh\necho rustc 1\n",
}
CHEAP_PARTS = """
PARTS = [
    Part("first", ["src", "!*/tests", "scripts/first.py"], evidence="^ok"),
    Part("second", ["src"], "second 10"),
]
"""
# The daemon leaves the recipe's session.
START_DAEMON = "setsid sleep 60 & echo $! >target/pid.new; mv target/pid.new target/pid\n"


class Machinery(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory())) / "checkout"
        shutil.copytree(HERE, self.root / ".ci/proof")
        for path, text in FILES.items():
            self.write(path, text)
        (self.root / "target/tools/bin/rustc").chmod(0o755)
        self.environment = {"PATH": os.environ["PATH"]}
        self.git("init")
        self.commit(".ci/proof/parts.py", CHEAP_PARTS)

    def write(self, path: str, text: str) -> None:
        (self.root / path).parent.mkdir(parents=True, exist_ok=True)
        (self.root / path).write_text(text)

    def git(self, *words: str) -> None:
        # A git hook that runs this test would otherwise lead these commands to the real repository.
        environment = {"PATH": os.environ["PATH"]}
        identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
        subprocess.run(["git", *identity, *words], cwd=self.root, env=environment, capture_output=True, check=True)

    def commit(self, path: str, addition: str = "# more\n") -> None:
        with (self.root / path).open("a") as file:
            file.write(addition)
        self.git("add", ".")
        self.git("commit", "--message", path)

    def start(self, *words: str) -> subprocess.Popen[str]:
        self.write("target/ran", "")
        command = [sys.executable, str(self.root / ".ci/proof/proof.py"), *words]
        return subprocess.Popen(command, env=self.environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def expect(self, *words: str, code: int = 0, ran: str = "", shows: str = "") -> None:
        with self.start(*words) as proof:
            output = proof.communicate(timeout=60)[0]
        self.assertEqual(proof.returncode, code, output)
        self.assertEqual((self.root / "target/ran").read_text().split(), ran.split(), output)
        self.assertRegex(output.split("== the proof of")[-1], re.compile(shows or ".", re.MULTILINE))

    def wait_until(self, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + 60
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.02)

    def daemon_has_ended(self) -> bool:
        return not Path("/proc", (self.root / "target/pid").read_text().strip()).exists()

    def test_proof_goes_on_with_what_has_not_passed_and_shows_the_failure(self) -> None:
        self.expect("--table", code=2, shows="^NOT RUN +first")
        self.write("target/first.sh", "exit 1")
        self.expect(code=1, ran="first second", shows="^FAILED +first")
        self.write("target/first.sh", "")
        self.expect(ran="first", shows="^passed +first .* attempt 2, after FAILED$")
        self.expect()
        self.expect("second", ran="second")

    def test_outcome_follows_from_exit_code_and_output(self) -> None:
        for script, shows in [
            ("echo SKIPPED first: no tool", r"^SKIPPED +first.*\n +SKIPPED first: no tool$"),
            ("echo SKIPPED: run: no root; exit 2", "^SKIPPED +first"),
            ("echo SKIPPED: a fault; exit 2", "^INCONCLUSIVE +first"),
            ("echo ok; echo SKIPPED Java", r"^PARTLY +first.*\n +SKIPPED Java$"),
        ]:
            self.write("target/first.sh", script)
            self.expect("first", code=2, ran="first", shows=shows)
        self.expect(code=2, ran="second")

    def test_change_repeats_only_the_parts_that_it_can_affect(self) -> None:
        self.expect(ran="first second")
        self.commit("justfile")
        self.expect(shows="^passed +first .* another commit with the same inputs$")
        self.commit("src/tests/one.rs")
        self.expect("--table", code=2, shows="^OUTDATED +second .* passed on other inputs$")
        self.expect(ran="second")
        self.commit("scripts/shared.py")
        self.expect(ran="first")
        self.write("justfile", FILES["justfile"].replace('first: (step "first")', 'first: (step "first")\n    true'))
        self.commit("justfile")
        self.expect(ran="first")
        self.write("target/tools/bin/rustc", "#!/bin/sh\necho rustc 2\n")
        self.expect(ran="first second")
        self.environment["RUSTFLAGS"] = "-C opt-level=0"
        self.expect(ran="first second")

    def test_latest_attempt_counts_in_any_order_of_the_file(self) -> None:
        self.expect("first", ran="first")
        self.write("target/first.sh", "exit 1")
        self.expect("first", code=1, ran="first")
        attempts = json.loads((self.root / RESULTS).read_text())["first"]
        self.write(RESULTS, json.dumps({"first": attempts[::-1]}))
        self.expect("--table", code=1, shows="^FAILED +first .* attempt 2, after passed$")

    def test_results_hold_in_another_clone(self) -> None:
        self.expect(ran="first second")
        self.commit(RESULTS, "")
        clone = self.root.with_name("clone")
        self.git("clone", ".", str(clone))
        shutil.copytree(self.root / "target", clone / "target")
        self.root = clone
        self.expect()

    def test_uncommitted_input_hides_the_pass_and_runs_nothing(self) -> None:
        self.expect(ran="first second")
        for path in ["src/main.rs", "src/new.rs", "justfile"]:
            self.write(path, FILES.get(path, "") + "# more\n")
            self.expect("first", code=2, shows=f"^UNCOMMITTED +first +commit {path}$")
            self.git("clean", "--force", "src")
            self.git("restore", ".")

    def test_change_during_the_run_gives_no_pass_even_if_it_is_taken_back(self) -> None:
        self.write("target/first.sh", "echo more >src/main.rs; git restore src")
        self.expect("first", code=2, ran="first", shows=r"^INCONCLUSIVE +first.*\n +its inputs changed")

    def test_interruption_ends_the_processes_and_leaves_no_old_pass(self) -> None:
        self.expect(ran="first second")
        self.write("target/first.sh", START_DAEMON + "sleep 60")
        for number in [signal.SIGKILL, signal.SIGTERM]:
            with self.start("first") as proof:
                self.wait_until((self.root / "target/pid").exists)
                self.expect(code=1, shows="another proof runs")
                proof.send_signal(number)
                proof.communicate()
            self.wait_until(self.daemon_has_ended)
            self.expect("--table", code=2, shows="^UNFINISHED +first")
            (self.root / "target/pid").unlink()

    def test_part_fails_at_its_limit(self) -> None:
        self.commit(".ci/proof/parts.py", 'PARTS = [Part("first", [], limit_s=1)]\n')
        self.write("target/first.sh", "sleep 600")
        with self.start() as proof:
            self.assertRegex(proof.communicate(timeout=60)[0], r"\nFAILED +first.*\n +TIMEOUT after 1 s")

    def test_processes_end_with_a_part_that_passes(self) -> None:
        self.write("target/first.sh", START_DAEMON)
        self.expect("first", ran="first")
        self.assertTrue(self.daemon_has_ended())

    def test_failed_build_runs_no_part(self) -> None:
        self.write("target/build.sh", "exit 101")
        self.expect(code=1, shows="do not build")

    def test_recipe_with_arguments_is_not_recorded(self) -> None:
        self.expect("second 1", ran="second", shows="^passed +second 1 .* not recorded$")
        self.assertFalse((self.root / RESULTS).exists())

    def test_unknown_name_runs_nothing(self) -> None:
        self.expect("first", "third", code=1, shows="`third` is not a part")
        self.expect("--table", "second 1", code=1, shows="`second 1` is not a part")

    def test_damaged_results_are_refused_and_kept(self) -> None:
        for text in ["", '{"first": [', "[]", '{"first": 1}', '{"first": [{"outcome": "passed"}]}', '{"first": [], "first": []}']:
            self.write(RESULTS, text)
            self.expect(code=1, shows=f"^error: {RESULTS} is damaged")
            self.assertEqual((self.root / RESULTS).read_text(), text)


class RealParts(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(chdir(HERE.parents[1]))

    def test_each_input_exists(self) -> None:
        checkout = Checkout()
        patterns = {pattern.removeprefix("!") for part in PARTS for pattern in part.inputs}
        self.assertEqual([pattern for pattern in patterns if not checkout.matching(pattern)], [])

    def test_each_recipe_shows_all_its_commands_and_takes_no_other_build(self) -> None:
        for part in PARTS:
            self.assertNotRegex(commands_of(part.words), r"\bjust \w|target/release/meridian(?!-sim)", part.name)


if __name__ == "__main__":
    unittest.main()
