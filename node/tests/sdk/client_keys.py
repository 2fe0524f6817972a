"""Statsig's client keys, with the SDKs for Node.

A server with a bound key gives each client key only the gates of its application. The on-device client reads with a bound client
key, and its events arrive.
"""

from dataclasses import replace

from driver import Flag
from harness import check
from projects import Project
from samples import StatsigProject, rule

WEB_KEY = "client-of-the-web-shop"
APPS = {WEB_KEY: "web", "client-of-the-ios-app": "ios"}
GATES = {"server": ["server"], "web": ["web"], "ios": ["ios"], "shared": ["web", "ios"]}
USER = {"userID": "ada"}
# The values of the client's `logEventCompressionMode`.
CODINGS = {"sent-plain": "d", "sent-packed": "f"}


def check_server(client, matrix, source):
    with matrix.start(client, source) as sdk:
        given = [sorted(sdk.call("start_values", user=USER, key=key)["feature_gates"]) for key in APPS]
    check(given == [["shared", "web"], ["shared"]], f"the client keys get {given}")


def check_device(client, matrix, source):
    for event, coding in CODINGS.items():
        with matrix.start(client, source, event_coding=coding) as sdk:
            passed = [gate for gate in GATES if sdk.evaluate([Flag("gate", gate)], [USER])[0][0].value]
            sdk.call("log_event", name=event, user=USER)
        check(passed == ["web", "shared"], f"the user passes {passed}")
        events = matrix.node.meridian("events", "tail", "demo")
        check(event in events, f"{event} is not among the events: {events}")


def run(matrix):
    project = StatsigProject()
    project.document["sdk_keys_to_app_ids"] = APPS
    for name, targets in GATES.items():
        project.add("feature_gates", name, False, [rule("all", [project.everyone], True)], targetAppIDs=targets)
    environment = matrix.publish(Project("client keys", "statsig", project.document))
    server = environment.new_source("--target", "server", "--target", "web")
    rights = ["--target", "web", "--job", "--no-history"]
    matrix.node.meridian("key", "create", environment.name, *rights, "--import", WEB_KEY)
    matrix.each(matrix.named("statsig-node", "statsig-legacy-node"), check_server, matrix, server)
    matrix.each(matrix.named("statsig-device-node"), check_device, matrix, replace(server, key=WEB_KEY))
