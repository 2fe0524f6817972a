#!/usr/bin/env python3
"""Unmodified SDKs against real clusters: `meridian dev`, three processes on loopback.

    e2e.py PATH_TO_MERIDIAN SDK=PLACE …

Each application reads from a region that does not lead. It has to get a first value, see each publish, go on evaluating while
every node is dead, and catch up when they are back: in plaintext (`none`), with certificates of the nodes (`tls`), and of both
(`mtls`, which flagd's providers do not support). Statsig's SDKs are pushed changes over gRPC, and in plaintext poll over HTTP as
well; one with too few certificates must get no flags, and events that one sends must reach an operator.

Prints a JSON line for each application; exits 1, with `why`, if anything did not hold. `publish_to_visible` is the time from the
leader's stamp on a release to the first evaluation that differs: agreement, the way to the other region (no distance here), the
SDK's own work, and the application's pause between evaluations. Only the plaintext run reports it, because it runs alone.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from application import Application
from cluster import Cluster, Failed, check
from sdks import Sdk

GATE = "checkout"

START_WITHIN_S = 60.0
# Enough publishes for a median with push; fewer with polling, where each takes up to five seconds.
FLIPS, FLIPS_POLLED = 20, 2
POLL_INTERVAL_S = 1.0
# Generous, because a busy machine must not fail the test. The actual time is printed.
FLIP_WITHIN_S = 15.0
OUTAGE_S = 2.0
# Statsig's SDKs wait 3, 6, 12 s between attempts, flagd's providers five seconds and sometimes more; the machine may be busy.
CATCH_UP_WITHIN_S = 40.0


class StatsigGate:
    """A gate of the sample project, which is on."""

    def __init__(self, cluster):
        self.cluster, self.environment = cluster, "demo/production"
        self.sdk_key = cluster.ready["sdk_key"]
        self.document = json.loads(cluster.meridian("get", self.environment))

    def publish(self, on):
        """Returns the time at which the leader accepted the publish, in Unix milliseconds."""
        for rule in self.document["feature_gates"][GATE]["rules"]:
            rule["returnValue"] = on
        return self.cluster.publish(self.environment, self.document, "statsig")["time_ms"]


class FlagdFlag:
    """A flag set with one flag, which is on."""

    def __init__(self, cluster):
        self.cluster, self.environment = cluster, "demo/flags"
        cluster.meridian("env", "create", self.environment)
        self.sdk_key = cluster.meridian("key", "create", self.environment).strip()
        self.publish(True)

    def publish(self, on):
        variants = {"on": True, "off": False}
        flag = {"state": "ENABLED", "variants": variants, "defaultVariant": "on" if on else "off"}
        return self.cluster.publish(self.environment, {"flags": {GATE: flag}}, "flagd")["time_ms"]


class Reader:
    """One SDK with one transport, and its results."""

    def __init__(self, sdk, transport, mode):
        self.sdk, self.kind, self.transport = sdk, sdk.format, transport
        self.result = {"sdk": sdk.name, "transport": transport, "tls": mode, "ok": False}
        self.application = None

    def start(self, cluster, flag, region, certificates):
        command = self.sdk.command(f"{self.sdk.kind.replace('-', '_')}_app")
        address = cluster.ready[self.transport][region]
        transport = [self.transport] if self.kind == "statsig" else []
        # Frequent evaluations cost processor time, and only the measurement of pushes needs them.
        pause_ms = 1 if (self.transport, self.result["tls"]) == ("grpc", "none") else 25
        return Application(["env", f"PAUSE_MS={pause_ms}", *command, *transport, address, flag.sdk_key, GATE, *certificates])

    def tell(self, times_ms):
        self.result["publish_to_visible_p50_ms"] = round(statistics.median(times_ms), 1)
        self.result["publish_to_visible_max_ms"] = round(max(times_ms), 1)

    def must_begin(self, environment):
        first = self.application.next(True, START_WITHIN_S)
        # Without one, flagd's provider for Node shows its selector there, which is the key.
        check(first.get("scope", environment) == environment, f"does not tell where its flags are from: {first}")


def certificates(cluster, mode):
    names = {"none": [], "tls": ["ca_file"], "mtls": ["ca_file", "client_certificate_file", "client_key_file"]}
    return [cluster.ready[name] for name in names[mode]]


def another_region(cluster):
    nodes = json.loads(cluster.meridian("status", "--output", "json"))["nodes"]
    return next(node["region"] for node in nodes if not node["is_leader"])


def flip(flag, readers, times, interval_s=0.0):
    """Toggles the flag, and returns how soon each reader saw it. The flag is on before and after."""
    seen = {reader: [] for reader in readers}
    for count in range(times):
        # Spreads the publishes over the polling interval, because all readers have just polled.
        time.sleep(interval_s * count / times)
        on = count % 2 == 1
        published_ms = flag.publish(on)
        for reader in readers:
            seen[reader].append(reader.application.next(on, FLIP_WITHIN_S)["at_ms"] - published_ms)
    return seen


def check_events(cluster, flag, sdk):
    """Exposures and custom events reach operators on any node."""
    grpc, http = (next(iter(cluster.ready[listener].values())) for listener in ("grpc", "http"))
    subprocess.run([*sdk.command("statsig_events"), grpc, http, flag.sdk_key, GATE], check=True, timeout=60)
    project = flag.environment.split("/")[0]
    told = [json.loads(line) for line in cluster.meridian("events", "tail", project, "--output", "json").splitlines()]
    told = {(event["kind"], event["name"], event["who"]) for event in told}
    for sent in [("exposure", GATE, "user-1"), ("event", "bought", "user-1")]:
        check(sent in told, f"{sent} was sent, and is not among the events: {told}")


def run(binary, data_dir, mode, readers):
    cluster, strangers = Cluster(binary, data_dir, mode), []
    try:
        region = another_region(cluster)
        flags = {"statsig": StatsigGate(cluster), "flagd": FlagdFlag(cluster)}
        readers_of = {kind: [reader for reader in readers if reader.kind == kind] for kind in flags}

        def begin(some):
            for reader in some:
                shown = certificates(cluster, mode)
                reader.application = reader.start(cluster, flags[reader.kind], region, shown)
            for reader in some:
                reader.must_begin(flags[reader.kind].environment)

        begin([reader for reader in readers if reader.transport == "grpc"])
        if mode == "none":
            for kind, flag in flags.items():
                pushed = [reader for reader in readers_of[kind] if reader.transport == "grpc"]
                for reader, times_ms in flip(flag, pushed, FLIPS).items():
                    reader.tell(times_ms)
            polled = [reader for reader in readers if reader.transport == "http"]
            begin(polled)
            seen = flip(flags["statsig"], readers_of["statsig"], FLIPS_POLLED, POLL_INTERVAL_S)
            for reader in polled:
                reader.tell(seen[reader])
                if reader.sdk.name == "statsig-python":
                    check_events(cluster, flags["statsig"], reader.sdk)
        else:
            # With the right key, and too few certificates.
            fewer = certificates(cluster, {"tls": "none", "mtls": "tls"}[mode])
            for reader in readers_of["statsig"]:
                strangers.append(reader.start(cluster, flags["statsig"], region, fewer))
            for stranger in strangers:
                stranger.next(None, START_WITHIN_S)
                stranger.stop()

        for flag in flags.values():
            flag.publish(False)
        for reader in readers:
            reader.application.next(False, FLIP_WITHIN_S)
        cluster.kill_nodes()
        time.sleep(OUTAGE_S)
        for reader in readers:
            reader.application.check_silence()

        cluster.stop()
        cluster = Cluster(binary, data_dir, mode)
        back_ms = time.time() * 1000
        for flag in flags.values():
            flag.cluster = cluster
            flag.publish(True)
        for reader in readers:
            seen = reader.application.next(True, CATCH_UP_WITHIN_S)
            reader.result["catch_up_ms"] = round(seen["at_ms"] - back_ms)
            reader.result["evaluations"] = seen["evaluations"]
    finally:
        for application in [*strangers, *(reader.application for reader in readers if reader.application)]:
            application.stop()
        cluster.stop()


def holds(binary, mode, sdks):
    readers = [Reader(sdk, transport, mode) for sdk in sdks for transport in sdk.transports(mode)]
    if not readers:
        return True
    try:
        with tempfile.TemporaryDirectory() as directory:
            run(binary, os.path.join(directory, "cluster"), mode, readers)
        outcome = {"ok": True}
    except (Failed, OSError, subprocess.SubprocessError) as error:
        outcome = {"why": str(error)}
    for reader in readers:
        print(json.dumps(reader.result | outcome), flush=True)
    return "why" not in outcome


def main(arguments):
    binary, *sdks = arguments or [None]
    sdks = [Sdk(sdk) for sdk in sdks]
    if not sdks:
        sys.exit(__doc__)
    binary, began = os.path.abspath(binary), time.monotonic()
    held = [holds(binary, "none", sdks)]
    with ThreadPoolExecutor() as pool:
        held += pool.map(lambda mode: holds(binary, mode, sdks), ["tls", "mtls"])
    print(json.dumps({"took_s": round(time.monotonic() - began, 1), "ok": all(held)}), flush=True)
    return 0 if all(held) else 1


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
