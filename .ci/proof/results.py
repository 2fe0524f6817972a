"""Keeps the last result of each part in a page of the manual, so that parts can run on different days and machines."""

import re
from dataclasses import astuple, dataclass
from enum import StrEnum
from pathlib import Path

PAGE = Path("docs/proof/results.md")
HEADER = """\
# Results of the proof

[`just proof`](../releasing.md#the-proof) writes this page. A result counts only for the [sources](../releasing.md#the-sources) that it names.

| Part | Outcome | Release | Sources | Date | Seconds | Remarks |
|---|---|---|---|---|---|---|
"""


class ProofError(Exception):
    """The proof cannot go on. The message names the way out."""


class Outcome(StrEnum):
    PASSED = "passed"
    SKIPPED = "SKIPPED"
    INCONCLUSIVE = "INCONCLUSIVE"
    FAILED = "FAILED"


@dataclass(frozen=True)
class Result:
    outcome: Outcome
    release: str
    sources: str
    date: str
    seconds: int
    remarks: str


def load() -> dict[str, Result]:
    if not PAGE.exists():
        return {}
    text = PAGE.read_text(encoding="utf-8", errors="replace")
    if not text.startswith(HEADER):
        raise ProofError(f"{PAGE} lacks its header: restore it with git, or delete it to repeat all parts")
    results = {}
    for row in text.removeprefix(HEADER).strip().splitlines():
        try:
            name, result = parse_row(row)
        except ValueError as error:
            raise ProofError(f"{PAGE} has a damaged row: fix or delete `{row}`") from error
        # After a merge, an older pass could hide a failure.
        if name in results:
            raise ProofError(f"{PAGE} has two rows of {name}: delete the older one")
        results[name] = result
    return results


def record(name: str, result: Result) -> None:
    """Drops the results of other sources, so that the page describes one candidate."""
    results = {part: kept for part, kept in load().items() if kept.sources == result.sources} | {name: result}
    PAGE.parent.mkdir(parents=True, exist_ok=True)
    # A kill must leave a whole page.
    draft = PAGE.with_suffix(".new")
    draft.write_text(HEADER + "".join(format_row(*entry) for entry in results.items()), encoding="utf-8")
    draft.replace(PAGE)


def parse_row(row: str) -> tuple[str, Result]:
    _, name, outcome, release, sources, date, seconds, remarks, _ = (cell.strip() for cell in row.split("|"))
    if not re.fullmatch(r"[0-9a-f]{7,}", sources):
        raise ValueError("the row names no sources")
    return name, Result(Outcome(outcome), release, sources, date, int(seconds), remarks)


def format_row(name: str, result: Result) -> str:
    cells = (str(cell).replace("|", "&#124;") for cell in (name, *astuple(result)))
    return f"| {' | '.join(cells)} |\n"
