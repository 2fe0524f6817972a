"""Adds an edge to the first cluster. Afterwards each machine must present its new certificate under the public name."""

import socket
import ssl

from site_of_page import Site

PAGE = "docs/tasks/renew-certificates.md"
AFTER = ["first_cluster"]
MACHINES = {"edge-1": "10.7.0.5"}
PUBLIC_NAME = "flags.example.com"
# Node 1 stands in for a TCP load balancer.
HOSTS = {PUBLIC_NAME: "10.1.0.5"}
ADDRESSES = {"node-1": "10.1.0.5", "node-2": "10.2.0.5", "node-3": "10.3.0.5"} | MACHINES

old_certificates: dict[str, bytes | None] = {}


def presented(site: Site, machine: str) -> bytes | None:
    context = ssl.create_default_context(cafile=site.home / "cluster/ca.pem")
    try:
        with (
            socket.create_connection((ADDRESSES[machine], 7400), timeout=10) as connection,
            context.wrap_socket(connection, server_hostname=PUBLIC_NAME) as secured,
        ):
            return secured.getpeercert(binary_form=True)
    except ConnectionRefusedError:
        return None


def prepare(site: Site) -> None:
    site.run(f"meridian init ./cluster --add 1=us-east/a@10.7.0.5 --role edge --public-name {PUBLIC_NAME}")
    site.run("meridian operator create edge-1 --role edge >cluster/edge-1/edge-token")
    site.run("mkdir -p /etc/meridian", on="edge-1")
    site.run("scp cluster/edge-1/* root@10.7.0.5:/etc/meridian/")
    site.run("meridian edge --config /etc/meridian/edge.toml >edge.log 2>&1 &", on="edge-1")
    site.until("the edge listens", lambda: presented(site, "edge-1"))
    old_certificates.update({machine: presented(site, machine) for machine in ADDRESSES})


def check(site: Site) -> None:
    for machine in ADDRESSES:
        renewed = ssl.PEM_cert_to_DER_cert((site.home / f"cluster/{machine}/public.pem").read_text())
        assert renewed != old_certificates[machine], f"{machine} has no new certificate"
        site.until(f"{machine} presents it", lambda machine=machine, renewed=renewed: presented(site, machine) == renewed)
