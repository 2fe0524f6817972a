"""Evaluates the flags in $CHAOS_FLAGS with the unmodified SDK of $CHAOS_FAMILY, and prints what it gets.

The SDKs use TLS, and keep their default intervals of polls and reconnects, unless the scenario names another.
"""

import json
import logging
import os
import tempfile
import threading
import time
from collections.abc import Callable
from importlib import import_module

HOST = os.environ["CHAOS_HOST"]
KEY = os.environ["MERIDIAN_SDK_KEY"]
AUTHORITY = os.environ["MERIDIAN_CA"]
GRPC_PORT = 7400
HTTP_PORT = 7402

# Adds up to this much to each measured wait.
PAUSE_S = 0.1
# The harness needs proof that an unchanged value still holds.
REPEAT_S = 1
# The machine may be busy with the start of the other applications.
START_TIMEOUT_MS = 60_000

# Returns None if the SDK has no value.
IsOn = Callable[[str], bool | None]


class FailedPolls(logging.Handler):
    """Counts the failed polls of Unleash's SDK, which tells them only to its log."""

    count = 0

    def emit(self, record: logging.LogRecord) -> None:
        if "feature fetch failed" in record.getMessage():
            self.count += 1


def statsig() -> IsOn:
    module = import_module("statsig_python_core")
    adapter = module.SpecAdapterConfig(
        "network_grpc_websocket",
        specs_url=f"https://{HOST}:{GRPC_PORT}",
        init_timeout_ms=START_TIMEOUT_MS,
        authentication_mode="tls",
        ca_cert_path=AUTHORITY,
    )
    options = module.StatsigOptions(
        spec_adapter_configs=[adapter],
        init_timeout_ms=START_TIMEOUT_MS,
        # Stops its HTTP to Statsig, but not its gRPC.
        disable_network=True,
        disable_all_logging=True,
        disable_country_lookup=True,
        disable_disk_access=True,
    )
    client = module.Statsig(KEY, options)
    client.initialize().wait()

    def is_on(flag: str) -> bool | None:
        gate = client.get_feature_gate(module.StatsigUser("any"), flag)
        # An unknown gate is off too, so only the reason tells a default.
        return bool(gate.value) if gate.details.reason.endswith(":Recognized") else None

    return is_on


def flagd() -> IsOn:
    api = import_module("openfeature.api")
    provider = import_module("openfeature.contrib.provider.flagd").FlagdProvider(
        resolver_type=import_module("openfeature.contrib.provider.flagd.config").ResolverType.IN_PROCESS,
        host=HOST,
        port=GRPC_PORT,
        selector=KEY,
        deadline_ms=START_TIMEOUT_MS,
        tls=True,
        cert_path=AUTHORITY,
    )
    api.set_provider_and_wait(provider)
    client = api.get_client()

    def is_on(flag: str) -> bool | None:
        details = client.get_boolean_details(flag, False)
        return None if details.error_code else bool(details.value)

    return is_on


def unleash() -> IsOn:
    ready = threading.Event()
    is_ready = import_module("UnleashClient.events").UnleashEventType.READY
    client = import_module("UnleashClient").UnleashClient(
        url=f"https://{HOST}:{HTTP_PORT}/api",
        app_name="shop",
        custom_headers={"Authorization": KEY},
        custom_options={"verify": AUTHORITY},
        refresh_interval=int(os.environ["CHAOS_POLL_MS"]) / 1000,
        cache_directory=tempfile.mkdtemp(dir=os.path.dirname(os.environ["CHAOS_END_FILE"])),
        event_callback=lambda event: ready.set() if event.event_type == is_ready else None,
    )
    client.initialize_client()
    ready.wait(START_TIMEOUT_MS / 1000)

    def is_on(flag: str) -> bool | None:
        fallbacks = []
        value = client.is_enabled(flag, fallback_function=lambda *_: fallbacks.append(flag))
        return None if fallbacks else bool(value)

    return is_on


def main() -> None:
    logging.basicConfig()
    failed_polls = FailedPolls()
    logging.getLogger("UnleashClient").addHandler(failed_polls)
    is_on = {"statsig": statsig, "flagd": flagd, "unleash": unleash}[os.environ["CHAOS_FAMILY"]]()
    flags = os.environ["CHAOS_FLAGS"].split(",")
    printed, printed_at, printed_failures = None, 0.0, 0
    while not os.path.exists(os.environ["CHAOS_END_FILE"]):
        values, failures = [is_on(flag) for flag in flags], failed_polls.count
        if values != printed or time.monotonic() > printed_at + REPEAT_S:
            print(json.dumps({"meridian_flags": values, "failed_reads": failures - printed_failures}), flush=True)
            printed, printed_at, printed_failures = values, time.monotonic(), failures
        time.sleep(PAUSE_S)
    # The threads of an SDK would keep the process alive.
    os._exit(0)


if __name__ == "__main__":
    main()
