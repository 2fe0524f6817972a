"""DNS names and distance on one machine.

Each node has its own /etc/hosts, in a mount namespace. There, the name of a distant node has an address whose packets are delayed.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

from .needs import unshare
from .node import Node
from .packets import address_at

RoundTrips = Mapping[tuple[str, str], int]
CONTINENTS_MS: RoundTrips = {("us-east", "eu-west"): 70, ("eu-west", "ap-south"): 120, ("us-east", "ap-south"): 190}


def name_of(node: Node) -> str:
    return f"node-{node.config['node_id']}.{node.config['region']}.test"


def at_distances(hosts_file: Path, round_trips_ms: Mapping[str, int]) -> list[str]:
    """Returns the words before a command for which each of these names is so far away."""
    lines = (f"{address_at(round_trip_ms)} {name}\n" for name, round_trip_ms in round_trips_ms.items())
    hosts_file.write_text("127.0.0.1 localhost\n" + "".join(lines))
    return [*unshare("--mount"), "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(hosts_file)]


def place(nodes: Sequence[Node], round_trips_ms: RoundTrips) -> None:
    """Places nodes that do not run yet. Regions without a round trip reach each other directly."""

    def between(near: Node, far: Node) -> int:
        here, there = near.config["region"], far.config["region"]
        return round_trips_ms.get((here, there)) or round_trips_ms.get((there, here), 0)

    for near in nodes:
        near.in_region = at_distances(near.data_dir.with_suffix(".hosts"), {name_of(far): between(near, far) for far in nodes})
        near.command[:0] = near.in_region
