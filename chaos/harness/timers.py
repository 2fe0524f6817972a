"""The deadline and the Raft timers of tests. They are in timers.json, because the tests in JavaScript read them too."""

import json
from collections.abc import Mapping
from pathlib import Path

Timers = Mapping[str, int]

SOURCE = json.loads(Path(__file__).with_suffix(".json").read_text())
# Only a failing test reaches it.
PATIENCE_S: int = SOURCE["deadline_s"]
COMMAND_DEADLINE = {"MERIDIAN_DEADLINE": f"{PATIENCE_S}s"}
# With it, a command waits for a stalled node. A command that must leave a frozen node goes without it.
ATTEMPT_TIMEOUT = {"MERIDIAN_ATTEMPT_TIMEOUT": f"{SOURCE['attempt_timeout_s']}s"}
NO_ELECTIONS: Timers = SOURCE["no_elections"]
# For a test that loses a leader, or that waits until a silent node counts as lost.
ELECTIONS: Timers = SOURCE["elections"]


def as_variables(timers: Timers) -> dict[str, str]:
    return {f"MERIDIAN_RAFT__{name.upper()}": str(value) for name, value in timers.items()}
