"""Decides whether an output is the one that a page shows."""

import re

ELISION = "…"
# Tokens, keys, ids and digests.
RANDOM = re.compile(r"[A-Za-z0-9]{24,}|\b[0-9a-f]{8,}\b")

# What differs between two runs. Both the page and the output lose it.
VOLATILE = [
    (re.compile(pattern), name)
    for pattern, name in [
        (r"\b\d{4}-\d\d-\d\d([T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z| UTC)?)?|\b\d\d:\d\d:\d\d(\.\d+)?", "TIME"),
        (RANDOM, "RANDOM"),
        (r"(?<![\w.])(\d+(\.\d+)? ?(ms|µs|s|min|m|h|d)(?![a-z]) ?)+", "DURATION "),
        (r"\b\d+(\.\d+)? ?([KMGT]i?B|kB)\b", "SIZE"),
        (r"\b(answered by|led by|leader is|leader:?) node \d+", r"\1 node N"),
        (r"\bnode \d+ (leads|is the leader)\b", r"node N \1"),
        (r"\bleads term \d+", "leads term N"),
    ]
]
# Columns of tables that count Raft's work or the clients of the moment.
VOLATILE_COLUMNS = {"TERM", "APPLIED", "LAG", "STREAMS"}


def normalised(lines: list[str]) -> list[str]:
    header: list[str] = []
    result = []
    for line in filter(str.strip, lines):
        cells = re.split(r"\s{2,}", line.strip())
        if len(cells) > 1 and line.isupper():
            header = cells
        elif len(cells) == len(header):
            cells = [normalised_cell(column, cell) for column, cell in zip(header, cells, strict=True)]
        line = " ".join(cells)
        for pattern, name in VOLATILE:
            line = pattern.sub(name, line)
        result.append(" ".join(line.split()))
    return result


def normalised_cell(column: str, cell: str) -> str:
    if column in VOLATILE_COLUMNS and cell.isdigit():
        return "N"
    return "voter" if (column, cell) == ("ROLE", "leader") else cell


def line_matches(shown: str, printed: str) -> bool:
    parts = [re.escape(part.strip()) for part in shown.split(ELISION)]
    return re.fullmatch(".*".join(parts), printed) is not None


def lines_match(shown: list[str], printed: list[str]) -> bool:
    # The numbers of printed lines that the shown lines so far can stand for.
    ends = {0}
    for line in shown:
        if line == ELISION and ends:
            ends = set(range(min(ends), len(printed) + 1))
        else:
            ends = {end + 1 for end in ends if end < len(printed) and line_matches(line, printed[end])}
    return len(printed) in ends


def lines_among(shown: list[str], printed: list[str]) -> int | None:
    """How many printed lines it takes to find the shown ones in their order."""
    rest = enumerate(printed, 1)
    taken: int | None = 0
    for line in shown:
        if line != ELISION and taken is not None:
            taken = next((number for number, candidate in rest if line_matches(line, candidate)), None)
    return taken


def match(shown: list[str], of_command: list[str], of_jobs: list[str]) -> int | None:
    """A page shows the whole output of a command, and then some lines of jobs. Returns how many of these it has used up."""
    shown, of_command, of_jobs = normalised(shown), normalised(of_command), normalised(of_jobs)
    for split in range(len(shown), -1, -1):
        if lines_match(shown[:split], of_command) and (taken := lines_among(shown[split:], of_jobs)) is not None:
            return taken
    return None


def real_values(shown: list[str], printed: list[str]) -> dict[str, str]:
    """What this run has printed in place of each random value of the page. The reader copies these into later commands."""
    values = {}
    rest = iter(printed)
    for line in filter(RANDOM.search, shown):
        plain = normalised([line])[0]
        real = next((other for other in rest if other.strip() and line_matches(plain, normalised([other])[0])), "")
        values |= zip(RANDOM.findall(line), RANDOM.findall(real), strict=False)
    return values


def first_missing(shown: list[str], printed: list[str]) -> str | None:
    lines = [line for line in shown if line.strip()]
    pairs = zip(lines, normalised(lines), strict=True)
    return next((line for line, plain in pairs if lines_among([plain], normalised(printed)) is None), None)
