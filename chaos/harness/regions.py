"""DNS names and distance on loopback.

Each node has its own /etc/hosts, in a mount namespace. There, the name of a distant node leads to a relay that delays all bytes.
"""

from collections.abc import Mapping, Sequence
from contextlib import ExitStack

from .needs import unshare
from .node import Node
from .relay import Relay

RoundTrips = Mapping[tuple[str, str], float]
CONTINENTS_MS: RoundTrips = {("us-east", "eu-west"): 70, ("eu-west", "ap-south"): 120, ("us-east", "ap-south"): 190}


def name_of(node: Node) -> str:
    return f"node-{node.config['node_id']}.{node.config['region']}.test"


def place(nodes: Sequence[Node], round_trips_ms: RoundTrips, relays: ExitStack) -> None:
    """Places nodes that do not run yet. Regions without a round trip reach each other directly."""
    with_hosts = [*unshare("--mount"), "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"']

    def link(near: Node, far: Node) -> str:
        """Returns the address at which the near node reaches the far one."""
        here, there = near.config["region"], far.config["region"]
        round_trip_ms = round_trips_ms.get((here, there)) or round_trips_ms.get((there, here))
        if not round_trip_ms:
            return "127.0.0.1"
        address = f"127.255.{near.config['node_id']}.{far.config['node_id']}"
        for port in range(far.port, far.port + 4):
            relays.callback(Relay(f"127.0.0.1:{port}", address, port, round_trip_ms).close)
        return address

    for near in nodes:
        hosts = near.data_dir.with_suffix(".hosts")
        hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{link(near, far)} {name_of(far)}\n" for far in nodes))
        near.in_region = [*with_hosts, str(hosts)]
        near.command[:0] = near.in_region
