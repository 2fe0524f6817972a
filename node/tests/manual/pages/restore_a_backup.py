"""A flag is stopped after the backup, so the restore has something to lose. An edge keeps that version."""

import json

from page import OPERATOR
from site_of_page import Site

PAGE = "docs/tasks/restore-a-backup.md"
AFTER = ["first_cluster", "edge"]
EDGE = 7


def prepare(site: Site) -> None:
    site.run("meridian key create shop/production >before-backup.key")


def change_after_backup(site: Site) -> None:
    site.run("meridian flag stop shop/production checkout")
    site.until("the edge has the stop", lambda: read(site, EDGE) != read_published(site))


def assert_refused(site: Site, command: str, message: str, on: str = OPERATOR) -> None:
    refusal = site.run(f"! {command}", on=on)
    assert message in refusal, refusal


def restore_twice(site: Site) -> None:
    assert_refused(site, "meridian restore acme.backup --config /etc/meridian/node.toml", "holds a node's data", on="node-1")


def add_node_with_old_data(site: Site) -> None:
    """The operator has left step 2 out on node 2, and then takes the page's way out."""
    empty = "systemctl stop meridian && rm -r /var/lib/meridian"
    site.run(f"{empty} && cp -a /var/lib/meridian-old /var/lib/meridian && systemctl start meridian", on="node-2")
    assert_refused(site, "meridian member add 10.2.0.5:7401", "has data from another bootstrap of this cluster")
    site.run(f"{empty} && systemctl start meridian", on="node-2")


def read(site: Site, node: int) -> object:
    options = f'--endpoints https://10.{node}.0.5:7400 --token "$(cat before-backup.key)"'
    return json.loads(site.run(f"meridian get shop/production {options} 2>/dev/null"))


def read_published(site: Site) -> object:
    return json.loads((site.home / "flags.json").read_text())


def backup_is_served_and_locked(site: Site) -> None:
    for node in [1, 2, 3]:
        assert read(site, node) == read_published(site), f"node {node} does not serve the document of the backup"
    assert_refused(site, "meridian publish shop/production flags.json --format flagd", "is locked")
    site.until("the edge has reconnected", lambda: "checkout" in site.run("meridian reconcile --dry-run || true"))


def check(site: Site) -> None:
    """The votes are real if the cluster survives the loss of the restored node."""
    site.power_off("node-1")
    site.run("meridian flag resume shop/production checkout --deadline 60s")


AFTER_COMMAND = {"meridian backup acme.backup": change_after_backup, "meridian restore": restore_twice}
BEFORE_COMMAND = {"member add 10.2.0.5": add_node_with_old_data, "meridian reconcile": backup_is_served_and_locked}
