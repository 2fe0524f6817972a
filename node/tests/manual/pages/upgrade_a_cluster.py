"""Founds the first cluster again as the earlier release, and reads and publishes during the roll.

MERIDIAN_EARLIER names that release's program, such as the one that chaos/previous.sh builds. Without it, this program
stands in for it, held at the earlier state version.
"""

import os
import re
import shutil
from pathlib import Path

from site_of_page import Site

PAGE = "docs/operations/upgrading.md"
AFTER = ["first_cluster"]
NODES = ["node-1", "node-2", "node-3"]
ROOT = Path(__file__).parents[4]
# The column `state` in the page's table of releases.
*_, EARLIER_STATE_VERSION, STATE_VERSION = re.findall(r"(?m)^\| [\d.]+ \| \S+ \| \d+ \| \d+ \| (\d+)", (ROOT / PAGE).read_text())

TRAFFIC = """
round=0
until [ -e rolled ]; do
    round=$((round + 1))
    meridian publish shop/traffic - --format json --deadline 60s <<<"[$round]" || exit
    meridian get shop/production --deadline 60s || exit
    sleep 2
done
"""


def install_earlier(site: Site, node: str) -> None:
    if "MERIDIAN_EARLIER" in os.environ:
        site.run(f"ln -sf {site.work}/bin/earlier /usr/bin/meridian", on=node)
    else:
        site.run(f"echo MERIDIAN_MAX_STATE_VERSION={EARLIER_STATE_VERSION} >/etc/meridian/environment", on=node)


def install_new(site: Site, node: str) -> None:
    site.run(f"ln -sf {site.work}/bin/meridian /usr/bin/meridian && rm -f /etc/meridian/environment", on=node)


def wait_until_healthy(site: Site) -> None:
    site.run("meridian status --wait healthy --timeout 2m")


def prepare(site: Site) -> None:
    shutil.copy(ROOT / "terraform/roll.sh", site.home)
    if earlier := os.environ.get("MERIDIAN_EARLIER"):
        shutil.copy(earlier, site.work / "bin/earlier")
    for node in NODES:
        site.run("systemctl stop meridian && rm -r /var/lib/meridian", on=node)
        install_earlier(site, node)
    for node in NODES:
        site.run("systemctl start meridian", on=node)
    wait_until_healthy(site)
    site.run("meridian project create shop && meridian env create shop/production && meridian env create shop/traffic")
    site.run("meridian publish shop/production flags.json --format flagd")


def begin_roll(site: Site) -> None:
    for node in NODES:
        install_new(site, node)
    # The page shows the order in which node 1 leads.
    site.run("meridian leader transfer --to 1")
    (site.home / "traffic.sh").write_text(TRAFFIC)
    site.run("bash traffic.sh >traffic.log 2>&1 & traffic=$!")


def end_roll(site: Site) -> None:
    site.run('touch rolled; wait "$traffic" || { tail traffic.log; false; }')
    go_back_and_forth(site, "node-3")


def go_back_and_forth(site: Site, node: str) -> None:
    """The way back is still open, and one earlier node keeps it open."""
    install_earlier(site, node)
    site.run("systemctl restart meridian", on=node)
    wait_until_healthy(site)
    if STATE_VERSION != EARLIER_STATE_VERSION:
        refusal = site.run("! meridian upgrade finish --output json")
        assert '"reason":"upgrade-needed"' in refusal, refusal
    install_new(site, node)
    site.run("systemctl restart meridian", on=node)
    wait_until_healthy(site)


BEFORE_COMMAND = {"roll.sh": begin_roll}
AFTER_COMMAND = {"roll.sh": end_roll}
