"""Gives sign-in.mjs a node. run.sh has found the browser, which is the word, and has installed its driver."""

import subprocess
from pathlib import Path

from harness import install, reserve_address

PROVIDER = install("npm", "console-provider", "oidc-provider@9.16.1") / "node_modules/oidc-provider/lib/index.js"


def test_browser_signs_in_at_a_certified_provider(start_node, words, tmp_path):
    console = reserve_address()
    node = start_node(listen={"console": console})
    key, certificate = tmp_path / "proxy.key", tmp_path / "proxy.crt"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", certificate]
    names = ["-subj", "/CN=proxy", "-addext", "subjectAltName=IP:127.0.0.2"]
    subprocess.run([*request, *names], check=True, capture_output=True)
    settings = {"PROVIDER": PROVIDER, "NODE_EXTRA_CA_CERTS": certificate}
    command = ["node", Path(__file__).with_name("sign-in.mjs"), node.binary, *words, console, tmp_path]
    subprocess.run(command, env=node.environment | settings, check=True)
