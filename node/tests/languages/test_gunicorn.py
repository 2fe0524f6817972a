"""The manual's Python examples get a kill switch in the workers of `gunicorn --preload`, on a host with proxy variables."""

import re
from pathlib import Path
from signal import SIGTERM

import pytest
from harness import ROOT, fetch, install, lone_node, reserve_address, started, until

SDKS = ["openfeature-provider-flagd==0.6.1", "openfeature-provider-ofrep==0.3.0", "UnleashClient==6.9.1"]
SDKS += ["statsig-python-core==0.24.2", "statsig==0.72.3"]
PYTHON = install("pip", "gunicorn", "gunicorn==23.*", *SDKS)
pytestmark = pytest.mark.usefixtures("isolated")

APPLICATION = """
from example import *

def application(environ, respond):
    respond("200 OK", [])
    return [str(%s).encode()]
"""
OPENFEATURE = 'flags().get_boolean_value("checkout", False)'
STATSIG = 'flags().check_gate(StatsigUser("user-1"), "checkout")'
EXAMPLES = [
    ("connect.md", "openfeature-provider-flagd", "flagd", OPENFEATURE),
    ("evaluation.md", "openfeature-provider-ofrep", "flagd", OPENFEATURE),
    ("statsig.md", "statsig-python-core", "statsig", STATSIG),
    ("statsig.md", "statsig", "statsig", STATSIG),
    ("unleash.md", "'UnleashClient==6.*'", "unleash", 'flags().is_enabled("checkout")'),
]


@pytest.mark.parametrize(("page", "package", "document_format", "question"), EXAMPLES)
def test_forked_workers_get_a_stop(page, package, document_format, question, binary):
    [example] = re.findall(
        rf"(?ms)^```python\n(# pip install {re.escape(package)}\n.*?)^```$", (ROOT / "docs/guide" / page).read_text()
    )
    with lone_node(binary, "shop") as node:
        key = node.create_environment("shop/live")
        node.meridian("flag", "create", "shop/live", "checkout", "--format", document_format, "--share", "100")
        example = example.replace("secret-…", key)
        Path("example.py").write_text(re.sub(r"\b7[45]0([02])\b", lambda port: str(node.port + int(port[1])), example))
        Path("server.py").write_text(APPLICATION % question)
        address, nowhere = reserve_address(), f"http://{reserve_address()}"
        command = [PYTHON / "bin/gunicorn", "--preload", "--workers", "2", "--bind", address, "server:application"]
        proxies = dict.fromkeys(["http_proxy", "https_proxy", "HTTP_PROXY", "HTTPS_PROXY"], nowhere)
        with started(command, lambda: fetch(address, "/") == "True", SIGTERM, MERIDIAN_SDK_KEY=key, **proxies):
            node.meridian("flag", "stop", "shop/live", "checkout")
            until(lambda: {fetch(address, "/") for _ in range(50)} == {"False"}, "the stop in all workers")
