"""Founds a cluster of `meridian serve` processes."""

import hashlib
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from .client import TOKEN
from .node import CLUSTER_ID, Node
from .regions import RoundTrips, name_of, place


@contextmanager
def cluster(nodes: Sequence[Node], *, tls: bool = False, round_trips_ms: RoundTrips | None = None) -> Iterator[None]:
    """Runs the nodes of `Node.voters`, and fails if one crashes. With `round_trips_ms`, even empty, they have DNS names."""
    hosts = {node: "127.0.0.1" if round_trips_ms is None else name_of(node) for node in nodes}
    founders = [founder(node, host) for node, host in hosts.items()]
    auth = {"operator_token_sha256": [hashlib.sha256(TOKEN.encode()).hexdigest()]}
    for node in nodes:
        node.config |= {"insecure": not tls, "founders": founders, "auth": auth | node.config.get("auth", {})}
        node.config["listen"]["peer"] = node.peer
    if tls:
        certify(hosts, nodes[0].data_dir.with_name("certificates"))
    with ExitStack() as stack:
        if round_trips_ms is not None:
            place(nodes, round_trips_ms, stack)
        for node in nodes:
            stack.enter_context(node)
        for node in nodes:
            node.wait_until_ready()
        yield
        for node in nodes:
            node.check_no_crash()


@contextmanager
def lone_node(binary: str, project: str, **config: Any) -> Iterator[Node]:
    """Runs a cluster of one node, with an empty project."""
    with tempfile.TemporaryDirectory() as directory:
        [node] = Node.voters([binary], Path(directory), **config)
        with cluster([node]):
            node.meridian("project", "create", project)
            yield node


def founder(node: Node, host: str) -> dict[str, object]:
    identity = {key: node.config[key] for key in ("node_id", "region", "zone")}
    return identity | {"grpc": f"{host}:{node.port}", "peer": f"{host}:{node.port + 1}"}


def certify(hosts: dict[Node, str], directory: Path) -> None:
    names = [f"--node={node.config['node_id']}={host}" for node, host in hosts.items()]
    next(iter(hosts)).meridian("cert", "dev", "--dir", directory, "--cluster-id", CLUSTER_ID, *names)
    for node, host in hosts.items():
        own, ca = directory / f"node-{node.config['node_id']}", f"{directory}/ca.pem"
        node.config["tls"] = {"certificate_file": f"{own}/public.pem", "key_file": f"{own}/public-key.pem"}
        node.config["peer_tls"] = {"certificate_file": f"{own}/peer.pem", "key_file": f"{own}/peer-key.pem", "ca_file": ca}
        node.environment |= {"MERIDIAN_ENDPOINTS": f"https://{host}:{node.port}", "MERIDIAN_CA": ca}
