"""Keeps each attempt at a part in a tracked file, so that parts can run on different days and machines."""

import json
from collections import Counter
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
        stored = json.loads(FILE.read_bytes(), object_pairs_hook=refuse_repeated_keys)
        # A merge of two machines' results can put an older pass after a failure.
        return {name: sorted(map(parse, attempts), key=lambda attempt: attempt.began) for name, attempts in stored.items()}
    except (ValueError, TypeError, AttributeError) as error:
        advice = "mend it, and after a merge keep the attempts of both sides; or delete it to repeat all parts"
        raise ProofError(f"{FILE} is damaged ({error}): {advice}") from error


def refuse_repeated_keys(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """The parser would keep only the last value, which can hide a failure."""
    for key, count in Counter(key for key, _ in pairs).items():
        if count > 1:
            raise ValueError(f"`{key}` stands {count} times in one object")
    return dict(pairs)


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
