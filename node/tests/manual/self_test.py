"""Shows that the typist fails on wrong pages, and passes right ones."""

import math
import sys
from pathlib import Path

from page import PageError, steps_of
from site_of_page import Site
from typist import Typist

TABLE = r"printf 'ID  ROLE    TERM\n1   voter   7\n2   leader  7\n'"

# A console block, and the beginning of its failure.
CASES = [
    ("$ echo one; echo two\none\ntwo", None),
    ("$ echo one\ntwo", "2: the output lacks `two`"),
    ("$ echo one; echo two\none", "2: the output has further lines"),
    ("$ echo one; echo two\ntwo\none", "2: the output has further lines, or another order"),
    ("$ true\n$ echo warning >&2", "3: the output has further lines"),
    ("$ seq 5\n1\n…\n5", None),
    ("$ seq 5\n1\n…\n4", "2: the output has further lines"),
    ("$ echo version 12 of 13\nversion … of 13", None),
    ("$ echo version 12\nversion 13", "2: the output lacks"),
    ("$ echo took 1m 3s at 2031-01-02T03:04:05Z\ntook 20ms at 2026-12-28T23:00:00Z", None),
    (f"$ {TABLE}\nID  ROLE  TERM\n1  leader  1\n2  voter  1", None),
    (f"$ {TABLE}\nID  ROLE  TERM\n1  leader  1\n2  learner  1", "2: the output lacks `2  learner  1`"),
    ("$ false", "2: the command exits with 1"),
    ("$ echo error: no; false\nerror: no", None),
    ("$ echo error: no\nerror: no", "2: the command exits with 0"),
    ("$ (exit 10)\n$ echo $?\n10", None),
    ("$ (exit 11)\n$ echo $?\n10", "3: the output lacks `10`"),
    ("$ cat <<EOF | \\\n  rev\nab\nEOF\nba", None),
    # A second try would succeed, but a command that writes gets none.
    ("$ test -e tried || { touch tried; false; }", "2: the command exits with 1"),
    ("$ { sleep 0.3; echo late >file; } &\n$ cat file\nlate", None),
    ("$ { sleep 0.3; echo first; echo noise; echo second; } &\nfirst\n$ echo own\nown\nsecond", None),
    ("$ echo once &\nonce\n$ true\nonce", "4: the output lacks `once`"),
    ("$ echo ready; sleep 600    # keeps running\nready", None),
    ("$ echo '  export A=7'\nexport A=7\n```\n\nPaste the `export` line.\n\n```console\n$ echo $A\n7", None),
    ("$ true\n```\n\nSave this as `a.txt`:\n\n```text\nsaved\n```\n\n```console\n$ cat a.txt\nsaved", None),
    ("$ echo id $(printf %08x 7)\nid 1234abcd\n$ test 1234abcd -eq 7", None),
    ("no prompt", "2: a console block begins with a prompt"),
    # It comes last, because the typist waits for nothing once such a command has ended.
    ("$ echo broken    # keeps running\nready", "2: the output lacks `ready`"),
]

site = Site(Path(sys.argv[1]), Path(sys.argv[2]), machines={}, hosts={}, wheels=Path())
# A wrong page must fail without a deadline, because its processes have ended.
typist = Typist(site, patience_s=math.inf)
for block, expected in CASES:
    try:
        for step in steps_of(f"```console\n{block}\n```\n"):
            typist.take(step)
    except PageError as error:
        assert expected and str(error).startswith(expected), f"{block}\nfails with {error}"
    else:
        assert not expected, f"{block}\npasses, but should fail with {expected}"
