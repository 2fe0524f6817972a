import json
import shutil

from site_of_page import Skipped

PAGE = "docs/tasks/ship-from-git.md"
AFTER = ["first_cluster"]


def prepare(site):
    if not shutil.which("git"):
        raise Skipped("git is not installed")
    site.run("git config --global user.name you && git config --global user.email you@example.com")


def stop_outlasts_an_apply(site):
    site.run("meridian apply configs")
    assert "flag/banner" in site.run("meridian flag list shop/staging --off")


def check(site):
    flag = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": "on"}
    assert json.loads(site.run("meridian get shop/staging 2>/dev/null")) == {"flags": {"checkout": flag, "banner": flag}}
    assert site.run("meridian pin list shop/staging") == "no pins\n"


BEFORE_COMMAND = {"flag resume": stop_outlasts_an_apply}
