"""The manual's examples for Go and Java, with the stubs that these languages' generators make of config.proto."""

import json
import random
from contextlib import ExitStack
from functools import partial

from clients import SDKS, pinned
from driver import HERE, Client, Row, wait_for
from harness import TARGET, demo_cluster, started

LANGUAGES = HERE.parent / "languages"
ENVIRONMENT = "demo/stubs"
FLAGS = {"checkout": {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}}


def document(seed, count):
    """A flag set that the examples accept, with `count` random values."""
    dice = random.Random(seed)
    kinds = [dice.random, lambda: dice.getrandbits(53), lambda: "".join(dice.choices('a"\\\n\0<ß\u2028字😀', k=5))]
    configs = {"upload_limits": {"defaultValue": {"max_file_mb": 1}}}
    return {"dynamic_configs": configs, "flags": FLAGS, "values": [dice.choice(kinds)() for _ in range(count)]}


def see(log, expected, step):
    def is_printed():
        lines = [line for line in log.read_bytes().split(b"\n")[:-1] if line.startswith(b"{")]
        return bool(lines) and json.loads(lines[-1]) == expected

    wait_for(is_printed, True, f"the document of the {step}")


def checks(language, binary, seeds, count):
    with demo_cluster(binary, "solo") as cluster, ExitStack() as stack:
        key = cluster.create_environment(ENVIRONMENT)
        first = document(0, 0)
        cluster.publish(ENVIRONMENT, first, "flagd")
        agent, _ = cluster.start_agent(key)

        def start(address):
            command = [TARGET / "languages" / language / "watch", address]
            return stack.enter_context(started(command, MERIDIAN_SDK_KEY=key)).log

        def all_see(expected, step):
            for log in logs:
                see(log, expected, step)

        logs = [start(cluster.grpc), start(agent)]
        all_see(first, "start")
        for seed in seeds:
            changed = document(seed, count)
            cluster.publish(ENVIRONMENT, changed, "flagd")
            all_see(changed, f"seed {seed}")
        cluster.meridian("flag", "stop", ENVIRONMENT, "checkout")
        stopped = json.loads(cluster.meridian("get", ENVIRONMENT))
        all_see(stopped, "stop")

        cluster.kill_nodes()
        logs.append(start(agent))
        all_see(stopped, "outage")
        cluster.restart()
        cluster.meridian("flag", "resume", ENVIRONMENT, "checkout")
        all_see(changed, "change after the outage")

        cluster.meridian("rollout", "policy", "set", "staged", "--stages", "solo", "--bake", "10s", "--force")
        cluster.meridian("rollout", "use", ENVIRONMENT, "staged")
        cluster.publish(ENVIRONMENT, first | {"values": ["staged"]}, "flagd")
        wait_for(lambda: "good" in cluster.meridian("rollout", "status", ENVIRONMENT), True, "a good stage", pause_s=2)
    return Row(compared=len(seeds) * count, passed={"start", "change", "stop", "outage", "counted"})


def client(language, version, *earlier_installs):
    return Client(
        name=f"stubs-{language}",
        title=f"{language.title()}: generated stubs with `grpc-{language}`",
        version=version,
        installs=(*earlier_installs, (str(LANGUAGES / "build.sh"), language)),
        own_checks=partial(checks, language),
        note="Stubs evaluate no flags, so the test compares random values of the documents that they receive.",
    )


CLIENTS = [
    # After Go's SDKs, because two builds at once would each compile gRPC.
    client("go", pinned(LANGUAGES / "go.mod", r"/grpc v(\S+)"), *SDKS["flagd-go"].installs),
    client("java", pinned(LANGUAGES / "pom.xml", r"<grpc.version>(.*)<")),
]
