"""A broken flag is taken back through the stages, while the manual's check fails and Alertmanager calls the manual's webhook."""

import json
import re
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
from clients import SDKS
from driver import Driver, Flag, Source
from harness import ROOT, TOKEN, build, demo_cluster, fetch, require, reserve_address, started, until

require("prometheus", "prometheus-alertmanager", "curl", "jq")
FLAG_TYPES = {"statsig": "gate", "flagd": "boolean", "unleash": "feature"}
USER_IDS = {"statsig": "userID", "flagd": "targetingKey", "unleash": "userId"}
for vendor in FLAG_TYPES:
    build(*SDKS[f"{vendor}-python"].installs[0])

AT, USERS = "demo/shop", 200
# The errors from before the retreat never leave this window during a test.
LONG_WINDOW = "1h"


class Shop:
    """An application with one SDK in each region. Each request that gets the flag fails."""

    def __init__(self, sdks, vendor):
        self.sdks, self.flag = sdks, Flag(FLAG_TYPES[vendor], "checkout")
        self.users = [{USER_IDS[vendor]: f"user-{number}"} for number in range(USERS)]
        self.requests = Counter({(region, code): 0 for region in sdks for code in (200, 500)})
        self.broken = dict.fromkeys(sdks, USERS)

    def serve(self):
        for region, sdk in self.sdks.items():
            broken = sum(answer.value is not False for answer in sdk.evaluate([self.flag], self.users)[0])
            assert broken <= self.broken[region], f"{broken} of {USERS} users in {region} have the broken flag again"
            self.broken[region] = broken
            self.requests.update({(region, 500): broken, (region, 200): USERS - broken})

    def serve_until(self, condition, what):
        until(lambda: self.serve() or condition(), what, interval_s=0.5)

    def export(self, request):
        requests = self.requests

        class Metrics(BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response_only(200)
                self.send_header("content-type", "text/plain; version=0.0.4")
                self.end_headers()
                for (region, code), count in requests.items():
                    self.wfile.write(f'http_requests_total{{region="{region}",code="{code}"}} {count}\n'.encode())

        server = HTTPServer(("127.0.0.1", 0), Metrics)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        request.addfinalizer(server.shutdown)
        return f"127.0.0.1:{server.server_port}"


def start_alertmanager(keep, cluster, action="abort"):
    """It calls each node, so that a follower forwards the action too."""
    token = {"authorization": {"credentials": TOKEN}}
    hooks = [{"url": f"http://{node.admin}/rollout/{AT}?action={action}", "http_config": token} for node in cluster.nodes]
    route = {"receiver": "abort", "group_wait": "0s", "group_interval": "1s", "repeat_interval": "1s"}
    Path("alertmanager.yml").write_text(json.dumps({"route": route, "receivers": [{"name": "abort", "webhook_configs": hooks}]}))
    return run_alertmanager(keep)


def run_alertmanager(keep):
    address = reserve_address()
    options = ["--config.file=alertmanager.yml", "--storage.path=alerts", "--cluster.listen-address="]
    keep(started(["prometheus-alertmanager", *options, f"--web.listen-address={address}"], lambda: fetch(address, "/-/ready")))
    return address


def start_prometheus(keep, shop, alertmanager):
    address = reserve_address()
    rule = {"alert": "CheckoutFails", "expr": f'sum(rate(http_requests_total{{code="500"}}[{LONG_WINDOW}])) > 0'}
    Path("rules.yml").write_text(json.dumps({"groups": [{"name": "shop", "rules": [rule]}]}))
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["rules.yml"],
        "scrape_configs": [{"job_name": "shop", "static_configs": [{"targets": [shop]}]}],
        "alerting": {"alertmanagers": [{"static_configs": [{"targets": [alertmanager]}]}]},
    }
    Path("prometheus.yml").write_text(json.dumps(config))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--rules.alert.resend-delay=1s"]
    keep(started(["prometheus", *options, f"--web.listen-address={address}"], lambda: fetch(address, "/-/ready")))
    return address


def delivered(alertmanager):
    metrics = fetch(alertmanager, "/metrics")
    sent, failed = (
        int(re.search(rf'alertmanager_notification_requests_{name}{{integration="webhook"}} (\d+)', metrics)[1])
        for name in ("total", "failed_total")
    )
    return sent - failed


def set_share(cluster, vendor, share):
    rule = {"name": "r", "id": "r", "salt": "r", "returnValue": True, "idType": "userID", "passPercentage": share}
    parameters = {"rollout": str(share), "stickiness": "default", "groupId": "checkout"}
    patch = {
        "statsig": {"rules": [rule | {"conditions": [{"type": "public", "idType": "userID"}]}]},
        "flagd": {"targeting": {"if": None, "fractional": [["on", share], ["off", 100 - share]]}},
        "unleash": {"strategies": [{"name": "flexibleRollout", "parameters": parameters, "constraints": []}]},
    }
    cluster.call("flag", "set", AT, "-", "--merge", stdin=json.dumps({"checkout": patch[vendor]}))


@pytest.mark.parametrize("retreat", ["zero", "rollback"])
@pytest.mark.parametrize("vendor", FLAG_TYPES)
def test_no_user_gets_the_broken_flag_back(isolated, binary, keep, request, vendor, retreat):
    cluster = keep(demo_cluster(binary, "first", learner="last"))
    key = cluster.create_environment(AT)
    cluster.meridian("flag", "create", AT, "checkout", "--format", vendor, "--share=1")
    set_share(cluster, vendor, 0)
    set_share(cluster, vendor, 100)
    cluster.meridian("rollout", "wait", AT, "--version=3")
    cluster.meridian("rollout", "policy", "set", "default", "--stages=first", "--bake=1s", "--require=errors", "--guard=off")
    driver = keep(closing(Driver(SDKS[f"{vendor}-python"])))
    sources = {node.config["region"]: Source(key, node.grpc, node.http) for node in cluster.nodes}
    shop = Shop({region: keep(closing(driver.start(source))) for region, source in sources.items()}, vendor)
    alertmanager = start_alertmanager(keep, cluster)
    prometheus = start_prometheus(keep, shop.export(request), alertmanager)
    shop.serve_until(lambda: delivered(alertmanager), "the alert")
    assert shop.broken == {"first": USERS, "last": USERS}

    if retreat == "zero":
        set_share(cluster, vendor, 0)
    else:
        cluster.meridian("flag", "rollback", AT, "checkout", "--to=2")
    before, window, failures = delivered(alertmanager), Path("window"), Path("failures")
    window.write_text(LONG_WINDOW)
    Path("error-rate.sh").write_text(re.search(r"(?ms)^(#!/bin/sh\n.*?)^```", (ROOT / "docs/guide/rollouts.md").read_text())[1])
    script = f"PROMETHEUS=http://{prometheus} WINDOW=$(cat window) sh error-rate.sh {{regions}}"
    script += "; code=$?; [ $code != 1 ] || touch failures; exit $code"
    check = keep(ThreadPoolExecutor()).submit(cluster.call, "rollout", "check", AT, "errors", f"--run={script}", "--every=1s")
    shop.serve_until(
        lambda: check.done() or (failures.exists() and delivered(alertmanager) >= before + 4 and not shop.broken["first"]),
        "a failed check and repeated alerts",
    )
    assert shop.broken == {"first": 0, "last": USERS}, "the retreat is not held in its first stage"

    window.write_text("5s")
    shop.serve_until(check.done, "the end of the rollout")
    assert "no result, because version 4 only stops flags or moves users" in check.result().stderr
    shop.serve_until(lambda: not any(shop.broken.values()), "the retreat in both regions")
