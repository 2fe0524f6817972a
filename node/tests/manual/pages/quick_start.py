from pages._dev import AROUND_A_HALT, STATSIG, check_nothing_is_left
from site_of_page import Site

PAGE = "docs/guide/quick-start.md"
PIP = [STATSIG]
HAS_ELECTIONS = True


def check_application_saw_only_the_stop(site: Site) -> None:
    assert site.jobs().splitlines()[-2:] == ["checkout: True", "checkout: False"], site.jobs()


BEFORE_COMMAND = {"kill -CONT": check_application_saw_only_the_stop}
AFTER_COMMAND = AROUND_A_HALT

check = check_nothing_is_left
