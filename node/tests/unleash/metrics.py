"""Sends reports to the node, and reads their counts from the admin API behind Unleash's dashboard."""

import re
import time
from collections import Counter
from datetime import UTC, datetime

from harness import until
from servers import NODE, NODE_ADMIN, PATIENCE_S, UNLEASH, admin, ask

# More than the 6,000 reports that Unleash takes in a minute.
BROWSERS = 8_000
SERVERS = 80

NOW = datetime.now(UTC).isoformat(timespec="milliseconds")
COUNTS = {"yes": 3, "no": 1, "variants": {"red": 2}}
REGISTRATION = {"appName": "registered", "instanceId": "1", "strategies": ["default"], "started": NOW, "interval": 60_000}


def report(application, feature="checkout", **counts):
    bucket = {"start": NOW, "stop": NOW, "toggles": {feature: COUNTS | counts}}
    return {"appName": application, "instanceId": "1", "bucket": bucket}


def bulk(application):
    entry = {"appName": application, "featureName": "checkout", "environment": "production", "timestamp": NOW}
    return {"applications": [], "metrics": [entry | COUNTS]}


def send(path, token, body):
    answer = ask(NODE, f"POST /api{path}", token, body)
    assert answer.status == 202, answer


def shown(application):
    counts = Counter()
    for hour in admin("GET", "/client-metrics/features/checkout/raw")["data"]:
        if hour["appName"] == application and hour["environment"] == "production":
            counts.update(hour.get("variants"), yes=hour["yes"], no=hour["no"])
    return counts


def wait_shown(application, reports):
    expected = Counter(yes=3 * reports, no=reports, red=2 * reports)
    until(lambda: shown(application) >= expected, f"Unleash shows the reports of {application}", PATIENCE_S, 0.5)
    assert shown(application) == expected, shown(application)


def requests_at_unleash():
    lines = ask(UNLEASH, "GET /internal-backstage/prometheus").body
    return sum(map(int, re.findall(r'http_request_duration_milliseconds_count\{path="/api/client/metrics.* (\d+)', lines)))


def check_relay(tokens):
    began = time.monotonic()
    send("/client/register", tokens.backend, REGISTRATION)
    send("/client/metrics/bulk", tokens.backend, bulk("behind-edge"))
    # Odd reports share a sum with the others, and must not spoil it.
    for odd in [report("page", "plans", yes=2**63), report("page", "", variants={"": 1}), report("page", "a\nb")]:
        send("/frontend/client/metrics", tokens.frontend, odd | {"impactMetrics": [7]})
    for number in range(BROWSERS):
        send("/frontend/client/metrics", tokens.frontend, report("page"))
        if number % (BROWSERS // SERVERS) == 0:
            send("/client/metrics", tokens.backend, report("server"))
    sending_s = time.monotonic() - began
    wait_shown("page", BROWSERS)
    wait_shown("server", SERVERS)
    wait_shown("behind-edge", 1)
    until(lambda: "'registered'" in str(admin("GET", "/metrics/applications")), "Unleash lists the application", PATIENCE_S, 0.5)
    assert re.findall(r'relayed_total\{result="(?:Dropped|Refused)"\} (\d+)', ask(NODE_ADMIN, "GET /metrics").body) == ["0", "0"]
    requests = requests_at_unleash()
    assert SERVERS < requests < BROWSERS / 10, requests
    print(f"ok: Unleash shows {BROWSERS} browsers and {SERVERS} servers, sent in {sending_s:.0f} s, after {requests} requests")
