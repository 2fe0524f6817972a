"""The light clients of the scenario `spikes`: unmodified SDKs, and plain pollers of the same protocols.

An SDK hides its refused requests, and cannot choose its address. So SDKs are judged by their values, and pollers by their responses.
"""

import http.client
import json
import os
import ssl
import tempfile
import uuid
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from importlib import import_module
from ipaddress import IPv4Address

POLL_INTERVAL_S = 2
# A request or a start that takes longer has failed. Statsig's SDK gives up its start after this time by default.
PATIENCE_S = 3

USER = "user-7"
# In Statsig's format, this gate is on for the users of the ID list with the same name.
BLOCKED = "blocked"

# Set if the nodes speak TLS. The edge and the agents do not.
AUTHORITY = os.environ.get("MERIDIAN_CA")
TRUST = ssl.create_default_context(cafile=AUTHORITY)
if AUTHORITY:
    # Statsig's SDK has no option for the authority of its HTTP requests.
    os.environ["SSL_CERT_FILE"] = AUTHORITY

# Imports take a second, which must not count for a start.
statsig_core = import_module("statsig_python_core")
flagd_provider = import_module("openfeature.contrib.provider.flagd")
unleash_client = import_module("UnleashClient")


@dataclass(frozen=True)
class Target:
    """Where a client reads, and with which key."""

    place: str
    family: str
    key: str
    host: str
    grpc_port: int

    @property
    def http_port(self) -> int:
        return self.grpc_port + 2

    @property
    def authority(self) -> str | None:
        return AUTHORITY if self.place == "node" else None

    def url(self, port: int) -> str:
        return f"{'https' if self.authority else 'http'}://{self.host}:{port}"

    def __str__(self) -> str:
        return f"{self.family} on the {self.place}"


@dataclass
class Sdk:
    # Returns None if the SDK has no value.
    is_on: Callable[[str], bool | None]
    shut_down: Callable[[], object]


def statsig(target: Target) -> Sdk:
    url = target.url(target.http_port)
    options = statsig_core.StatsigOptions(
        specs_url=f"{url}/v2/download_config_specs",
        specs_sync_interval_ms=POLL_INTERVAL_S * 1000,
        enable_id_lists=True,
        id_lists_url=f"{url}/v1/get_id_lists",
        log_event_url=f"{url}/v1/log_event",
        disable_all_logging=True,
        disable_country_lookup=True,
        disable_disk_access=True,
        output_log_level="none",
    )
    client = statsig_core.Statsig(target.key, options)
    client.initialize().wait()

    def is_on(flag: str) -> bool | None:
        gate = client.get_feature_gate(statsig_core.StatsigUser(USER), flag)
        return bool(gate.value) if ":Recognized" in gate.details.reason else None

    return Sdk(is_on, client.shutdown)


def flagd(target: Target) -> Sdk:
    api = import_module("openfeature.api")
    provider = flagd_provider.FlagdProvider(
        resolver_type=flagd_provider.config.ResolverType.IN_PROCESS,
        host=target.host,
        port=target.grpc_port,
        selector=target.key,
        tls=bool(target.authority),
        cert_path=target.authority,
        deadline_ms=PATIENCE_S * 1000,
    )
    domain = str(uuid.uuid4())
    api.set_provider_and_wait(provider, domain)
    client = api.get_client(domain)

    def is_on(flag: str) -> bool | None:
        details = client.get_boolean_details(flag, False)
        return None if details.error_code else bool(details.value)

    return Sdk(is_on, provider.shutdown)


def unleash(target: Target) -> Sdk:
    client = unleash_client.UnleashClient(
        url=f"{target.url(target.http_port)}/api",
        app_name="shop",
        instance_id=str(uuid.uuid4()),
        custom_headers={"Authorization": target.key},
        custom_options={"verify": target.authority},
        refresh_interval=POLL_INTERVAL_S,
        disable_metrics=True,
        cache_directory=tempfile.mkdtemp(dir=os.path.dirname(os.environ["CHAOS_END_FILE"])),
    )
    client.initialize_client()

    def is_on(flag: str) -> bool | None:
        fallbacks = []
        value = client.is_enabled(flag, fallback_function=lambda *_: fallbacks.append(flag))
        return None if fallbacks else bool(value)

    return Sdk(is_on, client.destroy)


SDKS = {"statsig": statsig, "flagd": flagd, "unleash": unleash}
# Statsig's SDK asks for rules, an index and one ID list. Unleash's registers first.
REQUESTS_OF_A_START = {"statsig": 3, "flagd": 1, "unleash": 2}


class Poller:
    """Tells what it holds, as SDKs do, because a node treats a client without a config better."""

    def __init__(self, target: Target, address: IPv4Address | None) -> None:
        self.target = target
        source = (str(address), 0) if address else None
        self.connection = http.client.HTTPConnection(target.host, target.http_port, PATIENCE_S, source)
        if target.authority:
            self.connection = http.client.HTTPSConnection(
                target.host, target.http_port, timeout=PATIENCE_S, source_address=source, context=TRUST
            )
        self.headers = {"authorization": target.key}
        self.since_time = 0

    def ask(self) -> None:
        if self.target.family == "statsig":
            self.connection.request("GET", f"/v2/download_config_specs/{self.target.key}.json?sinceTime={self.since_time}")
        elif self.target.family == "flagd":
            context = json.dumps({"context": {"targetingKey": USER}})
            self.connection.request("POST", "/ofrep/v1/evaluate/flags", context, self.headers)
        else:
            self.connection.request("GET", "/api/client/features", headers=self.headers)

    def failure(self, *, has_asked: bool = False) -> str | None:
        """Polls once. Each poll has a new connection, as in Unleash's SDK."""
        try:
            with closing(self.connection):
                if not has_asked:
                    self.ask()
                response = self.connection.getresponse()
                body = response.read()
        except (OSError, http.client.HTTPException) as error:
            return f"{self.target}: {error!r}"
        if response.status not in (200, 204, 304):
            return f"{self.target}: {response.status} {body.decode(errors='replace').strip():.200}"
        if response.status == 200:
            self.since_time = json.loads(body).get("time", self.since_time)
            self.headers["if-none-match"] = response.headers.get("etag", "")
        return None
