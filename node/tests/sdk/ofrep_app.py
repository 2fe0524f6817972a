#!/usr/bin/env python3
"""An application with OFREP's provider for Python, unmodified: ofrep_app.py HOST:PORT KEY FLAG

It prints a JSON line when it has started and whenever the flag has another `value`. Its own default is null.
"""

import json
import logging
import re
import sys
import time

from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider
from openfeature.evaluation_context import EvaluationContext

address, key, flag = sys.argv[1:]
# The SDK logs a traceback for each request to a dead node.
logging.disable()
api.set_provider(OFREPProvider(f"http://{address}", headers_factory=lambda: {"Authorization": f"Bearer {key}"}, timeout=60))
value = "not yet known"
while True:
    now = api.get_client().get_boolean_details(flag, None, EvaluationContext("ann", {"plan": "staff"}))
    # A node on a busy machine sheds evaluations.
    if now.value != value and not re.search("Rate limited|TooManyRequests", now.error_message or ""):
        value = now.value
        print(json.dumps({"value": value, "error": now.error_message}), flush=True)
    time.sleep(0.2)
