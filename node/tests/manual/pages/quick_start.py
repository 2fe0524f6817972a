import re

import compare
from pages._dev import AROUND_A_HALT, STATSIG, check_nothing_is_left
from site_of_page import Site

PAGE = "docs/guide/quick-start.md"
PIP = [STATSIG]
HAS_ELECTIONS = True

# The agent moves to the first node that it finds fresh, which depends on when the election ends.
compare.VOLATILE.append((re.compile(r"following endpoint=127\.0\.0\.1:74[12]0"), "following ANOTHER NODE"))


def check_application_saw_only_the_stop(site: Site) -> None:
    assert site.jobs().splitlines()[-2:] == ["checkout: True", "checkout: False"], site.jobs()


BEFORE_COMMAND = {"kill -CONT": check_application_saw_only_the_stop}
AFTER_COMMAND = AROUND_A_HALT

check = check_nothing_is_left
