"""What the vendors' servers have in common."""

import json
from pathlib import Path

from harness import loopback

INSTALL = str(Path(__file__).with_name("install.sh"))


def request(address, path, key=None, body=None):
    """The JSON of a successful answer, or None."""
    headers = {"content-type": "application/json"} | ({"authorization": key} if key else {})
    try:
        response = loopback.request(address, path, body and json.dumps(body), headers)
    except ConnectionError:
        return None
    return json.loads(response.text) if response.status == 200 else None
