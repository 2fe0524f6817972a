from pages._dev import check_nothing_is_left
from site_of_page import Site

PAGE = "docs/guide/quick-start.md"
PIP = ["statsig-python-core==0.24.2"]
HAS_ELECTIONS = True


def check_application_saw_only_the_stop(site: Site) -> None:
    assert site.jobs().splitlines()[-2:] == ["checkout: True", "checkout: False"], site.jobs()


BEFORE_COMMAND = {"kill -CONT": check_application_saw_only_the_stop}
# Commands need the shipped timeouts to leave the frozen node.
AFTER_COMMAND = {
    "kill -STOP": lambda site: site.run("export -n MERIDIAN_ATTEMPT_TIMEOUT"),
    "kill -CONT": lambda site: site.run("export MERIDIAN_ATTEMPT_TIMEOUT"),
}

check = check_nothing_is_left
