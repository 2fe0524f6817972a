import re

import compare
from pages._dev import AROUND_A_HALT, FLAGD, check_nothing_is_left
from site_of_page import Site

PAGE = "docs/guide/first-flag.md"
PIP = FLAGD
HAS_ELECTIONS = True

# The agent moves to the first node that it finds fresh, which depends on when the election ends.
compare.VOLATILE.append((re.compile(r"following endpoint=127\.0\.0\.1:74[12]0"), "following ANOTHER NODE"))


def check_application_saw_only_the_changes(site: Site) -> None:
    assert re.findall(r"(?m)^(\d+) of 100 users", site.jobs()) == ["8", "48", "0"], site.jobs()


BEFORE_COMMAND = {"kill -CONT": check_application_saw_only_the_changes}
AFTER_COMMAND = AROUND_A_HALT

check = check_nothing_is_left
