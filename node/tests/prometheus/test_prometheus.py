"""The metrics, the rules of `meridian slo rules` and the manual's required check, with a real Prometheus."""

import json
import re
import shutil
import signal
import sys
from pathlib import Path
from urllib.parse import quote

import target_labels
from harness import ROOT, CommandError, demo_cluster, fetch, require, reserve_address, reserve_ports, run, started, until
from harness.timers import ELECTIONS

require("prometheus", "promtool", "curl", "jq")
HERE = Path(__file__).parent
OBJECTIVES = ["reads", "latency", "freshness", "propagation", "reachability", "changes"]
ALERTS = ["ReadsFail", "ReadsSlow", "Stale", "ReleasesLate", "RegionUnreachable", "ChangesFail"]
# Good and bad events by region: in `bad` one in five is bad for two hours, in `good` none is, in `few` there are nine.
EVENTS = {"bad": ("0+80x180", "0+20x120 2400x60"), "good": ("0+80x180", "0x180"), "few": ("0+1x180", "0 0 9x178")}
REACHED = 'sum(meridian_slo_events_total{slo="reachability",exported_region="ap-south",outcome="good"}) > 10'
UNREACHABLE = 'ALERTS{alertname="MeridianRegionUnreachable",alertstate="firing",region="ap-south",cluster_id="acme"}'


def objectives(groups):
    """A test for promtool, which treats each objective alike."""
    series, expected = [], []
    for slo, alert in zip(OBJECTIVES, ALERTS, strict=True):
        for region, events in EVENTS.items():
            for outcome, values in zip(("good", "bad"), events, strict=True):
                name = f'meridian_slo_events_total{{slo="{slo}",region="{region}",outcome="{outcome}"}}'
                series.append({"series": name, "values": values})
        rule = next(rule for group in groups for rule in group["rules"] if rule.get("alert") == f"Meridian{alert}")
        texts = {name: text.replace("{{ $labels.region }}", "bad") for name, text in rule["annotations"].items()}
        # The page ends soon after the errors do.
        for at, severities in {"2h": ["page", "ticket"], "2h45m": ["ticket"]}.items():
            alerts = [
                {"exp_labels": {"severity": it, "slo": slo, "region": "bad"}, "exp_annotations": texts} for it in severities
            ]
            expected.append({"eval_time": at, "alertname": rule["alert"], "exp_alerts": alerts})
    return {"interval": "1m", "input_series": series, "alert_rule_test": expected}


def test_rules_raise_the_alerts_of_each_fault(start_node):
    node = start_node()
    rules, as_json = node.meridian("slo", "rules"), node.meridian("slo", "rules", "--output", "json")
    for file, text in {"rules.yml": rules, "rules.json": as_json}.items():
        Path(file).write_text(text)
        run("promtool", "check", "rules", file)
    for interval, tests in (target_labels.TESTS_BY_INTERVAL | {"5m": [objectives(json.loads(as_json)["groups"])]}).items():
        suite = {"rule_files": ["rules.yml"], "evaluation_interval": interval, "tests": tests}
        Path(f"{interval}.test.yml").write_text(json.dumps(suite))
    shutil.copy(HERE / "cluster.test.yml", ".")
    run("promtool", "test", "rules", *Path().glob("*.test.yml"))
    exported = re.findall(r"(?m)^\| `(\w+)` ", (ROOT / "docs/reference/metrics.md").read_text())
    assert set(re.findall("meridian_[a-z_]+", rules)) <= set(exported)


def check_required_check_of_manual(cluster, prometheus):
    script = Path("error-rate.sh").resolve()
    script.write_text(re.search(r"(?ms)^(#!/bin/sh\n.*?)^```", (ROOT / "docs/guide/rollouts.md").read_text())[1])
    script.chmod(0o755)
    cluster.environment |= {"PROMETHEUS": f"http://{prometheus}", "WINDOW": "10s"}
    until(lambda: run(script, "us-east,eu-west", env=cluster.environment), "a passed check", despite=CommandError)
    run(script, "nowhere", env=cluster.environment, code=2)
    run(script, "us-east", env=cluster.environment | {"PROMETHEUS": f"http://{prometheus}/missing"}, code=2)
    cluster.meridian("env", "create", "demo/checked")
    cluster.publish("demo/checked", {"v": 1})
    cluster.meridian(
        "rollout", "policy", "set", "checked", "--stages=us-east+eu-west", "--bake=1s", "--require=errors", "--guard=off"
    )
    cluster.meridian("rollout", "use", "demo/checked", "checked")
    cluster.publish("demo/checked", {"v": 2})
    # The first stage passes. The last one has ap-south, whose requests fail.
    options = [f"--run={script} {{regions}}", "--every=1s", "--wait-for=1m"]
    done = cluster.call("rollout", "check", "demo/checked", "errors", *options, code=13)
    verdict = "aborted in stage 2 of 2.*check errors failed: 20 % of the requests in ap-south fail"
    assert re.search(verdict, done.stdout + done.stderr)


def test_prometheus_scrapes_a_cluster_and_notices_a_lost_region(binary, keep):
    cluster = keep(demo_cluster(binary, "us-east", "eu-west", "ap-south", raft=ELECTIONS))
    shop_port, prometheus = reserve_ports(), reserve_address()
    admins = [node.admin for node in cluster.nodes]
    cluster.create_environment("demo/production")
    cluster.publish("demo/production", {"v": 1})
    cluster.meridian("get", "demo/production", "--endpoints", cluster.grpc)
    run("promtool", "check", "metrics", stdin=fetch(admins[0], "/metrics"))
    links = set(re.findall('http://[^"\n]*', cluster.meridian("slo", "rules", "--runbooks", f"http://{admins[0]}/runbooks")))
    assert links
    for link in links:
        assert run("curl", "--silent", link).stdout.startswith(f"# {Path(link).stem}"), f"{link} does not open"

    def holds(query):
        return json.loads(fetch(prometheus, f"/api/v1/query?query={quote(query)}"))["data"]["result"]

    jobs = [
        # The targets have a label of the same name as the metrics, as they often do.
        {"job_name": "meridian", "static_configs": [{"targets": admins, "labels": {"region": "here"}}]},
        {"job_name": "shop", "static_configs": [{"targets": [f"127.0.0.1:{shop_port}"]}]},
    ]
    times = {"scrape_interval": "1s", "scrape_timeout": "1s", "evaluation_interval": "1s"}
    Path("rules.yml").write_text(cluster.meridian("slo", "rules"))
    Path("prometheus.yml").write_text(json.dumps({"global": times, "rule_files": ["rules.yml"], "scrape_configs": jobs}))
    keep(started([sys.executable, HERE / "shop.py", shop_port]))
    command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={prometheus}"]
    keep(started(command, lambda: holds("count(up == 1) == 4")))
    until(lambda: holds(REACHED), "probes of ap-south")
    assert not holds(UNREACHABLE)
    check_required_check_of_manual(cluster, prometheus)

    cluster.nodes[2].process.send_signal(signal.SIGSTOP)
    until(lambda: holds(UNREACHABLE), "the alert")
