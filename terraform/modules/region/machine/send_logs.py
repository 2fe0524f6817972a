#!/usr/bin/env python3
"""Sends new journal entries of Meridian's units to CloudWatch Logs: meridian-send-logs GROUP STREAM.

The cursor moves only after AWS has accepted a batch, so a failure loses nothing. Every image has Python, because cloud-init needs it.
"""

import itertools
import json
import subprocess
import sys
import tempfile
from pathlib import Path

CURSOR = Path("/etc/meridian/log-cursor")
# PutLogEvents takes 1 MiB, counts 26 more bytes for each event, and refuses a batch that spans more than a day.
EVENTS, EVENT_BYTES, DAY_MS = 250, 4096, 86_400_000


def send_batch(aws: "list[str]") -> bool:
    """Returns whether more entries may be waiting."""
    cursor = CURSOR.read_text() if CURSOR.exists() else ""
    if not cursor:
        # This fails if the stream exists. Any other cause also fails the next call.
        subprocess.run(["aws", "logs", "create-log-stream", *aws], check=False)
    # --after-cursor skips an unrelated entry if the journal has dropped the one at the cursor.
    read = ["journalctl", "--unit=meridian*", "--output=json", "--all", *([f"--cursor={cursor}"] if cursor else [])]
    with subprocess.Popen(read, stdout=subprocess.PIPE) as journal:
        lines = list(itertools.islice(journal.stdout or [], EVENTS))
        journal.terminate()
    events = []
    for entry in [entry for entry in map(json.loads, lines) if entry["__CURSOR"] != cursor]:
        text = entry.get("MESSAGE") or " "
        # The journal gives text with control characters as a list of bytes.
        message = (text.encode() if isinstance(text, str) else bytes(text))[:EVENT_BYTES].decode(errors="ignore")
        events.append((int(entry["__REALTIME_TIMESTAMP"]) // 1000, message or " ", entry["__CURSOR"]))
    events = list(itertools.takewhile(lambda event: abs(event[0] - events[0][0]) < DAY_MS // 2, events))
    if not events:
        return False
    with tempfile.NamedTemporaryFile("w") as file:
        json.dump([{"timestamp": at, "message": text} for at, text, _ in sorted(events, key=lambda event: event[0])], file)
        file.flush()
        put = ["aws", "logs", "put-log-events", *aws, "--log-events", f"file://{file.name}"]
        if subprocess.run(put, stdout=subprocess.DEVNULL, check=False).returncode:
            sys.exit("cannot send the journal to CloudWatch Logs")
    CURSOR.write_text(events[-1][2])
    return len(lines) == EVENTS


if __name__ == "__main__":
    while send_batch(["--log-group-name", sys.argv[1], "--log-stream-name", sys.argv[2]]):
        pass
