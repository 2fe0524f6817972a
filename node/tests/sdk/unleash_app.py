#!/usr/bin/env python3
"""An application with Unleash's SDK for Python, unmodified.

    unleash_app.py HOST:PORT KEY polling|streaming FEATURE
    unleash_app.py HOST:PORT KEY polling|streaming -

With a feature, it prints a JSON line with its `value` when it has started and after each change. With `-`, it reads a list of
{"toggleName", "context", "variant"} from stdin, and prints the list of answers.
"""

import json
import logging
import sys
import tempfile
import threading
import time

from UnleashClient import UnleashClient
from UnleashClient.events import UnleashEventType

# The SDK logs a traceback for each request to a dead node.
logging.disable()
address, key, mode, feature = sys.argv[1:]
ready = threading.Event()
with tempfile.TemporaryDirectory() as backup:
    client = UnleashClient(
        url=f"http://{address}/api",
        app_name="shop-python",
        custom_headers={"Authorization": key},
        refresh_interval=1,
        metrics_interval=1,
        cache_directory=backup,
        experimental_mode={"type": mode},
        event_callback=lambda event: event.event_type == UnleashEventType.READY and ready.set(),
    )
    client.initialize_client()
    ready.wait()
    if feature == "-":
        answers = []
        for question in json.load(sys.stdin):
            ask = client.get_variant if question["variant"] else client.is_enabled
            answers.append(ask(question["toggleName"], question["context"]))
        print(json.dumps(answers))
        client.destroy()
        sys.exit()
    value = None
    while True:
        if (now := client.is_enabled(feature, {"userId": "ann"})) != value:
            value = now
            print(json.dumps({"value": value}), flush=True)
        time.sleep(0.05)
