"""The manual's ramp and its alert, judged by what the users of a real SDK get."""

import json
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import quote

import pytest
from clients import SDKS
from driver import Driver, Flag, Source
from harness import TOKEN, demo_cluster, example, fetch, reserve_address, started, until
from test_retreats import AT, FLAG_TYPES, USER_IDS, run_alertmanager, start_alertmanager

USERS = 500


class Shop:
    """A flag fails for all its users once it has as many as `fails_from` says."""

    def __init__(self, sdk, vendor):
        self.sdk, self.fails_from = sdk, {"checkout": USERS + 1, "search": USERS // 20}
        self.flags = [Flag(FLAG_TYPES[vendor], name) for name in self.fails_from]
        self.users = [{USER_IDS[vendor]: f"user-{number}"} for number in range(USERS)]
        self.requests = Counter({(name, code): 0 for name in self.fails_from for code in (200, 500)})
        self.have = {name: set() for name in self.fails_from}
        self.most, self.without = Counter(), Counter()

    def serve(self):
        for name, answers in zip(self.fails_from, self.sdk.evaluate(self.flags, self.users), strict=True):
            have = {user for user, answer in enumerate(answers) if answer.value is True}
            assert have >= self.have[name] or self.requests[name, 500], f"users have lost {name}"
            self.have[name], self.most[name] = have, max(self.most[name], len(have))
            self.requests[name, 500 if len(have) >= self.fails_from[name] else 200] += len(have)
            self.without[name] += USERS - len(have)

    def serve_until(self, condition, what):
        until(lambda: self.serve() or condition(), what, interval_s=0.5)

    def export(self, request):
        requests, without = self.requests, self.without

        class Metrics(BaseHTTPRequestHandler):
            def do_GET(self):
                self.send_response_only(200)
                self.send_header("content-type", "text/plain; version=0.0.4")
                self.end_headers()
                for (flag, code), count in requests.items():
                    self.wfile.write(f'flag_requests_total{{flag="{flag}",value="true",code="{code}"}} {count}\n'.encode())
                for flag, count in without.items():
                    self.wfile.write(f'flag_requests_total{{flag="{flag}",value="false",code="200"}} {count}\n'.encode())

        server = HTTPServer(("127.0.0.1", 0), Metrics)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        request.addfinalizer(server.shutdown)
        return f"127.0.0.1:{server.server_port}"


def start_prometheus(keep, cluster, shop, alertmanager, rules=None):
    address = reserve_address()
    rule = {"alert": "CheckoutFails", "expr": 'rate(flag_requests_total{flag="checkout",code="500"}[1h]) > 0'}
    Path("shop.yml").write_text(rules or json.dumps({"groups": [{"name": "shop", "rules": [rule]}]}))
    Path("meridian.yml").write_text(cluster.meridian("slo", "rules"))
    only_shop = {"source_labels": ["alertname"], "regex": "Checkout.*", "action": "keep"}
    jobs = {"shop": [shop], "meridian": [node.admin for node in cluster.nodes]}
    config = {
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": ["shop.yml", "meridian.yml"],
        "scrape_configs": [{"job_name": job, "static_configs": [{"targets": targets}]} for job, targets in jobs.items()],
        "alerting": {"alert_relabel_configs": [only_shop], "alertmanagers": [{"static_configs": [{"targets": [alertmanager]}]}]},
    }
    Path("prometheus.yml").write_text(json.dumps(config))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={address}"]
    keep(started(["prometheus", *options], lambda: fetch(address, "/-/ready")))
    return address


@pytest.mark.parametrize("vendor", FLAG_TYPES)
def test_sound_flag_is_launched_and_broken_ones_are_stopped(isolated, binary, keep, request, vendor):
    pool = keep(ThreadPoolExecutor())
    cluster = keep(demo_cluster(binary, "first", learner="last"))
    key = cluster.create_environment(AT)
    for flag in "checkout", "search":
        cluster.meridian("flag", "create", AT, flag, "--format", vendor, "--wait")
    driver = keep(closing(Driver(SDKS[f"{vendor}-python"])))
    shop = Shop(keep(closing(driver.start(Source(key, cluster.grpc, cluster.http)))), vendor)
    alertmanager = start_alertmanager(keep, cluster, "stop&id=checkout")
    prometheus = start_prometheus(keep, cluster, shop.export(request), alertmanager)
    Path("errors.sh").write_text(example("guide/ramps.md", "sh", {}, "The check"))
    script = f"PROMETHEUS=http://{prometheus} WINDOW=5s sh errors.sh {{flag}} {{share}}"
    options = ["1,10,50,100", "--bake=8s", "--every=1s", "--wait-for=1m", f"--run={script}"]

    sound = pool.submit(cluster.call, "flag", "ramp", AT, "checkout", *options)
    broken = pool.submit(cluster.call, "flag", "ramp", AT, "search", *options, code=13)
    shop.serve_until(lambda: sound.done() and broken.done(), "the end of both ramps")
    assert "is at 100 %" in sound.result().stdout
    assert "is stopped, because at 10 % its check failed" in broken.result().stderr
    shop.serve_until(lambda: len(shop.have["checkout"]) == USERS and not shop.have["search"], "the launch and the stop")
    assert shop.most["search"] < USERS // 5
    query = quote('ALERTS{alertname="MeridianAutomationIntervened",action="stop",alertstate="firing"}')
    until(lambda: json.loads(fetch(prometheus, f"/api/v1/query?query={query}"))["data"]["result"], "the alert on the stop")

    shop.fails_from["checkout"] = 0
    shop.serve_until(lambda: not shop.have["checkout"], "the stop by the alert")
    assert "alert CheckoutFails" in cluster.meridian("flag", "history", AT, "checkout")


def test_alerts_start_a_ramp_from_zero_and_stop_it(isolated, binary, keep, request):
    cluster = keep(demo_cluster(binary, "first", learner="last"))
    key = cluster.create_environment(AT)
    for flag in "checkout", "search":
        cluster.meridian("flag", "create", AT, flag, "--format", "flagd", "--wait")
    driver = keep(closing(Driver(SDKS["flagd-python"])))
    shop = Shop(keep(closing(driver.start(Source(key, cluster.grpc, cluster.http)))), "flagd")
    shop.fails_from["checkout"] = USERS // 3
    here = {
        "https://meridian.internal:7403/rollout/shop/live": f"http://{cluster.nodes[0].admin}/rollout/{AT}",
        "credentials_file: [^ ]+": f"credentials: {TOKEN}",
        " +tls_config: .*\n": "",
        "5m": "5s",
        "30s": "1s",
    }
    rules, route = example("guide/ramps.md", "yaml", here, "An alert as the check").split("route:\n")
    Path("alertmanager.yml").write_text(f"route:\n{route}")
    start_prometheus(keep, cluster, shop.export(request), run_alertmanager(keep), rules)

    cluster.meridian("flag", "ramp", AT, "checkout", "10,50,100", "--bake=8s", "--require=errors")
    shop.serve_until(lambda: shop.most["checkout"], "the first step")
    shop.serve_until(lambda: not shop.have["checkout"], "the stop")
    assert USERS // 3 <= shop.most["checkout"] < USERS
    assert "alert CheckoutFails" in cluster.meridian("flag", "history", AT, "checkout")
