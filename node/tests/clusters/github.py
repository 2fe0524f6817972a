"""Stands in for GitHub Actions: its issuer of identity tokens, and a runner that knows what the manual's workflow uses."""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

from harness import run, until

GIT = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}


def git(directory, *words, stdin=""):
    identity = ["-c", "user.name=Ann", "-c", "user.email=ann@example.com"]
    return run("git", "-C", directory, *identity, *words, stdin=stdin, env=GIT).stdout.strip()


def encode(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Issuer(ThreadingHTTPServer):
    """A job's bearer token is the JSON of its claims."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            issuer, url = self.server, urlsplit(self.path)
            if url.path == "/job":
                claims = json.loads(self.headers["authorization"].removeprefix("Bearer "))
                answer = {"value": issuer.token(aud=parse_qs(url.query)["audience"][0], **claims)}
            elif url.path == "/keys":
                answer = {"keys": [{"kty": "RSA", "kid": "1", "n": issuer.modulus, "e": "AQAB"}]}
            else:
                answer = {"issuer": issuer.url, "jwks_uri": f"{issuer.url}/keys"}
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())

        def log_message(self, *_):
            pass

    def __init__(self, key):
        super().__init__(("127.0.0.1", 0), self.Handler)
        self.key, self.url = key, f"http://127.0.0.1:{self.server_port}"
        run("openssl", "genrsa", "-out", key, 2048)
        self.modulus = encode(bytes.fromhex(run("openssl", "rsa", "-in", key, "-noout", "-modulus").stdout.partition("=")[2]))

    def token(self, **claims):
        now = int(time.time())
        claims |= {"iss": self.url, "sub": "repo:acme/configs", "iat": now, "exp": now + 600, "jti": os.urandom(8).hex()}
        unsigned = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key], input=unsigned.encode())
        return f"{unsigned}.{encode(signature)}"


@contextmanager
def issuing(key):
    with Issuer(key) as issuer:
        threading.Thread(target=issuer.serve_forever, daemon=True).start()
        try:
            yield issuer
        finally:
            issuer.shutdown()


def evaluate(expression, context, status="success"):
    def in_python(match):
        word = match[0]
        if word.endswith("()"):
            return repr(word in ("always()", f"{status}()"))
        return word if word.startswith("'") else {"&&": "and", "||": "or"}.get(word) or repr(context.get(word, ""))

    return eval(re.sub(r"'[^']*'|&&|\|\||[a-z][\w.]*(\(\))?", in_python, expression).strip())


def expand(value, context):
    return re.sub(r"\$\{\{(.*?)\}\}", lambda match: str(evaluate(match[1], context)), str(value))


def is_due(job_or_step, context, status):
    condition = job_or_step.get("if", "success()")
    return evaluate(condition if "()" in condition else f"success() && ({condition})", context, status)


@dataclass
class Run:
    context: dict
    # Of each job that ran: the exit code of its first failed step, 0, or "cancelled".
    codes: dict = field(default_factory=dict)
    artifacts: dict = field(default_factory=dict)
    summary: str = ""


class Runner:
    def __init__(self, workflow, origin, issuer, variables, home):
        self.workflow, self.origin, self.issuer, self.home = workflow, origin, issuer, home
        self.variables = {f"vars.{name}": value for name, value in variables.items()}
        self.workspace, self.docker, self.runs = home / "workspace", home / "bin/docker", 0
        for directory in "bin", "volumes", "containers":
            (home / directory).mkdir(parents=True)
        script = Path(__file__).with_name("docker.py")
        self.docker.write_text(f'#!/bin/sh\nDOCKER_STATE="{home}" exec "{sys.executable}" "{script}" "$@"\n')
        self.docker.chmod(0o755)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        run(self.docker, "rm", "--force", *os.listdir(self.home / "containers"))

    def start(self, event, ref="refs/heads/main", **options):
        self.runs += 1
        facts = {"event_name": event, "ref": ref, "sha": git(self.origin, "rev-parse", ref), "run_id": self.runs}
        return self.repeat(Run(self.variables | {f"github.{name}": value for name, value in facts.items()}), **options)

    def repeat(self, this, jobs=None, cancel_when=lambda: False):
        """Runs all jobs, or the named ones with the earlier results of the others."""
        this.codes = {}
        for name in jobs or self.workflow["jobs"]:
            job = self.workflow["jobs"][name]
            if is_due(job, this.context, this.context.get(f"needs.{job.get('needs')}.result", "success")):
                self.run_job(this, name, job, cancel_when)
        left = [*self.home.glob("volumes/*"), *self.home.glob("containers/*")]
        assert not left, f"the run has left {left}"
        return this

    def run_job(self, this, name, job, cancel_when):
        context, status, this.codes[name] = dict(this.context), "success", 0
        shutil.rmtree(self.workspace, ignore_errors=True)
        self.workspace.mkdir()
        for step in job["steps"]:
            if not is_due(step, context, status):
                continue
            if "uses" in step:
                code, outputs = 0, self.run_action(this, step, context)
            else:
                code, outputs = self.run_script(this, job, step, context, cancel_when if status == "success" else lambda: False)
            context |= {f"steps.{step.get('id')}.outputs.{key}": value for key, value in outputs.items()}
            is_tolerated = code != "cancelled" and expand(step.get("continue-on-error"), context) == "True"
            if code and status == "success" and not is_tolerated:
                status, this.codes[name] = "cancelled" if code == "cancelled" else "failure", code
        this.context[f"needs.{name}.result"] = status
        this.context |= {f"needs.{name}.outputs.{key}": expand(value, context) for key, value in job.get("outputs", {}).items()}

    def run_action(self, this, step, context):
        given = {key: expand(value, context) for key, value in step.get("with", {}).items()}
        match step["uses"].partition("@")[0]:
            case "actions/checkout":
                depth = [] if given.get("fetch-depth") == "0" else ["--depth=1"]
                git(self.workspace, "init")
                git(self.workspace, "fetch", *depth, self.origin, given.get("ref", context["github.sha"]))
                git(self.workspace, "checkout", "FETCH_HEAD")
                return {"commit": git(self.workspace, "rev-parse", "HEAD")}
            case "actions/upload-artifact":
                this.artifacts[given["name"]] = given["path"], (self.workspace / given["path"]).read_bytes()
            case "actions/download-artifact":
                path, content = this.artifacts[given["name"]]
                (self.workspace / path).write_bytes(content)
            case unknown:
                raise NotImplementedError(unknown)
        return {}

    def run_script(self, this, job, step, context, cancel_when):
        output, summary = self.home / "output", self.home / "summary"
        output.write_text("")
        summary.write_text("")
        claims = {"repository": "acme/configs", "ref": context["github.ref"], "environment": job.get("environment", "")}
        variables = GIT | {
            "PATH": f"{self.docker.parent}:{os.environ['PATH']}",
            "GITHUB_OUTPUT": str(output),
            "GITHUB_STEP_SUMMARY": str(summary),
            "ACTIONS_ID_TOKEN_REQUEST_URL": f"{self.issuer.url}/job",
            "ACTIONS_ID_TOKEN_REQUEST_TOKEN": json.dumps(claims),
        }
        for scope in self.workflow, job, step:
            variables |= {name: expand(value, context) for name, value in scope.get("env", {}).items()}
        command = ["bash", "-e", "-c", expand(step["run"], context)]
        with (self.home / "steps.log").open("a") as log:
            streams = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log}
            shell = subprocess.Popen(command, cwd=self.workspace, env=variables, start_new_session=True, **streams)
        try:
            until(lambda: shell.poll() is not None or cancel_when(), f"the end of `{step['run']}`", interval_s=0.05)
        finally:
            if (code := shell.poll()) is None:
                os.killpg(shell.pid, signal.SIGKILL)
                shell.wait()
        this.summary += summary.read_text()
        return "cancelled" if code is None else code, dict(line.split("=", 1) for line in output.read_text().splitlines())
