"""The same as statsig_app.py with Statsig's legacy SDK for Python."""

import json
import logging
import os
import sys
import time

from statsig import StatsigOptions, StatsigUser, statsig
from statsig.interface_network import NetworkEndpoint, NetworkProtocol
from statsig.statsig_options import AuthenticationMode, ProxyConfig

transport, address, sdk_key, gate, *certificates = sys.argv[1:]
proxy = ProxyConfig(
    NetworkProtocol.GRPC_WEBSOCKET,
    address,
    # By default it waits 10, 50 and 250 s between attempts.
    retry_backoff_base_ms=2_000,
    retry_backoff_multiplier=1,
    max_retry_attempt=100,
    authentication_mode=AuthenticationMode({0: "none", 1: "tls", 3: "mtls"}[len(certificates)]),
    **dict(zip(["tls_ca_cert_path", "tls_client_cert_path", "tls_client_key_path"], certificates)),
)
options = StatsigOptions(
    # With gRPC only the requests for ID lists go there, and fail.
    api=f"http://{address}/v1/",
    proxy_configs={NetworkEndpoint.DOWNLOAD_CONFIG_SPECS: proxy} if transport == "grpc" else None,
    rulesets_sync_interval=1,
    disable_all_logging=True,
    disable_country_lookup=True,
    disable_ua_parser=True,
)
# It prints a stack trace for each failed attempt.
logging.disable()
statsig.initialize(sdk_key, options)
user = StatsigUser("user-1")
value, evaluations = "none yet", 0
while True:
    evaluated = statsig.get_feature_gate(user, gate)
    seen = evaluated.value if evaluated.rule_id else None
    evaluations += 1
    if seen != value:
        value = seen
        print(json.dumps({"value": value, "at_ms": time.time() * 1000, "evaluations": evaluations}), flush=True)
    time.sleep(int(os.environ["PAUSE_MS"]) / 1000)
