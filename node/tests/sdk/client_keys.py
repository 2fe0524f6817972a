#!/usr/bin/env python3
"""Statsig's client keys, with the SDKs for Node: client_keys.py PATH_TO_MERIDIAN SDK=PLACE …

A server with a bound key gives each client key only the gates of its application. The on-device client reads with a bound client
key, and its events arrive.
"""

import json
import os
import subprocess
import sys
import tempfile

from cluster import Cluster, check
from samples import StatsigProject, rule
from sdks import Sdk

ENVIRONMENT = "visitors/live"
APPS = {"client-of-the-web-shop": "web", "client-of-the-ios-app": "ios"}
GATES = {"server": ["server"], "web": ["web"], "ios": ["ios"], "shared": ["web", "ios"]}


def run(sdk, cluster, key, names):
    with tempfile.NamedTemporaryFile() as file:
        command = [*sdk.command("client_keys"), sdk.kind, file.name, f"http://{cluster.ready['http']['solo']}", key, *names]
        subprocess.run(command, check=True, timeout=120)
        return json.load(file)


def main(directory, binary, *sdks):
    project = StatsigProject()
    project.document["sdk_keys_to_app_ids"] = APPS
    for name, targets in GATES.items():
        project.add("feature_gates", name, False, [rule("all", [project.everyone], True)], targetAppIDs=targets)
    cluster = Cluster(os.path.abspath(binary), directory, "none", "--regions", "solo")
    try:
        cluster.meridian("project", "create", "visitors")
        cluster.meridian("env", "create", ENVIRONMENT)
        cluster.publish(ENVIRONMENT, project.document, "statsig")
        server = cluster.meridian("key", "create", ENVIRONMENT, "--target", "server", "--target", "web").strip()
        cluster.meridian("key", "create", ENVIRONMENT, "--target", "web", "--job", "--import", "client-of-the-web-shop")
        for sdk in map(Sdk, sdks):
            if (sdk.format, sdk.language) != ("statsig", "node"):
                continue
            if sdk.kind == "statsig-device":
                passed = run(sdk, cluster, "client-of-the-web-shop", GATES)
                check(passed == ["web", "shared"], f"{sdk.name} passes {passed}")
                counts = cluster.meridian("events", "count", "visitors")
                check("sent-plain" in counts and "sent-packed" in counts, f"events of {sdk.name} are missing: {counts}")
            else:
                given = run(sdk, cluster, server, APPS)
                check(given == [["shared", "web"], ["shared"]], f"{sdk.name} gives the client keys {given}")
            print(json.dumps({"sdk": sdk.name, "client_keys": "ok"}), flush=True)
    finally:
        cluster.stop()


if __name__ == "__main__":
    if len(sys.argv) < 3:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        main(temporary, *sys.argv[1:])
