"""Unleash Edge polls Meridian, and an SDK polls Edge."""

from contextlib import contextmanager
from dataclasses import replace

from clients import SDKS
from driver import Source
from harness import TARGET, reserve_ports, started
from programs.server import INSTALL, request

VERSION = "20.1.0"
PROGRAM = TARGET / "unleash-edge/bin/unleash-edge"


@contextmanager
def proxy(source, *options):
    port = reserve_ports()
    address = f"127.0.0.1:{port}"
    variables = {
        "INTERFACE": "127.0.0.1",
        "PORT": port,
        "UPSTREAM_URL": f"http://{source.http}",
        "TOKENS": source.key,
        "FEATURES_REFRESH_INTERVAL_SECONDS": 1,
        "METRICS_INTERVAL_SECONDS": 1,
    }
    with started([PROGRAM, "edge", *options], lambda: request(address, "/api/client/features", source.key), **variables):
        yield Source(source.key, http=address)


SDK = SDKS["unleash-python"]
CLIENTS = [
    replace(
        SDK,
        name="unleash-edge",
        title="Unleash Edge",
        version=VERSION,
        installs=(*SDK.installs, (INSTALL, "unleash-edge", VERSION)),
        proxy=proxy,
        transports=("http",),
        is_costly=True,
        operators=lambda name: name not in ("matches", "version_at_least", "version_at_most"),
        note="It garbles `REGEX`, `SEMVER_GTE` and `SEMVER_LTE`, so its random flags use none of them.",
    )
]
