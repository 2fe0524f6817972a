"""Runs the jobs of release.yml in their order, as GitHub's runners would. An unknown action, key or expression is an error.

Usage: workflow.py DIRECTORY [JOB…], with the directory and the variables that release.sh prepares.
"""

import os
import re
import shutil
import subprocess
import sys
from graphlib import TopologicalSorter
from pathlib import Path

import yaml

WORK = Path(sys.argv[1])
REPOSITORY = "Acme/Meridian"
# What a step installs stays in the layers of its job.
PRIVATE_SYSTEM = """
for name in etc usr var; do
    mkdir -p "$LAYERS/$name" "$LAYERS/$name.work"
    mount -t overlay -o "lowerdir=/$name,upperdir=$LAYERS/$name,workdir=$LAYERS/$name.work" overlay "/$name"
done
exec "$@"
"""
ONLY_LOOPBACK = ["unshare", "--net", "bash", "-ec", 'ip link set lo up; exec "$@"', "bash"]


class Runner:
    def __init__(self, name, job, label):
        self.job = job
        self.has_failed = False
        self.context = {"matrix.runner": label, "github.repository": REPOSITORY, "github.token": "token-of-the-test"}
        directory = WORK / f"{name}-{label}"
        self.workspace = directory / "workspace"
        self.workspace.mkdir(parents=True)
        self.environment = os.environ | {
            "GITHUB_ACTOR": "ann",
            "GITHUB_REPOSITORY": REPOSITORY,
            "GITHUB_STEP_SUMMARY": directory / "summary.md",
            "LAYERS": directory / "layers",
        }
        self.environment |= {variable: self.expand(value) for variable, value in job.get("env", {}).items()}

    def expand(self, text):
        return re.sub(r"\$\{\{ (.*?) }}", lambda match: self.context[match[1]], text)

    def run(self):
        actions = {
            "actions/checkout": self.check_out,
            "actions/upload-artifact": self.upload,
            "actions/download-artifact": self.download,
            "mamba-org/setup-micromamba": lambda _inputs: None,
        }
        for step in self.job["steps"]:
            assert step.keys() <= {"name", "run", "uses", "with", "if"} and step.get("if") in [None, "always()"], step
            if self.has_failed and "if" not in step:
                continue
            if "run" in step:
                self.run_script(self.expand(step["run"]))
            else:
                actions[step["uses"].split("@")[0]](step.get("with"))
        if self.has_failed:
            sys.exit(1)

    def run_script(self, script):
        print(f"$ {script.strip()}", flush=True)
        network = [] if "apt-get" in script else ONLY_LOOPBACK
        command = [*network, "unshare", "--mount", "bash", "-ec", PRIVATE_SYSTEM, "bash", "bash", "-ec", script]
        code = subprocess.call(command, cwd=self.workspace, env=self.environment, stdin=subprocess.DEVNULL)
        if code != 0:
            print(f"FAILED: the step ended with {code}", flush=True)
            self.has_failed = True

    def check_out(self, _inputs):
        shutil.copytree(WORK / "checkout", self.workspace, symlinks=True, dirs_exist_ok=True)

    def upload(self, inputs):
        artifact = WORK / "artifacts" / self.expand(inputs["name"])
        artifact.mkdir(parents=True)
        patterns = inputs["path"].split()
        assert len({Path(pattern).parent for pattern in patterns}) == 1, f"GitHub would keep the directories of {patterns}"
        for pattern in patterns:
            files = list(self.workspace.glob(pattern))
            assert files, f"no file matches {pattern}"
            for file in files:
                shutil.copyfile(file, artifact / file.name)

    def download(self, inputs):
        name = "*" if inputs.get("merge-multiple") else self.expand(inputs["name"])
        for artifact in (WORK / "artifacts").glob(name):
            shutil.copytree(artifact, self.workspace, dirs_exist_ok=True)


def needs(job):
    named = job.get("needs", [])
    return [named] if isinstance(named, str) else named


def main():
    jobs = yaml.safe_load((WORK / "checkout/.github/workflows/release.yml").read_text())["jobs"]
    chosen = set(sys.argv[2:] or jobs)
    assert chosen <= jobs.keys(), f"the jobs are {list(jobs)}"
    for name in TopologicalSorter({name: needs(job) for name, job in jobs.items()}).static_order():
        job = jobs[name]
        for label in job["strategy"]["matrix"]["runner"] if "strategy" in job else [job["runs-on"]]:
            can_run = label.startswith("ubuntu") and not label.endswith("-arm")
            if can_run and name in chosen:
                print(f"== {name} on {label}", flush=True)
                Runner(name, job, label).run()
            else:
                print(f"== not run: {name} on {label}", flush=True)


if __name__ == "__main__":
    main()
