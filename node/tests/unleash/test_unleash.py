"""Compares Unleash with a node, and holds the differences to the manual. The words are seeds; the default is three new ones."""

import json
import os
import random
import re
from pathlib import Path

import evaluations
import metrics
import routes
from harness import NO_SHEDDING, ROOT, install, require
from servers import NODE, NODE_ADMIN, SOURCE, UNLEASH, admin, connect, create_feature, meridian, mirror, start_unleash

PAGE = ROOT / "docs/reference/special-cases.md"
POSTGRESQL = max(Path("/usr/lib/postgresql").glob("*/bin"), default=Path("postgresql"))
require(f"{POSTGRESQL}/postgres")
# Unleash needs a newer Node.js than Debian has, also to be installed.
os.environ["PATH"] = f"{install('micromamba', 'unleash/nodejs', 'nodejs=24.16.0')}/bin:{os.environ['PATH']}"
SERVER = install("npm", "unleash/packages", "unleash-server@8.2.0") / "node_modules/unleash-server/dist/server.js"


def listed_subjects():
    section = PAGE.read_text().split("\n## Differences from Unleash")[1].split("\n## ")[0]
    return set(re.findall(r"(?m)^\| (.+?) \|", section)) - {"Subject"}


def check_addresses_and_export(node):
    run = f"mirror run {SOURCE} --once --url http://{UNLEASH}"
    for path in ["", "/", "/api", "/api/client/features"]:
        assert "unchanged" in meridian(node, run + path)
    assert "end --url with /api" in meridian(node, f"{run}/api/admin/features-batch/export", succeeds=False)
    export = admin("POST", "/features-batch/export", {"environment": "production", "features": ["checkout"]})
    Path("export.json").write_text(json.dumps(export))
    said = meridian(node, "publish shop/flags export.json --format unleash", succeeds=False)
    assert "an export from Unleash" in said and "/api/client/features" in said, said
    print("ok: the mirror takes each spelling of the address, and an export is named as one")


def test_node_differs_only_as_the_manual_says(isolated, start_node, keep, words, tmp_path):
    start_unleash(POSTGRESQL, ["node", SERVER], keep)
    relay = {"environment": "shop/flags", "url": f"http://{UNLEASH}/api", "key_file": f"{tmp_path}/unleash.key"}
    node = start_node(listen={"http": NODE, "admin": NODE_ADMIN}, limits=NO_SHEDDING, events={"relay": [relay]})
    tokens = connect(node)
    create_feature("checkout", [{"name": "default"}])
    create_feature("plans", [evaluations.when("plan", "IN", values=["pro,free"])])
    mirror(node, tokens, "first")
    check_addresses_and_export(node)
    metrics.check_relay(tokens)
    subjects = evaluations.show_differences(node, tokens)
    for seed in map(int, words or random.sample(range(10**6), 3)):
        subjects |= evaluations.compare(node, tokens, seed)
    subjects |= routes.compare(tokens)
    assert subjects == listed_subjects(), f"the test and {PAGE.name} differ in {subjects ^ listed_subjects()}"
    print(f'ok: "Differences from Unleash" lists these {len(subjects)} subjects, and no other')
