"""Runs the steps of the manual's GitHub workflow and GitLab job against `meridian dev`, with the manual's rules for signing in."""

import json
import os
import shlex
import signal
import sys
from pathlib import Path

import pytest
from github import GIT, Runner, git, issuing
from harness import NO_ELECTIONS, ROOT, Client, example, install, require, run, started
from harness.timers import as_variables

require("git", "jq", "openssl")
sys.path += map(str, install("pip", "yaml", "PyYAML==6.*").glob("lib/*/site-packages"))
yaml = pytest.importorskip("yaml")

SIGN_IN = "operations/sign-in.md"
PASSED = {"plan": 0, "apply": 0}


class Team:
    """A repository with the environments `live` and `staging` of `shop`, and the cluster that serves them."""

    def __init__(self, admin, origin, issuer):
        self.admin, self.origin, self.issuer = admin, origin, issuer
        self.files = origin / "configs/shop"
        self.files.mkdir(parents=True)
        git(origin, "init", "--initial-branch=main")
        self.commit(live=10, staging=10)
        admin.meridian("apply", origin / "configs")

    def commit(self, subject="Change the price", **prices):
        for environment, price in prices.items():
            (self.files / f"{environment}.json").write_text(f'{{"price": {price}}}')
        git(self.origin, "add", ".")
        git(self.origin, "commit", "--allow-empty", "--allow-empty-message", "--file=-", stdin=subject)
        return git(self.origin, "rev-parse", "HEAD")

    def price(self, environment):
        return json.loads(self.admin.meridian("get", f"shop/{environment}", "--linearizable"))["price"]

    def message(self):
        return self.admin.run("history", "shop/live")["releases"][0]["message"]

    def is_rolling_out(self):
        return "shop/live" in self.admin.meridian("rollout", "status")

    def is_signed_in(self):
        return "acme/configs" in self.admin.meridian("operator", "list")

    def roll_back_staging(self):
        """Afterwards, `apply` refuses the file of staging."""
        self.commit(staging=0)
        self.admin.meridian("apply", self.origin / "configs")
        self.admin.meridian("rollback", "shop/staging")


@pytest.fixture
def team(isolated, binary, keep, tmp_path):
    options = ["--regions", "us-east,eu-west", "--tls", "server", "--base-port", 0, "--until-stdin-closes", "--output", "json"]
    dev = keep(started([binary, "dev", *options], ending=signal.SIGTERM, TMPDIR=tmp_path, **as_variables(NO_ELECTIONS)))
    dev.wait_for(lambda: dev.log.read_text().endswith("}\n"))
    facts = json.loads(dev.log.read_text().splitlines()[-1])
    admin = Client(binary, f"https://{facts['grpc']['us-east']}", facts["operator_token"])
    admin.environment["MERIDIAN_CA"] = facts["ca_file"]
    team = Team(admin, tmp_path / "origin", keep(issuing(tmp_path / "issuer.pem")))
    rules = example(SIGN_IN, "console", {r"https://token\S+": team.issuer.url, r"\\\n": ""}, "Pipelines")
    for line in rules.splitlines():
        admin.meridian(*shlex.split(line.removeprefix("$ meridian")))
    yield team
    assert not team.is_signed_in(), "a job has left a valid token"


@pytest.fixture
def runner(team, binary, keep, tmp_path):
    workflow = yaml.safe_load((ROOT / "docs/guide/github-workflow.yaml").read_text())
    authority = Path(team.admin.environment["MERIDIAN_CA"]).read_text()
    variables = {"MERIDIAN_ENDPOINTS": team.admin.grpc, "MERIDIAN_IMAGE": binary, "MERIDIAN_CA_PEM": authority}
    return keep(Runner(workflow, team.origin, team.issuer, variables, tmp_path / "runner"))


def test_any_subject_is_published(team, runner):
    quoted = """Say "it's" $(false) `false` \\ ${{ github.sha }} *"""
    messages = {
        "-10 % for the sale\n\nThe body.": "-10 % for the sale",
        quoted: quoted,
        "🎉" * 40_000: "🎉" * 250,
        "Größe\x1b[1m\rb\x7fc\x85d": "Größe [1m b c d",
        "": "",
    }
    for price, (subject, message) in enumerate(messages.items(), 11):
        team.commit(subject, live=price)
        assert runner.start("push").codes == PASSED
        assert (team.price("live"), team.message()) == (price, message)


def test_repeated_run_never_publishes_its_old_commit(team, runner):
    team.commit(live=0)
    old = runner.start("push", jobs=["plan"])
    # The cluster stays as the old plan expects it.
    team.commit("Revert", live=10)
    assert runner.repeat(old, jobs=["apply"]).codes == {"apply": 1}
    assert team.price("live") == 10

    team.commit("Correct the price", live=8)
    assert runner.repeat(old, jobs=["plan"]).codes == {"plan": 0}
    # A commit outside the configs starts no run, so it must not stop this one.
    (team.origin / "README.md").touch()
    team.commit("Add a README")
    assert runner.repeat(old, jobs=["apply"]).codes == {"apply": 0}
    assert (team.price("live"), team.message()) == (8, "Correct the price")


def test_pull_request_fails_if_a_file_would_be_refused(team, runner):
    def check(**prices):
        git(team.origin, "update-ref", "refs/pull/1/merge", team.commit(**prices))
        return runner.start("pull_request", "refs/pull/1/merge")

    assert check().codes == {"plan": 0}
    changed = check(live=11)
    assert changed.codes == {"plan": 0} and '+  "price": 11' in changed.summary
    invalid = check(live="oops")
    assert invalid.codes == {"plan": 5} and "live.json" in invalid.summary
    team.commit(live=10)
    team.roll_back_staging()
    assert check(live=12).codes == {"plan": 5}
    assert team.price("live") == 10


@pytest.mark.parametrize("staging", ["refused", "invalid"])
def test_revert_aborts_its_rollout_despite_another_environment(team, runner, staging):
    team.commit(test=10)
    team.admin.meridian("apply", team.origin / "configs")
    team.admin.meridian("rollout", "policy", "set", "slow", "--stages", "eu-west", "--bake", "1h")
    team.admin.meridian("rollout", "use", "shop/live", "slow")
    team.commit(live=0)
    assert runner.start("push", cancel_when=team.is_rolling_out).codes == {"plan": 0, "apply": "cancelled"}
    assert team.is_rolling_out() and not team.is_signed_in()

    if staging == "refused":
        team.roll_back_staging()
    else:
        team.commit(staging="oops")
    team.commit("Revert", live=10, test=11)
    assert runner.start("push").codes == {"plan": 0 if staging == "refused" else 5, "apply": 5}
    assert not team.is_rolling_out()
    assert [team.price(name) for name in ("live", "staging", "test")] == [10, 10, 11 if staging == "refused" else 10]


def test_usage_error_is_no_plan(team, runner):
    step = next(step for step in runner.workflow["jobs"]["plan"]["steps"] if step.get("id") == "save")
    step["run"] = step["run"].replace("--output", "--outptu")
    team.commit(live=11)
    assert runner.start("push").codes == {"plan": 1}


def test_failed_sign_in_leaves_no_volume(team, runner):
    runner.workflow["env"]["AUDIENCE"] = "another-cluster"
    assert runner.start("push").codes == {"plan": 6}


def test_nightly_run_finds_drift(team, runner):
    assert runner.start("schedule").codes == {"drift": 0}
    team.admin.publish("shop/live", {"price": 11})
    assert runner.start("schedule").codes == {"drift": 2}


def test_retried_job_of_gitlab_publishes_the_tip(team, binary, tmp_path):
    job = yaml.safe_load(example(SIGN_IN, "yaml", {r"https://10\S+": team.admin.grpc}, "Pipelines"))["apply"]
    project = tmp_path / "project"
    team.commit(live=0)
    git(tmp_path, "clone", team.origin, project)
    team.commit(live=8)
    (tmp_path / "meridian").symlink_to(binary)
    claims = {"repository": "acme/configs", "ref": "refs/heads/main", "environment": "production"}
    variables = GIT | {name: value.replace("$CI_PROJECT_DIR", str(project)) for name, value in job["variables"].items()}
    variables |= {name: team.issuer.token(**token, **claims) for name, token in job["id_tokens"].items()}
    variables |= {"PATH": f"{tmp_path}:{os.environ['PATH']}", "CLUSTER_CA": team.admin.environment["MERIDIAN_CA"]}

    run("env", "-C", project, "bash", "-ec", "\n".join(job["script"]), env=variables)
    assert team.price("live") == 8 and team.is_signed_in()
    run("env", "-C", project, "bash", "-ec", "\n".join(job["after_script"]), env=variables)
    assert not git(project, "status", "--porcelain")
