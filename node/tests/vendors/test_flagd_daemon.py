"""Holds flagd to the pages "The flagd daemon" and "From flagd". Without the daemon, its library takes the part of the client."""

import json
import random
import re
from functools import partial
from pathlib import Path

import pytest
from driver import wait_for
from harness import ROOT, build, check, demo_cluster
from mirror import Mirror
from programs.flagd import CORE, DAEMON, start, values
from programs.server import INSTALL
from projects import TRIALS, random_projects
from testbed import demo_node

build(INSTALL, "flagd-core")
PAGE = (ROOT / "docs/guide/flagd.md").read_text()
STAFF = {"targetingKey": "ann", "staff": True}
ALL = ["banner", "fraud", "payout"]


def sources_of_page(key, grpc, http, environment):
    text = PAGE.replace("secret-…", key).replace("127.0.0.1:7400", grpc).replace("http://127.0.0.1:7402", http)
    text = text.replace("shop/environments/production", environment.replace("/", "/environments/"))
    return [json.loads(source) for source in re.findall(r"(?s)FLAGD_SOURCES='\[(.*?)\]'", text)]


def flag_sets():
    flag = {
        "state": "ENABLED",
        "variants": {"on": True, "off": False},
        "defaultVariant": "off",
        "targeting": {"if": [{"$ref": "staff"}, "on", None]},
    }
    flags = {
        "banner": flag | {"metadata": {"flagSetId": "web"}},
        "fraud": flag,
        "payout": flag | {"metadata": {"flagSetId": "back/office"}},
    }
    return {"flags": flags, "$evaluators": {"staff": {"==": [{"var": "staff"}, True]}}}


def test_flagd_follows_each_source_of_the_manual(isolated, binary, keep):
    program = DAEMON or CORE
    cluster = keep(demo_cluster(binary, "solo", tls="server"))
    key = cluster.create_environment("demo/sets")
    cluster.publish("demo/sets", flag_sets(), "flagd")
    bound = cluster.meridian("key", "create", "demo/sets", "--target", "web").strip()
    node = cluster.grpc
    ca = cluster.environment["MERIDIAN_CA"]
    agent_grpc, agent_http = cluster.start_agent(key, node)
    grpc, http = sources_of_page(key, agent_grpc, f"http://{agent_http}", "demo/sets")
    _, https = sources_of_page(bound, node, f"https://{cluster.http}", "demo/sets")
    tls = {"provider": "grpc", "uri": node, "tls": True, "certPath": ca}
    cases = [
        (grpc, ALL),
        (http, ALL),
        (grpc | tls, ALL),
        (https, ["banner"]),
        (tls | {"selector": key}, ALL),
        (tls | {"selector": bound}, ["banner"]),
        (grpc | {"selector": "flagSetId=back/office"}, ["payout"]),
        (grpc | {"selector": "flagSetId="}, ["fraud"]),
    ]
    daemons = [keep(start(program, source, trusted=ca if source is https else "")) for source, _ in cases]

    def all_give(value):
        for flagd, (source, names) in zip(daemons, cases, strict=True):
            wait_for(partial(values, flagd.ofrep, STAFF), dict.fromkeys(names, value), source)

    all_give(True)
    for command, value in [("stop", False), ("resume", True)]:
        for name in ALL:
            cluster.meridian("flag", command, "demo/sets", name)
        all_give(value)

    with start(program, tls | {"selector": "secret-that-is-wrong"}) as stranger:
        wait_for(lambda: "error with stream listener" in stranger.log.read_text(), True, "the error for a wrong key")
        check(values(stranger.ofrep, STAFF) == {}, "a wrong key reads flags")
    print(f"ok: flagd.md, with {program}")


def flatten(evaluators):
    """flagd itself cannot read an evaluator that refers to another."""

    def resolve(rule):
        return json.loads(json.dumps(rule), object_hook=lambda it: resolve(evaluators[it["$ref"]]) if "$ref" in it else it)

    evaluators.update(resolve(evaluators))


def compare(origin, copies, project):
    expected = [values(origin.ofrep, user) for user in project.users]
    for copy in copies:
        wait_for(partial(values, copy.ofrep, project.users[0]), expected[0], f"the first user of {project.name}")
        for user, answers in zip(project.users, expected, strict=True):
            check(values(copy.ofrep, user) == answers, f"the mirror changes what {user} gets of {project.name}")
    print(f"ok: {sum(map(len, expected)):,} evaluations before and behind a mirror of flagd, {project.name}")


@pytest.mark.skipif(not (DAEMON and TRIALS.exists()), reason=f"a mirror of flagd needs the daemon's path in FLAGD, and {TRIALS}")
def test_mirror_of_flagd_changes_no_value(isolated, binary, keep, words):
    """One daemon reads a file, and two read the mirror of that daemon, over gRPC and over HTTP."""
    node = keep(demo_node(binary))
    file = Path("origin.json").resolve()
    file.write_text(json.dumps(flag_sets()))
    origin = keep(start(DAEMON, {"provider": "file", "uri": str(file)}, "--context-value", "stage=live"))
    wait_for(lambda: len(values(origin.ofrep, STAFF)), len(ALL), "the flags of the file")

    Path("selector").write_text("flagd-selector: flagSetId=web\n")
    web = Mirror(node, "demo/web", "--from", "flagd", "--url", f"grpc://{origin.sync}", "--header-file", "selector")
    said = web.sync()
    check('"stage"' in said, f"the mirror does not warn of flagd's context: {said}")
    check(list(web.document()["flags"]) == ["banner"], "the selector has no effect")
    check(str(file) not in json.dumps(web.document()), "the mirror publishes the address of flagd's source")

    mirror = Mirror(node, "demo/all", "--from", "flagd", "--url", f"grpc://{origin.sync}")
    mirror.sync()
    key = node.meridian("key", "create", "demo/all").strip()
    sources = sources_of_page(key, node.grpc, f"http://{node.http}", "demo/all")
    copies = [keep(start(DAEMON, source)) for source in sources]
    for seed in map(int, words or random.sample(range(1 << 24), 3)):
        project, _ = random_projects("flagd", seed, 60, 170)
        flatten(project.document.get("$evaluators", {}))
        # These flags have no default variant.
        project.document["flags"] |= {name: {"state": "ENABLED", "variants": {"a": 1}} for name in ALL}
        project.document["flags"]["seed"] = {"state": "ENABLED", "variants": {"a": seed}, "defaultVariant": "a"}
        file.write_text(json.dumps(project.document))
        wait_for(lambda: values(origin.ofrep, STAFF).get("seed"), seed, "the changed file")
        mirror.sync()
        compare(origin, copies, project)
    check("unchanged" in mirror.sync(), "the same flags make a new version")
