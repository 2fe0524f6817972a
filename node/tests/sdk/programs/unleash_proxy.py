"""Unleash's proxy polls Meridian, and a page asks the proxy."""

from contextlib import contextmanager
from dataclasses import replace

from clients import INSTALL, SDKS
from driver import Source
from harness import TARGET, reserve_ports, started
from programs.server import request

VERSION = "1.4.19"
PROGRAM = TARGET / "sdk-unleash-proxy/node_modules/@unleash/proxy/dist/start.js"
PAGE_KEY = "key-of-the-page"


@contextmanager
def proxy(source):
    port = reserve_ports()
    address = f"127.0.0.1:{port}"
    variables = {
        "PORT": port,
        "UNLEASH_URL": f"http://{source.http}/api",
        "UNLEASH_API_TOKEN": source.key,
        "UNLEASH_PROXY_CLIENT_KEYS": PAGE_KEY,
        "UNLEASH_FETCH_INTERVAL": 1_000,
    }
    with started(["node", PROGRAM], lambda: request(address, "/proxy", PAGE_KEY), **variables):
        yield Source(PAGE_KEY, http=address)


SDK = SDKS["unleash-browser"]
CLIENTS = [
    replace(
        SDK,
        name="unleash-proxy",
        title="`@unleash/proxy`",
        version=VERSION,
        installs=(*SDK.installs, (INSTALL, "npm", "unleash-proxy", f"@unleash/proxy@{VERSION}")),
        proxy=proxy,
        transports=("proxy",),
        is_costly=True,
    )
]
