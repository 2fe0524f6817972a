"""The nginx configuration of docs/guide/http.md through an outage of the node, and the cache key of CloudFront."""

import json
from pathlib import Path

from harness import ROOT, CommandError, example, nginx, request, require, reserve_address, run, until

CONFIG = "/v1/projects/shop/environments/live/config"
SHARED = {"shared_cache": True, "max_age_s": 1}
FIRST, SECOND, THIRD = ([number] * 5_000 for number in (1, 2, 3))


def cache(node, front, key):
    nodes = {"10.1.0.1:7402": node.http, r"server 10\..*": ""}
    return example("guide/http.md", "nginx", nodes | {"/var/cache/nginx/meridian": "cache", r"\b8080": front, "SDK_KEY": key})


def read(front):
    """Returns the document and the cache's status. Clients of the cache send no key."""
    options = ["--silent", "--show-error", "--fail", "--compressed", "--write-out", "%{stderr}%header{x-cache}"]
    done = run("curl", *options, f"http://{front}{CONFIG}")
    return json.loads(done.stdout), done.stderr


def answers(node, status):
    return node.metrics().get(f'meridian_http_answers_total{{status="{status}"}}', 0)


def test_cache_absorbs_requests_and_outlives_the_node(isolated, start_node, keep):
    require("nginx", "curl")
    node, front, bound_front = start_node(), reserve_address(), reserve_address()
    config = cache(node, front, node.create_environment("shop/live"))
    bound = cache(node, bound_front, node.meridian("key", "create", "shop/live", "--target", "web").strip())
    config += bound[bound.index("\nserver {") :]
    node.publish("shop/live", FIRST)
    keep(nginx(Path.cwd(), f"user root;\nhttp {{ {config} }}", lambda: read(front) == (FIRST, "MISS")))
    assert read(front) == (FIRST, "MISS"), "responses are cached by default"

    node.restart(http=SHARED)
    until(lambda: read(front) == (FIRST, "HIT"), "a hit", despite=CommandError)
    before = answers(node, 200)
    assert all(read(front)[0] == FIRST for _ in range(50))
    assert answers(node, 200) - before <= 1
    until(lambda: read(front)[0] == FIRST and answers(node, 304), "a revalidation")

    for demand, value in {"at-least-version": "1", "max-staleness-ms": "0", "linearizable": "true"}.items():
        assert request(front, CONFIG, headers={f"meridian-{demand}": value}).headers["x-cache"] == "BYPASS"

    # A key with targets has entries of its own.
    assert read(bound_front)[0] == {}
    assert read(front)[0] == FIRST

    node.publish("shop/live", SECOND)
    until(lambda: read(front)[0] == SECOND, "the release")
    node.stop()
    until(lambda: read(front) == (SECOND, "STALE"), "a stale answer", despite=CommandError)
    assert all(read(front) == (SECOND, "STALE") for _ in range(20))

    node.restart()
    node.publish("shop/live", THIRD)
    until(lambda: read(front) == (THIRD, "HIT"), "the release after the outage", despite=CommandError)


def test_cache_key_of_cloudfront_has_each_header_that_answers_vary_by(start_node):
    node = start_node(http=SHARED)
    policy = (ROOT / "terraform/modules/global/cdn.tf").read_text().lower()

    def check_vary(key, path):
        response = request(node.http, path, headers={"authorization": f"Bearer {key}"}, method="HEAD")
        assert response.status < 400 and response.headers["vary"]
        for header in ",".join(response.headers.get_all("vary")).lower().replace(",", " ").split():
            assert header == "accept-encoding" or f'"{header}"' in policy, f"{path} varies by {header}: add it to cdn.tf"

    key, vendor_key = node.create_environment("shop/live"), node.create_environment("shop/flags")
    node.publish("shop/live", FIRST)
    check_vary(key, CONFIG)
    check_vary(vendor_key, "/v2/download_config_specs")
    node.publish("shop/flags", {"version": 2, "features": [{"name": "a", "enabled": True, "strategies": []}]}, "unleash")
    check_vary(vendor_key, "/api/client/features")
