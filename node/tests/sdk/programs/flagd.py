"""The flagd daemon syncs from Meridian, and a provider asks the daemon.

FLAGD holds the daemon's path. drivers/go/flagdcore runs the daemon's library, and needs only Go.
"""

import json
import os
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from clients import SDKS, pinned
from driver import Source, wait_for
from harness import TARGET, reserve_ports, started
from programs.server import INSTALL, request

VERSION = "0.16.1"
DAEMON = os.environ.get("FLAGD")
CORE = TARGET / "flagd-core/flagd"


@dataclass
class Flagd:
    ofrep: str
    rpc: str
    sync: str
    log: Path


def values(address, context, key=None):
    """The value of each flag over OFREP, or None without an answer."""
    answer = request(address, "/ofrep/v1/evaluate/flags", key, {"context": context})
    return answer and {flag["key"]: flag.get("value") for flag in answer["flags"]}


@contextmanager
def start(program, source, *options, trusted=""):
    """`source` is an entry of FLAGD_SOURCES. `trusted` is the file of a certificate authority for HTTPS."""
    ports = {name: reserve_ports() for name in ("FLAGD_PORT", "FLAGD_MANAGEMENT_PORT", "FLAGD_SYNC_PORT", "FLAGD_OFREP_PORT")}
    ofrep = f"127.0.0.1:{ports['FLAGD_OFREP_PORT']}"
    variables = ports | {"FLAGD_SOURCES": json.dumps([source]), "SSL_CERT_FILE": trusted}
    with started([program, "start", *options], lambda: values(ofrep, {}) is not None, **variables) as daemon:
        yield Flagd(ofrep, f"127.0.0.1:{ports['FLAGD_PORT']}", f"127.0.0.1:{ports['FLAGD_SYNC_PORT']}", daemon.log)


@contextmanager
def proxy(program, protocol, source):
    with start(program, {"provider": "grpc", "uri": source.grpc, "headers": {"authorization": f"Bearer {source.key}"}}) as flagd:
        # flagd reports that it is ready before it has flags.
        wait_for(lambda: bool(values(flagd.ofrep, {})), True, "the first flags of flagd")
        yield Source(source.key, http=flagd.rpc if protocol == "rpc" else flagd.ofrep)


SDK = replace(SDKS["ofrep-go"], keeps_flags=True)
CLIENTS = [
    replace(
        SDK,
        name="flagd-daemon",
        title="flagd daemon",
        version=VERSION,
        installs=(*SDK.installs, (INSTALL, "flagd", VERSION)),
        kind="flagd",
        transports=("rpc",),
        proxy=partial(proxy, DAEMON, "rpc"),
        is_costly=True,
        note="Go's provider asks it in `rpc` mode. It runs only if `FLAGD` holds its path.",
    ),
    replace(
        SDK,
        name="flagd-core",
        title="Go: `flagd/core`",
        version=pinned("go/go.mod", r"flagd/core v(\S+)"),
        installs=(*SDK.installs, (INSTALL, "flagd-core")),
        proxy=partial(proxy, CORE, "ofrep"),
        note="This is the daemon's library for syncing and evaluating, in a small server of ours.",
    ),
]
