"""Holds a node's answers to the OpenAPI description that it serves. The words are options of `schemathesis run`."""

import subprocess
from pathlib import Path

from harness import ENVIRONMENT, ROOT, install, run

SCHEMATHESIS = install("pip", "schemathesis", "schemathesis==4.32.5") / "bin/schemathesis"


def test_node_agrees_with_its_description(binary, start_node, words, tmp_path):
    run(binary, "bundle", "key", "bundle.pem", "--new")
    # Streams and long polls end after a second, because schemathesis reads each response to its end.
    node = start_node(limits={"stream_age_ms": 1_000}, bundle={"key_file": f"{tmp_path}/bundle.pem"})
    key = node.create_environment("shop/production")
    Path("ids").write_text("ada\n")
    node.meridian("list", "set", "shop/production", "beta", "ids")
    node.publish("shop/production", (ROOT / "node/src/commands/dev/sample.statsig.json").read_text(), "statsig")
    config = Path(__file__).with_name("schemathesis.toml")
    command = [SCHEMATHESIS, "--config-file", config, "run", f"http://{node.http}/openapi.json", *words]
    subprocess.run(command, env=ENVIRONMENT | {"SDK_KEY": key, "no_proxy": "127.0.0.1"}, check=True)
