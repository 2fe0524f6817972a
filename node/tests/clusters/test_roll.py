"""terraform/roll.sh fails no request, survives the end of its tunnel, and leaves nothing behind."""

import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from harness import ELECTIONS, ROOT, Cluster, Node, cluster, repeating, require, until

require("jq")

# Asks the test to replace the node, and ends when it has.
REPLACE = ["sh", "-c", 'echo "$NODE" >asking && mv asking asked && while [ -e asked ]; do sleep 0.1; done']
Replace = Callable[[Node, subprocess.Popen[bytes]], None]


@pytest.fixture
def running(binary: str, tmp_path: Path) -> Iterator[Cluster[Node]]:
    with cluster(Node.voters([binary] * 3, tmp_path, raft=ELECTIONS, drain={"window_ms": 100})) as started:
        yield started


def restart(node: Node, _script: object) -> None:
    node.stop()
    node.launch()


def roll(running: Cluster[Node], replace: Replace, *words: object, **variables: str) -> tuple[int, str]:
    """Returns the script's exit code and its output."""
    environment = running.environment | {"PATH": f"{Path(running.binary).parent}:{os.environ['PATH']}"} | variables
    command = [ROOT / "terraform/roll.sh", "--timeout", "2m", "--pause", "0s", *map(str, words), "--", *REPLACE]
    asked, log = Path("asked"), Path("roll.log")
    with log.open("w") as output:
        script = subprocess.Popen(command, env=environment, stdout=output, stderr=output, start_new_session=True)
    try:
        while until(lambda: asked.exists() or script.poll() is not None, "the roll's next step") and asked.exists():
            replace(running.nodes[int(asked.read_text()) - 1], script)
            asked.unlink(missing_ok=True)
    finally:
        script.kill()
    return script.wait(), log.read_text()


def services(running: Cluster[Node]) -> list[str]:
    return [member["service"] for member in running.members()]


def test_roll_restarts_the_leader_last_and_fails_no_request(running: Cluster[Node]) -> None:
    running.meridian("project", "create", "shop")
    running.create_environment("shop/live")
    running.publish("shop/live", 0)
    running.meridian("leader", "transfer", "--to", 1)
    versions = []

    def publish_and_read() -> None:
        versions.append(running.publish("shop/live", len(versions) + 1)["version"])
        assert running.meridian("get", "shop/live", "--linearizable") == str(len(versions))

    with repeating(publish_and_read, 0.1):
        code, said = roll(running, restart)
    assert code == 0, said
    assert [line for line in said.splitlines() if line.endswith("is back")] == [f"node {it} is back" for it in (2, 3, 1)]
    assert len(versions) > 3 and versions == list(range(2, len(versions) + 2))


def test_roll_goes_on_when_its_only_endpoint_returns(running: Cluster[Node]) -> None:
    """A tunnel to a pod is like this."""

    def stop_until_missed(node: Node, _script: object) -> None:
        node.stop()
        Path("asked").unlink()
        until(lambda: "error" in Path("roll.log").read_text(), "a look of the script that fails")
        node.launch()

    code, said = roll(running, stop_until_missed, 1, MERIDIAN_ENDPOINTS=running.grpc, MERIDIAN_DEADLINE="3s")
    assert code == 0, said
    assert services(running) == ["serving"] * 3


def test_killed_roll_leaves_all_nodes_in_service(running: Cluster[Node]) -> None:
    def kill_script(node: Node, script: subprocess.Popen[bytes]) -> None:
        os.killpg(script.pid, signal.SIGKILL)
        script.wait()
        node.restart()

    assert roll(running, kill_script)[0] == -signal.SIGKILL
    until(lambda: services(running) == ["serving"] * 3, "all nodes in service")


def test_node_that_stays_down_ends_the_roll_and_comes_first_in_the_next(running: Cluster[Node]) -> None:
    running.meridian("leader", "transfer", "--to", 1)
    code, said = roll(running, lambda node, _: node.stop(), "--timeout", "10s", 1, 3)
    assert code == 1 and "stopped at node 3: its return failed" in said and "--pause 0s 3 1 -- 'sh'" in said, said

    code, said = roll(running, restart, "--timeout", "2s", 1)
    assert code == 1 and "waiting until all nodes are well failed" in said, said

    code, said = roll(running, lambda node, _: node.restart(), 2, 3)
    assert code == 0 and said.index("node 3 is back") < said.index("replacing node 2"), said


def test_drain_of_the_operator_stays_and_protects_the_majority(running: Cluster[Node]) -> None:
    running.meridian("drain", 2)
    code, said = roll(running, restart, 3)
    assert code == 1 and "too few voters are in service" in said and "replacing" not in said, said

    code, said = roll(running, restart, 2)
    assert code == 0 and "meridian undrain 2" in said, said
    assert services(running)[1] != "serving"
