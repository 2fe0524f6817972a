#!/usr/bin/env python3
"""An application with flagd's provider for Python, unmodified, which evaluates one flag all the time.

    flagd_app.py HOST:PORT SELECTOR FLAG [CA_FILE]

A JSON line when it has started and whenever the flag has another value: `value`, `scope` of its metadata, `at_ms` (Unix time),
and how many `evaluations` there were.
"""

import json
import os
import sys
import time

from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.contrib.provider.flagd.config import ResolverType

address, selector, flag, *ca_file = sys.argv[1:]
host, port = address.rsplit(":", 1)
certificates = {"tls": True, "cert_path": ca_file[0]} if ca_file else {}
provider = FlagdProvider(
    resolver_type=ResolverType.IN_PROCESS,
    host=host,
    port=int(port),
    selector=selector,
    # A long wait for the first flags, because the machine may be busy.
    deadline_ms=10_000,
    **certificates,
)
api.set_provider_and_wait(provider)
client = api.get_client()
value, evaluations = None, 0
while True:
    details = client.get_boolean_details(flag, None)
    evaluations += 1
    if details.value != value:
        at_ms = time.time() * 1000
        value, scope = details.value, details.flag_metadata.get("scope")
        print(json.dumps({"value": value, "scope": scope, "at_ms": at_ms, "evaluations": evaluations}), flush=True)
    time.sleep(int(os.environ["PAUSE_MS"]) / 1000)
