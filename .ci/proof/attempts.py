"""Keeps each attempt at a part in a tracked file, so that parts can run on different days and machines."""

import json
from dataclasses import asdict, dataclass, fields
from enum import StrEnum
from pathlib import Path

from checkout import ProofError

FILE = Path("docs/proof/parts.json")


class Outcome(StrEnum):
    PASSED = "passed"
    PARTLY = "PARTLY"
    """It passed what it ran, and skipped a portion."""
    SKIPPED = "SKIPPED"
    INCONCLUSIVE = "INCONCLUSIVE"
    FAILED = "FAILED"
    UNFINISHED = "UNFINISHED"
    """It was interrupted, or it still runs."""


@dataclass(frozen=True)
class Attempt:
    outcome: Outcome
    commit: str
    fingerprint: str
    began: str
    seconds: int
    remarks: list[str]


def load() -> dict[str, list[Attempt]]:
    """The attempts of each part, oldest first."""
    if not FILE.exists():
        return {}
    try:
        stored = json.loads(FILE.read_bytes())
        return {name: [parse(attempt) for attempt in attempts] for name, attempts in stored.items()}
    except (ValueError, TypeError, AttributeError) as error:
        raise ProofError(f"{FILE} is damaged ({error}): restore it from git, or delete it to repeat all parts") from error


def record(name: str, attempt: Attempt) -> None:
    """Adds an attempt, or completes the one that began at the same time."""
    parts = load()
    parts[name] = [*(earlier for earlier in parts.get(name, []) if earlier.began != attempt.began), attempt]
    FILE.parent.mkdir(parents=True, exist_ok=True)
    # A kill must leave a whole file.
    draft = FILE.with_suffix(".new")
    draft.write_text(json.dumps(parts, default=asdict, indent=2, sort_keys=True) + "\n")
    draft.replace(FILE)


def parse(stored: dict[str, object]) -> Attempt:
    match stored:
        case {
            "outcome": str(outcome),
            "commit": str(commit),
            "fingerprint": str(fingerprint),
            "began": str(began),
            "seconds": int(seconds),
            "remarks": list(remarks),
        }:
            return Attempt(Outcome(outcome), commit, fingerprint, began, seconds, [str(remark) for remark in remarks])
    raise ValueError(f"an attempt needs {', '.join(field.name for field in fields(Attempt))}")
