#!/usr/bin/env python3
"""OFREP's unmodified providers against a real cluster, an edge and an agent.

    ofrep.py PATH_TO_MERIDIAN SDK=PLACE …

Each provider has to start, see a change, outlive the death of every node, and catch up when they are back. Then 10,000 users have to
get the variants that flagd's in-process providers give them. FLAGD_TESTBED names a copy of https://github.com/open-feature/flagd-testbed,
whose scenarios then have to pass too.
"""

import http.client
import json
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import flagd_testbed
from application import Application
from cluster import Cluster, Failed, check, evaluated
from samples import flagd_flags
from sdks import Sdk

ENVIRONMENT = "demo/ofrep"
# Providers do not agree on escaping the slash.
FLAG = "shop/checkout"
USERS = 10_000

# Generous, because a busy machine must not fail the test.
WITHIN_S = 90.0
OUTAGE_S = 2.0


def flag_set(for_staff):
    targeting = {"if": [{"==": [{"var": "plan"}, "staff"]}, for_staff, None]}
    return {
        "flags": {
            FLAG: {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "off", "targeting": targeting}
        }
    }


def follow(binary, data_dir, sdks):
    cluster, applications, followers = Cluster(binary, data_dir, "none", "--regions", "a"), [], []

    def expect(value, which=applications):
        for application in which:
            application.next(value, WITHIN_S)

    def start(sdk, address, key):
        applications.append(
            Application(["env", f"TMPDIR={Path(data_dir).parent}", *sdk.command("ofrep_app"), address, key, FLAG])
        )
        return applications[-1]

    try:
        cluster.meridian("env", "create", ENVIRONMENT)
        key = cluster.meridian("key", "create", ENVIRONMENT).strip()
        public_key = cluster.meridian("key", "create", ENVIRONMENT, "--public").strip()
        cluster.publish(ENVIRONMENT, flag_set("on"), "flagd")
        _, agent = cluster.start_agent(key, cluster.environment["MERIDIAN_ENDPOINTS"])
        _, edge = cluster.start_edge()
        followers, cluster.agents = cluster.agents, []
        # A server provider keeps no flags, so it has its default while its own node is dead.
        exposed = []
        for sdk in sdks:
            direct = start(sdk, cluster.ready["http"]["a"], public_key)
            if sdk.language == "browser":
                start(sdk, edge, public_key)
            else:
                exposed.append(direct)
                start(sdk, agent, key)
        expect(True)
        cluster.publish(ENVIRONMENT, flag_set("off"), "flagd")
        expect(False)

        cluster.kill_nodes()
        expect(None, exposed)
        time.sleep(OUTAGE_S)
        for application in applications:
            application.check_silence()
        cluster.stop()
        cluster = Cluster(binary, data_dir, "none", "--regions", "a")
        expect(False, exposed)
        cluster.publish(ENVIRONMENT, flag_set("on"), "flagd")
        expect(True)
        print(json.dumps({"sdks": [sdk.name for sdk in sdks], "applications": len(applications), "ok": True}))
    finally:
        for application in applications:
            application.stop()
        cluster.agents += followers
        cluster.stop()


class Evaluator:
    """Publishes a flag set in an environment of its own, and asks for its flags with a public key."""

    def __init__(self, cluster, name, document):
        cluster.meridian("env", "create", f"demo/{name}")
        cluster.publish(f"demo/{name}", document, "flagd", "--accept", "unknown-evaluator")
        self.key = cluster.meridian("key", "create", f"demo/{name}", "--public").strip()
        self.connection = http.client.HTTPConnection(cluster.ready["http"]["a"], timeout=WITHIN_S)

    def ask(self, context, flag=None):
        path = "/ofrep/v1/evaluate/flags" + (f"/{flag}" if flag else "")
        return evaluated(self.connection, path, self.key, context)


def compare(cluster, work, providers):
    """The Python provider hashes CBOR, so it is compared with copies of the flags that say so."""
    flags = flagd_flags({"in": [{"var": "city"}, ["Bonn", "Köln"]]})
    spread = {"state": "ENABLED", "variants": {name: name for name in "abc"}, "defaultVariant": "a"}
    buckets = [["a", 1], ["b", 333], ["c", 666]]
    flags = {
        "limit": flags["limit"],
        "split": flags["grüße"],
        "by-user": spread | {"targeting": {"fractional": buckets}},
        "by-seed": spread | {"targeting": {"fractional": [{"cat": ["seed", {"var": "email"}]}, *buckets]}},
    }
    prefixes = {"node": "", "python": "cbor-"}
    copies = {f"cbor-{key}": flag | {"metadata": {"fractionalHash": "cbor"}} for key, flag in flags.items()}
    file = Path(work, "flags.json")
    file.write_text(json.dumps({"flags": flags | copies}))
    evaluator = Evaluator(cluster, "compared", {"flags": flags | copies})
    users = [
        {
            "targetingKey": f"user-{n}",
            "email": f"{n}@shop.example",
            "city": ["Köln", "Ulm"][n % 2],
            "app": {"version": f"1.{n % 4}.{n % 5}"},
        }
        for n in range(USERS)
    ]
    del users[0]["email"]
    ours = [
        {flag["key"]: [flag["value"], flag["variant"], flag["reason"]] for flag in evaluator.ask(user)["flags"]} for user in users
    ]
    for sdk in providers:
        subjects = [("number" if key == "limit" else "string", prefixes[sdk.language] + key) for key in flags]
        jobs = json.dumps([{"source": {"file": str(file)}, "subjects": subjects, "users": users}]).encode()
        subprocess.run([*sdk.command("evaluate"), sdk.kind, Path(work, "results")], input=jobs, check=True, timeout=600)
        [results] = json.loads(Path(work, "results").read_text())
        for (_, key), theirs in zip(subjects, results, strict=True):
            check(len({variant for _, variant, *_ in theirs}) > 1, f"{sdk.name} gives all users one variant of {key}")
            for user, our, their in zip(users, ours, theirs, strict=True):
                check(our[key] == their[:3], f"{key} for {user}: {sdk.name} gives {their}, OFREP {our[key]}")
        print(json.dumps({"sdk": sdk.name, "users": len(users), "flags": len(subjects), "differences_from_ofrep": 0}))


def main(binary, *arguments):
    sdks = [Sdk(argument) for argument in arguments]
    try:
        with tempfile.TemporaryDirectory() as work:
            follow(binary, os.path.join(work, "cluster"), [sdk for sdk in sdks if sdk.kind == "ofrep"])
            cluster = Cluster(binary, os.path.join(work, "answers"), "none", "--regions", "a")
            try:
                compare(cluster, work, [sdk for sdk in sdks if sdk.kind == "flagd"])
                if directory := os.environ.get("FLAGD_TESTBED"):
                    flagd_testbed.run(Path(directory), lambda name, document: Evaluator(cluster, name, document))
                else:
                    print("SKIPPED flagd's test bed: FLAGD_TESTBED names no directory", file=sys.stderr)
            finally:
                cluster.stop()
    except Failed as failed:
        print(json.dumps({"sdks": [sdk.name for sdk in sdks if sdk.kind == "ofrep"], "ok": False, "why": str(failed)}))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
