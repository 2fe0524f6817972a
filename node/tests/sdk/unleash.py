#!/usr/bin/env python3
"""Unleash's unmodified SDKs against a real cluster, an edge and an agent.

    unleash.py PATH_TO_MERIDIAN SDK=PLACE …

Each server SDK polls and streams from all three, with an imported token. The browser's SDK has a public key, and asks a node by GET and
an edge by POST. Each has to start, see a switch, report its use of the feature, keep its value while every node is dead, and catch up
when they are back.

UNLEASH_SPECIFICATIONS names the directory `specifications` of https://github.com/Unleash/client-specification. Each of its states is
then published, and the frontend API and each server SDK, in both modes, have to give the expected answers. The states that are events of
the delta API are left out.
"""

import http.client
import json
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from application import Application
from cluster import Cluster, Failed, check, evaluated
from sdks import Sdk

ENVIRONMENT = "demo/unleash"
TOKEN = "*:production.0123456789abcdef0123456789abcdef"
FRONTEND_TOKEN = "proxy-123"
MODES = ["polling", "streaming"]
STAFF = {"id": 1, "constraints": [{"contextName": "userId", "operator": "IN", "values": ["ann"]}]}
CHECKOUT = {"name": "checkout", "enabled": True, "strategies": [{"name": "default", "segments": [1]}]}

# Generous, because a busy machine must not fail the test, and SDKs wait up to 30 s between attempts.
WITHIN_S = 90.0
OUTAGE_S = 2.0


def wait_for_use(cluster):
    deadline = time.monotonic() + WITHIN_S
    while "feature/checkout" not in cluster.meridian("events", "tail", "demo"):
        check(time.monotonic() < deadline, "the metrics of the SDKs are not among the events")
        time.sleep(0.5)


def follow(binary, data_dir, sdks):
    cluster, applications, agents = Cluster(binary, data_dir, "none"), [], []

    def expect(value):
        for application in applications:
            application.next(value, WITHIN_S)

    try:
        cluster.meridian("env", "create", ENVIRONMENT)
        cluster.meridian("key", "create", ENVIRONMENT, "--import", TOKEN)
        cluster.publish(ENVIRONMENT, {"version": 2, "features": [CHECKOUT], "segments": [STAFF]}, "unleash")
        _, agent = cluster.start_agent(TOKEN, cluster.environment["MERIDIAN_ENDPOINTS"])
        cluster.meridian("key", "create", ENVIRONMENT, "--public", "--import", FRONTEND_TOKEN)
        _, edge = cluster.start_edge()
        node = next(iter(cluster.ready["http"].values()))
        # The agent and the edge outlive this cluster.
        agents, cluster.agents = cluster.agents, []

        def start(sdk, address, mode):
            environment = ["env", f"TMPDIR={Path(data_dir).parent}"]
            token = FRONTEND_TOKEN if sdk.language == "browser" else TOKEN
            applications.append(Application([*environment, *sdk.command("unleash_app"), address, token, mode, "checkout"]))
            return applications[-1]

        for sdk in sdks:
            ways = [(address, mode) for address in (node, edge, agent) for mode in MODES]
            for address, mode in [(node, "GET"), (edge, "POST")] if sdk.language == "browser" else ways:
                start(sdk, address, mode)
        expect(True)
        cluster.meridian("flag", "disable", ENVIRONMENT, "checkout")
        expect(False)
        cluster.meridian("rollback", ENVIRONMENT)
        expect(True)
        wait_for_use(cluster)

        cluster.kill_nodes()
        time.sleep(OUTAGE_S)
        for newcomer in [start(sdk, agent, "polling") for sdk in sdks if sdk.language != "browser"]:
            newcomer.next(True, WITHIN_S)
        for application in applications:
            application.check_silence()
        cluster.stop()
        cluster = Cluster(binary, data_dir, "none")
        cluster.publish(
            ENVIRONMENT, {"version": 2, "features": [CHECKOUT | {"enabled": False}], "segments": [STAFF]}, "unleash", "--again"
        )
        expect(False)
        print(json.dumps({"sdks": [sdk.name for sdk in sdks], "applications": len(applications), "ok": True}))
    finally:
        for application in applications:
            application.stop()
        cluster.agents += agents
        cluster.stop()


def is_expected(answer, expected):
    """An SDK may add members to a variant, and leave out an absent payload."""
    return answer is expected if isinstance(expected, bool) else all(answer.get(key) == expected[key] for key in expected)


def ask_frontend(address, key, case):
    """Answers as a browser's SDK does, which takes a feature that is not listed as off."""
    # A missing `remoteAddress` is the client's own, and one specification lists 127.0.0.1.
    with closing(http.client.HTTPConnection(address, timeout=WITHIN_S, source_address=("127.0.0.9", 0))) as connection:
        answer = evaluated(connection, "/api/frontend", key, case["context"])
    toggle = next((it for it in answer["toggles"] if it["name"] == case["toggleName"]), None)
    if not case["variant"]:
        return toggle is not None
    return (toggle["variant"] if toggle else {"name": "disabled", "enabled": False}) | {"feature_enabled": toggle is not None}


def specifications(binary, data_dir, sdks, directory):
    cluster = Cluster(binary, data_dir, "none", "--regions", "a")
    programs = {sdk.name: sdk for sdk in sdks if sdk.language != "browser"}
    readers = [("frontend API", "POST"), *((name, mode) for name in programs for mode in MODES)]
    passed, misses = dict.fromkeys(readers, 0), []
    try:
        for number, name in enumerate(json.loads((directory / "index.json").read_text())):
            specification = json.loads((directory / name).read_text(encoding="utf-8"))
            if "events" in specification["state"]:
                continue
            environment = f"demo/specification-{number}"
            cluster.meridian("env", "create", environment)
            key = cluster.meridian("key", "create", environment).strip()
            cluster.publish(environment, specification["state"], "unleash")
            cases = [case | {"variant": False} for case in specification.get("tests", [])]
            cases += [case | {"variant": True} for case in specification.get("variantTests", [])]

            public_key = cluster.meridian("key", "create", environment, "--public").strip()

            def ask(reader, key=key, public_key=public_key, cases=cases):
                if reader[0] not in programs:
                    return [ask_frontend(cluster.ready["http"]["a"], public_key, case) for case in cases]
                command = [*programs[reader[0]].command("unleash_app"), cluster.ready["http"]["a"], key, reader[1], "-"]
                ran = subprocess.run(
                    command, input=json.dumps(cases), capture_output=True, text=True, timeout=WITHIN_S, check=False
                )
                check(ran.returncode == 0, f"{reader[0]}: {ran.stderr}")
                return json.loads(ran.stdout)

            with ThreadPoolExecutor() as pool:
                for (sdk, mode), answers in zip(readers, pool.map(ask, readers), strict=True):
                    for case, answer in zip(cases, answers, strict=True):
                        if is_expected(answer, case["expectedResult"]):
                            passed[sdk, mode] += 1
                        else:
                            misses.append(f"{sdk}, {mode}, {name}: {case['description']}: {answer}")
    finally:
        cluster.stop()
    for (sdk, mode), count in passed.items():
        print(json.dumps({"sdk": sdk, "mode": mode, "specifications_passed": count}))
    check(all(passed.values()) and not misses, f"wrong answers, or no specification in {directory}: {misses}")


def main(binary, *arguments):
    sdks = [Sdk(argument) for argument in arguments]
    try:
        with tempfile.TemporaryDirectory() as work:
            follow(binary, os.path.join(work, "cluster"), sdks)
            if directory := os.environ.get("UNLEASH_SPECIFICATIONS"):
                specifications(binary, os.path.join(work, "specifications"), sdks, Path(directory))
            else:
                print("SKIPPED Unleash's public specifications: UNLEASH_SPECIFICATIONS names no directory", file=sys.stderr)
    except Failed as failed:
        print(json.dumps({"sdks": [sdk.name for sdk in sdks], "ok": False, "why": str(failed)}))
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
