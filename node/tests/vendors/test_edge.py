"""What the matrix of clients leaves out of Unleash Edge: streams, metrics, browsers, a mirror of it, and revocation."""

import json
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from driver import Driver, Source, wait_for
from following import KEYS, Application, document
from harness import check
from mirror import Mirror
from programs.server import request
from programs.unleash_edge import PROGRAM, SDK, proxy
from testbed import demo_node


def sdk_follows(node, edge):
    with closing(Driver(SDK)) as driver:
        application = Application(driver.start(edge, "http"), "proxy", "http")
        application.begin()
        node.publish("demo/unleash", document("unleash", False), "unleash", "--again")
        application.see(False, "publish")
        node.meridian("rollback", "demo/unleash")
        application.see(True, "rollback")
        wait_for(lambda: "feature/checkout" in node.meridian("events", "tail", "demo"), True, "the metrics of the SDK", pause_s=1)


def public_key_reads_only_values(node, edge):
    public = replace(edge, key=f"*:production.{'4567' * 8}")
    node.meridian("key", "create", "demo/unleash", "--public", "--import", public.key)
    toggles = request(public.http, "/api/frontend?userId=ann&properties[plan]=staff", public.key)["toggles"]
    check("checkout" in [toggle["name"] for toggle in toggles], f"a browser gets {toggles}")
    check(not request(public.http, "/api/client/features", public.key), "a public key reads the rules through Edge")


def mirror_follows(node, edge):
    Path("edge.key").write_text(edge.key)
    mirror = Mirror(node, "demo/copy", "--from", "unleash", "--url", f"http://{edge.http}/api", "--key-file", "edge.key")
    mirror.sync()
    node.meridian("flag", "disable", "demo/unleash", "feature/checkout")

    def switches(content):
        return {feature["name"]: feature["enabled"] for feature in content["features"]}

    def mirrored():
        mirror.sync()
        return switches(mirror.document())

    wait_for(mirrored, switches(document("unleash", False)), "the mirror of Edge")


def revoked_key_is_refused(node, edge):
    for key in json.loads(node.meridian("key", "list", "demo/unleash", "--output", "json"))["keys"]:
        node.meridian("key", "revoke", str(key["id"]))
    wait_for(lambda: request(edge.http, "/api/client/features", edge.key), None, "the features of a revoked key")


def test_edge_agrees_with_the_manual(isolated, binary, keep):
    if not (PROGRAM.exists() and SDK.command[0].exists()):
        pytest.skip("Unleash Edge is not installed (node/tests/sdk/run.sh - --install unleash-edge)")
    node = keep(demo_node(binary))
    upstream = Source(KEYS["unleash"], http=node.http)
    node.meridian("env", "create", "demo/unleash")
    node.meridian("key", "create", "demo/unleash", "--server", "--import", upstream.key)
    node.publish("demo/unleash", document("unleash", True), "unleash")
    edge = keep(proxy(upstream))
    sdk_follows(node, edge)
    # The SDK polls, because Edge passes only the first version of a node on to its own streams.
    with proxy(upstream, "--streaming") as streaming:
        sdk_follows(node, streaming)
    public_key_reads_only_values(node, edge)
    mirror_follows(node, edge)
    revoked_key_is_refused(node, edge)
