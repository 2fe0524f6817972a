"""Adds two edges to the first cluster. Afterwards the stolen files must open nothing, and the directory must still add a node."""

PAGE = "docs/tasks/stolen-machine.md"
AFTER = ["first_cluster"]
HAS_ELECTIONS = True
MACHINES = {"edge-1": "10.7.0.5", "edge-2": "10.8.0.5"}

SHOW_STOLEN_CERTIFICATE = (
    "curl --silent --show-error --cacert cluster/ca.pem --cert stolen/peer.pem --key stolen/peer-key.pem "
    "https://node-1.acme.meridian:7401 --resolve node-1.acme.meridian:7401:10.1.0.5"
)


def succeeds(site, command):
    return "succeeds" in site.run(f"{command} >/dev/null 2>&1 && echo succeeds || true")


def is_ready(site, edge):
    return succeeds(site, f"curl --fail --cacert cluster/ca.pem https://{MACHINES[edge]}:7402/readyz")


def prepare(site):
    for edge, address in MACHINES.items():
        site.run(f"meridian init cluster --add {edge[-1]}=us-east/a@{address} --role edge")
        site.run(f"meridian operator create {edge} --role edge >cluster/{edge}/edge-token")
        site.run(f"scp -r cluster/{edge} root@{address}:/etc/meridian")
        site.run("meridian edge --config /etc/meridian/edge.toml >edge.log 2>&1 &", on=edge)
        site.until(f"{edge} is ready", lambda edge=edge: is_ready(site, edge))
    site.run("cp -r cluster/node-3 stolen")
    assert succeeds(site, SHOW_STOLEN_CERTIFICATE)


def check(site):
    assert not succeeds(site, SHOW_STOLEN_CERTIFICATE)
    assert not is_ready(site, "edge-2")
    assert "edge-2" not in site.run("meridian operator list")
    site.run("meridian key create shop/production >late.key")
    read = "meridian get shop/production --endpoints https://10.7.0.5:7400 --token-file late.key"
    site.until("edge 1 follows", lambda: succeeds(site, read))
    site.run("meridian init cluster --add 4=ap-south/a@10.3.0.6")
    site.run("meridian member remove 4 --force")
