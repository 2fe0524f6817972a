"""What the pages that use `meridian dev` have in common."""

import json
import re
from pathlib import Path

import compare
from site_of_page import Site

SAMPLE = Path(__file__).parents[3] / "src/commands/dev/sample.statsig.json"
FLAGD = ["openfeature-provider-flagd==0.6.1", "openfeature-sdk==0.11.0"]

# Commands need the shipped timeouts to leave a frozen node.
AROUND_A_HALT = {
    "kill -STOP": lambda site: site.run("export -n MERIDIAN_ATTEMPT_TIMEOUT"),
    "kill -CONT": lambda site: site.run("export MERIDIAN_ATTEMPT_TIMEOUT"),
}

# The pages show the versions of a new cluster, and each earlier page has added some.
compare.VOLATILE.append((re.compile(r"\b(version|term) \d+"), r"\1 N"))


def start_dev(site: Site) -> None:
    """For a page that takes a running cluster for granted. It keeps the one that an earlier page has started."""
    if site.run('echo "${MERIDIAN_ENDPOINTS-}"').strip():
        return
    terminal = site.open_terminal("meridian dev")
    site.until("`meridian dev` is ready", lambda: "export MERIDIAN_TOKEN" in terminal.read_text(errors="replace"))
    site.run(f"source <(grep ' export ' {terminal})")


def check_nothing_is_left(site: Site) -> None:
    """The first pages work in any order on one cluster, so each must leave it as it found it."""
    # The jobs of the next page take the same numbers and ports.
    site.run("wait")
    site.run("meridian status --wait healthy --timeout 60s")
    served = json.loads(site.run("meridian get demo/production 2>/dev/null"))
    assert served == json.loads(SAMPLE.read_text()), "the sample has changed"
    pins = json.loads(site.run("meridian pin list demo/production --output json"))["pins"]
    assert all(pin["cause"] != "off" for pin in pins), "a flag is left disabled or stopped"
    rehearsal = site.run("meridian flag disable demo/production checkout --validate-only")
    assert "ap-south" not in rehearsal, f"a policy is left: {rehearsal}"
