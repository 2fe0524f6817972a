from pages._mistakes import provoke

PAGE = "docs/tasks/replace-a-lost-node.md"
AFTER = ["first_cluster"]


def prepare(site):
    """Node 3 comes back from a power cut with an empty disk."""
    site.power_off("node-3")
    site.run("rm -r /var/lib/meridian/*; systemctl start meridian || true", on="node-3")
    provoke(site, PAGE, "journalctl --unit meridian", "its disk was wiped or replaced", on="node-3")
    # The leader takes some seconds to call a node silent, and an operator takes longer.
    site.until("node 3 counts as silent", lambda: "error:" not in site.run("meridian member remove 3 --dry-run || true"))
    provoke(site, PAGE, "meridian member remove 2", "node 2 still answers")
    provoke(site, PAGE, "meridian init cluster --add 3=ap-south/a@10.3.0.5", "node id 3 is taken")


def start_on_the_old_data(site):
    site.run("scp -r cluster/node-4 root@10.3.0.5:")
    provoke(site, PAGE, "meridian serve --config node-4/node.toml", "belongs to node 3, not 4", on="node-3")


BEFORE_COMMAND = {"mkdir /var/lib/meridian-old": start_on_the_old_data}


def check(site):
    """The new node has the data, and its vote counts."""
    site.run("systemctl stop meridian", on="node-1")
    site.run("meridian env create shop/staging")
    assert "checkout" in site.run("meridian get shop/production --endpoints https://10.3.0.5:7400")
