#!/usr/bin/env python3
"""An application with Statsig's SDK for Python, unmodified, which evaluates one gate all the time.

    statsig_app.py grpc|http HOST:PORT SDK_KEY GATE [CA_FILE [CERTIFICATE_FILE KEY_FILE]]

Over gRPC it is pushed each change, over HTTP it polls once a second. A JSON line when it has started and whenever the gate has
another value: `value`, null for a gate that it never heard of, `at_ms` (Unix time), and how many `evaluations` there were. It
is configured with the one address only.
"""

import json
import os
import sys
import time

from statsig_python_core import SpecAdapterConfig, Statsig, StatsigOptions, StatsigUser

transport, address, sdk_key, gate, *certificates = sys.argv[1:]
common = {
    "disable_all_logging": True,
    "disable_country_lookup": True,
    "disable_disk_access": True,
    "output_log_level": "none",
}
if transport == "http":
    options = StatsigOptions(
        specs_url=f"http://{address}/v2/download_config_specs",
        specs_sync_interval_ms=1_000,
        enable_id_lists=True,
        id_lists_url=f"http://{address}/v1/get_id_lists",
        **common,
    )
else:
    names = ["ca_cert_path", "client_cert_path", "client_key_path"]
    tls = dict(zip(names, certificates))
    if tls:
        tls["authentication_mode"] = "mtls" if len(tls) == len(names) else "tls"
    adapter = SpecAdapterConfig(
        "network_grpc_websocket",
        specs_url=f"{'https' if tls else 'http'}://{address}",
        # A long wait for the first values, because the machine may be busy.
        init_timeout_ms=8_000,
        **tls,
    )
    # Stops its HTTP, but not its gRPC.
    options = StatsigOptions(spec_adapter_configs=[adapter], disable_network=True, init_timeout_ms=10_000, **common)

statsig = Statsig(sdk_key, options)
statsig.initialize().wait()
user = StatsigUser("user-1")
value, evaluations = "none yet", 0
while True:
    # A gate that the SDK never heard of is off too: only the reason tells the difference.
    evaluated = statsig.get_feature_gate(user, gate)
    seen = evaluated.value if evaluated.details.reason.endswith(":Recognized") else None
    evaluations += 1
    if seen != value:
        value = seen
        print(json.dumps({"value": value, "at_ms": time.time() * 1000, "evaluations": evaluations}), flush=True)
    time.sleep(int(os.environ["PAUSE_MS"]) / 1000)
