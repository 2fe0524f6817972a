"""An application with flagd's unmodified provider, which evaluates one flag each millisecond: flagd_app.py HOST:PORT KEY FLAG

It prints a JSON line with the `value` and the Unix time `at_ms` when it has started, and whenever the value changes.
Each line also has `imported_ms`, the Unix time at which Python had loaded the provider.
"""

import json
import sys
import time
from importlib import import_module

address, key, flag = sys.argv[1:]
host, port = address.rsplit(":", 1)
api = import_module("openfeature.api")
flagd = import_module("openfeature.contrib.provider.flagd")
imported_ms = time.time() * 1000
provider = flagd.FlagdProvider(
    resolver_type=import_module("openfeature.contrib.provider.flagd.config").ResolverType.IN_PROCESS,
    host=host,
    port=int(port),
    selector=key,
    # A long wait for the first flags, because the machine may be busy.
    deadline_ms=10_000,
)
api.set_provider_and_wait(provider)
client = api.get_client()
printed: bool | None = None
while True:
    value = client.get_boolean_value(flag, None)
    if value != printed:
        print(json.dumps({"value": value, "at_ms": time.time() * 1000, "imported_ms": imported_ms}), flush=True)
        printed = value
    time.sleep(0.001)
