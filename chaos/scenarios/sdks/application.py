"""Evaluates flags with an unmodified SDK until the run ends, and prints what it gets.

    application.py statsig|flagd

The SDKs are set up as Meridian's guides advise, with one name for the nodes of the region.
"""

import json
import os
import sys
import time
from dataclasses import dataclass
from importlib import import_module
from typing import Protocol

COUNTER = "meridian_chaos"
GRPC_PORT = 7400

# The right value of the flag `staff`, by address.
IS_STAFF = {"ada@shop.example": True, "guest@mail.example": False}

# Adds up to this much to each measured wait.
PAUSE_S = 0.02

# The machine may be busy with the start of the other applications.
START_TIMEOUT_MS = 20_000


class Sdk(Protocol):
    """Each evaluation returns None if the SDK has no value."""

    def counter(self) -> object: ...
    def is_staff(self, email: str) -> object: ...
    def close(self) -> None: ...


@dataclass
class Address:
    host: str
    key: str


class Statsig:
    def __init__(self, address: Address) -> None:
        self.module = import_module("statsig_python_core")
        adapter = self.module.SpecAdapterConfig(
            "network_grpc_websocket", specs_url=f"http://{address.host}:{GRPC_PORT}", init_timeout_ms=START_TIMEOUT_MS
        )
        options = self.module.StatsigOptions(
            spec_adapter_configs=[adapter],
            init_timeout_ms=START_TIMEOUT_MS,
            # Stops its HTTP to Statsig, but not its gRPC.
            disable_network=True,
            disable_all_logging=True,
            disable_country_lookup=True,
            disable_disk_access=True,
        )
        self.client = self.module.Statsig(address.key, options)
        self.client.initialize().wait()

    def counter(self) -> object:
        return self.client.get_dynamic_config(self.module.StatsigUser("any"), COUNTER).value.get("counter")

    def is_staff(self, email: str) -> object:
        gate = self.client.get_feature_gate(self.module.StatsigUser(email, email=email), "staff")
        # An unknown gate is off too, so only the reason tells a default.
        return gate.value if gate.details.reason.endswith(":Recognized") else None

    def close(self) -> None:
        self.client.shutdown().wait()


class Flagd:
    def __init__(self, address: Address) -> None:
        self.api = import_module("openfeature.api")
        self.context = import_module("openfeature.evaluation_context").EvaluationContext
        provider = import_module("openfeature.contrib.provider.flagd").FlagdProvider(
            resolver_type=import_module("openfeature.contrib.provider.flagd.config").ResolverType.IN_PROCESS,
            host=address.host,
            port=GRPC_PORT,
            selector=address.key,
            deadline_ms=START_TIMEOUT_MS,
            keep_alive_time=10_000,
        )
        self.api.set_provider_and_wait(provider)
        self.client = self.api.get_client()

    def counter(self) -> object:
        details = self.client.get_integer_details(COUNTER, 0)
        return None if details.error_code else details.value

    def is_staff(self, email: str) -> object:
        details = self.client.get_boolean_details("staff", False, self.context(email, {"email": email}))
        return None if details.error_code else details.value

    def close(self) -> None:
        self.api.shutdown()


def observe(sdk: Sdk) -> dict[str, object]:
    counter = sdk.counter()
    values = {email: sdk.is_staff(email) for email in IS_STAFF}
    observation = {COUNTER: counter, "evaluations": 1 + len(values)}
    if None in values.values():
        observation[COUNTER] = None
    elif values != IS_STAFF:
        observation["wrong"] = f"staff is {values}"
    return observation


def main() -> None:
    address = Address(host=os.environ["CHAOS_HOST"], key=os.environ["MERIDIAN_SDK_KEY"])
    sdks: dict[str, type[Statsig | Flagd]] = {"statsig": Statsig, "flagd": Flagd}
    sdk = sdks[sys.argv[1]](address)
    while not os.path.exists(os.environ["CHAOS_END_FILE"]):
        print(json.dumps(observe(sdk)), flush=True)
        time.sleep(PAUSE_S)
    sdk.close()


if __name__ == "__main__":
    main()
