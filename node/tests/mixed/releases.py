"""What the tests of two releases share."""

import re
import subprocess

from harness.client import Client
from harness.node import Node


def state_version(program: str) -> int:
    """The newest one that the program knows."""
    return int(re.findall(r"state (\d+)", subprocess.check_output([program, "--version"], text=True))[0])


def state_version_of_cluster(admin: Client) -> int:
    return int(admin.run("pin", "list")["state_version"])


def make_leader(node: Node) -> None:
    node.meridian("status", "--wait=healthy", "--timeout=120s")
    node.meridian("leader", "transfer", "--to", node.config["node_id"])
    assert node.metrics()["meridian_raft_is_leader"]


def replace_program(node: Node, program: str) -> None:
    """Restarts the node with the program, and without its `max_state_version`. It does not wait, because a drained node is never ready."""
    node.stop()
    node.config.pop("max_state_version", None)
    node.command[0] = program
    node.launch()
