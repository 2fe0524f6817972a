"""Runs each example of the page "Any language" from the page's text, with an environment and an agent of its own."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from unittest import SkipTest

from harness import ENVIRONMENT, ROOT, TARGET, Node, build, demo_cluster, install, require, run, running, until

require("node", "npm", "jq")
PYTHON = install("pip", "languages-python", "grpcio-tools==1.86.0", "grpcio-reflection==1.86.0")
NODE = install("npm", "languages-node", "@grpc/grpc-js@1.14.7", "@grpc/proto-loader@0.8.1", "eventsource-parser@3.0.6")
VARIABLES = ENVIRONMENT | {"PATH": f"{PYTHON}/bin:{ENVIRONMENT['PATH']}", "no_proxy": "127.0.0.1"}
PAGE = ROOT / "docs/guide/any-language.md"
SAMPLE = ROOT / "node/src/commands/dev/sample.statsig.json"
# The first line of an example is a comment with its file name.
EXAMPLES = {name: text for text, name in re.findall(r"(?ms)^```\w+\n((?:#|//) (\w+\.\w+).*?)^```", PAGE.read_text())}
RUNNERS = {".py": ["python"], ".mjs": ["node"], ".sh": ["bash", "-eo", "pipefail"]}
COMPILED = {"watch.go": "go", "Watch.java": "java"}


def can_run(name):
    try:
        if name in COMPILED:
            build(Path(__file__).with_name("build.sh"), COMPILED[name])
    except SkipTest as reason:
        print(f"SKIPPED {name}: {reason}")
        return False
    return True


PROGRAMS = {name: can_run(name) for name in EXAMPLES if not name.endswith(".sh")}


class Example:
    def __init__(self, cluster, name, keep):
        self.cluster, self.name, self.keep = cluster, name, keep
        self.at = f"demo/{name.lower()}"
        key = cluster.create_environment(self.at)
        self.variables = VARIABLES | {"MERIDIAN_SDK_KEY": key}
        self.agent = Node.agent(cluster, Path(f"{name}.agent").resolve(), key)
        if name in COMPILED:
            self.command = [TARGET / "languages" / COMPILED[name] / "watch", self.agent.grpc]
            return
        text = EXAMPLES[name].replace("/production", f"/{name}")
        Path(name).write_text(text.replace(":7500", f":{self.agent.port}").replace(":7502", f":{self.agent.port + 2}"))
        self.command = [*RUNNERS[Path(name).suffix], name]

    def start(self):
        with open(f"{self.name}.out", "w") as out, open(f"{self.name}.log", "a") as log:
            self.application = self.keep(running(subprocess.Popen(self.command, env=self.variables, stdout=out, stderr=log)))

    def publish(self, max_file_mb):
        """Publishes the sample of `meridian dev` with another value of the limit that the examples check."""
        self.config = json.loads(SAMPLE.read_text())
        # Several lines and text outside of ASCII, which an event stream must not change.
        limits = {"max_file_mb": max_file_mb, "banner": "Größe: 1\u2028"}
        self.config["dynamic_configs"]["upload_limits"]["defaultValue"] = limits
        self.cluster.publish(self.at, json.dumps(self.config, indent=1, ensure_ascii=False), "statsig")

    def wait_for_config(self):
        def has_it():
            lines = Path(f"{self.name}.out").read_text(encoding="utf-8").split("\n")[:-1]
            return lines and json.loads(lines[-1]) == self.config

        until(has_it, f"{self.name} prints the last document", timeout_s=60)

    def wait_for_status(self, *parts):
        def shows():
            status = self.cluster.meridian("rollout", "status", self.at)
            Path(f"{self.name}.status.log").write_text(status)
            return all(part in status for part in parts)

        until(shows, f"the rollout of {self.at} shows {parts}", timeout_s=60, interval_s=0.5)

    def follows(self):
        """The application starts before its agent, and outlives a restart of it."""
        self.publish(1)
        self.start()
        self.keep(self.agent)
        self.wait_for_config()
        self.agent.end()
        self.agent.launch()
        self.publish(2)
        self.wait_for_config()

    def reports(self):
        self.cluster.meridian("rollout", "use", self.at, "staged")
        self.publish(3)
        self.wait_for_config()
        self.wait_for_status("1 of 1")
        # The stage is good only if the client has confirmed the version.
        self.cluster.meridian("rollout", "wait", self.at, "--wait-for", "50s")
        self.wait_for_status("good")
        good = self.config
        self.publish(0)
        self.wait_for_status("reverted", "max_file_mb is below 1")
        self.config = good
        self.wait_for_config()

    def starts_without_cluster(self):
        self.application.kill()
        self.application.wait()
        self.agent.end()
        self.agent.launch()
        self.start()
        self.wait_for_config()


def test_reflection_serves_generators_and_grpcurl(isolated, binary, keep, monkeypatch):
    monkeypatch.syspath_prepend(next(PYTHON.glob("lib/*/site-packages")))
    import grpc
    from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

    example = Example(keep(demo_cluster(binary, "solo")), "grpcurl.sh", keep)
    example.publish(1)
    keep(example.agent).wait_for(lambda: run(binary, "health", "ready", "--admin", example.agent.admin))
    with grpc.insecure_channel(example.agent.grpc, [("grpc.enable_http_proxy", 0)]) as channel:
        file = ProtoReflectionDescriptorDatabase(channel).FindFileContainingSymbol("meridian.config.v1.ConfigService")
    assert file.options.go_package and file.options.java_multiple_files
    require("grpcurl")
    said = run(*example.command, env=example.variables).stdout
    assert "rpc GetConfig" in said and json.loads(said[said.index("\n{") :]) == example.config


def test_examples_follow_report_and_outlive_the_cluster(isolated, binary, keep):
    assert len(PROGRAMS) == 8
    # The examples run in a directory like an application's.
    for directory in NODE / "node_modules", ROOT / "proto":
        Path(directory.name).symlink_to(directory)
    run(*RUNNERS[".sh"], "-c", EXAMPLES["stubs.sh"], env=VARIABLES)
    cluster = keep(demo_cluster(binary, "solo", drain={"window_ms": 3000}))
    cluster.meridian("rollout", "policy", "set", "staged", "--stages", "solo", "--bake", "10s", "--force")
    examples = [Example(cluster, name, keep) for name, is_built in PROGRAMS.items() if is_built]
    with ThreadPoolExecutor(len(examples)) as pool:
        list(pool.map(Example.follows, examples))
        list(pool.map(Example.reports, [example for example in examples if not example.name.startswith("poll")]))
        cluster.nodes[0].stop()
        list(pool.map(Example.starts_without_cluster, examples))
