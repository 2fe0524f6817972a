"""Evaluates flags with an unmodified SDK, and prints each change: stop_client.py statsig|flagd|unleash HOST GRPC_PORT HTTP_PORT KEY

A line has the build of the document, and the flags that are on.
"""

import json
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from importlib import import_module

FLAGS = [f"flag-{number}" for number in range(16)]
BUILD = "build"
PAUSE_S = 0.1
START_TIMEOUT_MS = 60_000


@dataclass
class Address:
    host: str
    grpc: str
    http: str
    key: str
    # Only the client of Statsig uses it.
    authority: str | None = None


@dataclass
class Sdk:
    """The build is 0 while the SDK has no document."""

    build: Callable[[], int]
    is_on: Callable[[str], bool]


def statsig(address: Address) -> Sdk:
    module = import_module("statsig_python_core")
    url = f"{'https' if address.authority else 'http'}://{address.host}:{address.grpc}"
    tls = {"authentication_mode": "tls", "ca_cert_path": address.authority} if address.authority else {}
    options = module.StatsigOptions(
        spec_adapter_configs=[
            module.SpecAdapterConfig("network_grpc_websocket", specs_url=url, init_timeout_ms=START_TIMEOUT_MS, **tls)
        ],
        init_timeout_ms=START_TIMEOUT_MS,
        # Stops its HTTP to Statsig, but not its gRPC.
        disable_network=True,
        disable_all_logging=True,
        disable_country_lookup=True,
        disable_disk_access=True,
    )
    client, user = module.Statsig(address.key, options), module.StatsigUser("any")
    client.initialize().wait()
    return Sdk(lambda: client.get_dynamic_config(user, BUILD).value.get(BUILD, 0), lambda flag: client.check_gate(user, flag))


def flagd(address: Address) -> Sdk:
    api = import_module("openfeature.api")
    provider = import_module("openfeature.contrib.provider.flagd").FlagdProvider(
        resolver_type=import_module("openfeature.contrib.provider.flagd.config").ResolverType.IN_PROCESS,
        host=address.host,
        port=int(address.grpc),
        selector=address.key,
        deadline_ms=START_TIMEOUT_MS,
        keep_alive_time=10_000,
    )
    api.set_provider_and_wait(provider)
    client = api.get_client()
    # The default is the unsafe value, so that a missing flag shows.
    return Sdk(lambda: client.get_integer_value(BUILD, 0), lambda flag: client.get_boolean_value(flag, True))


def unleash(address: Address) -> Sdk:
    client = import_module("UnleashClient").UnleashClient(
        url=f"http://{address.host}:{address.http}/api",
        app_name="shop",
        custom_headers={"Authorization": address.key},
        refresh_interval=2,
        request_timeout=2,
        disable_metrics=True,
        cache_directory=tempfile.mkdtemp(dir="."),
    )
    client.initialize_client()
    return Sdk(
        lambda: int(client.get_variant(BUILD)["name"].replace("disabled", "0")),
        lambda flag: client.is_enabled(flag, fallback_function=lambda *_: True),
    )


SDKS = {"statsig": statsig, "flagd": flagd, "unleash": unleash}


def main() -> None:
    sdk = SDKS[sys.argv[1]](Address(*sys.argv[2:]))
    last = None
    while True:
        build = sdk.build()
        seen = {BUILD: build, "on": [flag for flag in FLAGS if sdk.is_on(flag)]}
        # A look that spans two documents tells about neither.
        if build > 0 and build == sdk.build() and seen != last:
            print(json.dumps(last := seen), flush=True)
        time.sleep(PAUSE_S)


if __name__ == "__main__":
    main()
