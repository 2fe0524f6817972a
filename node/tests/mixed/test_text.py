"""Commands, agents and edges from before the format `text`, beside a node that serves one."""

import pytest
from harness.checks import until
from harness.client import Client
from harness.loopback import request
from harness.node import NO_SHEDDING, Node

NOT_FOUND = 3
NOT_IN_TIME = 11


def test_older_programs_go_on_beside_a_text(start_node, words, tmp_path, keep):
    node = start_node()
    older = Client(words[0], node.grpc)
    if older.call("publish", "shop/none", "-", "--format", "text", code=None).returncode == NOT_FOUND:
        pytest.skip("the earlier release knows the format")
    keys = {name: node.create_environment(f"shop/{name}") for name in ("file", "live")}
    token = node.run("operator", "create", "edge", "--role", "edge")["token"]
    edge = Node.edge(older, tmp_path / "edge", token, limits=NO_SHEDDING)
    agents = {name: Node.agent(older, tmp_path / name, key, limits=NO_SHEDDING) for name, key in keys.items()}
    for name in keys:
        older.publish(f"shop/{name}", "[1]")
    for follower in edge, *agents.values():
        keep(follower).wait_until_ready()

    def served(follower, name):
        path = f"/v1/projects/shop/environments/{name}/config"
        return request(follower.http, path, headers={"authorization": f"Bearer {keys[name]}"}).text

    def publish_text():
        return node.call("publish", "shop/file", "-", "--format", "text", "--accept", "format", stdin="[2]", code=None)

    assert "the edge at 127.0.0.1" in publish_text().stderr
    edge.stop()
    until(lambda: publish_text().returncode == 0, "the node forgets the edge", interval_s=1)

    until(lambda: "upgrade the agent" in agents["file"].log.read_text(), "the reason")
    wait = "publish shop/file - --format text --wait clients:100% --wait-for 2s"
    node.call(*wait.split(), stdin="[2]", code=NOT_IN_TIME)

    # The node stores the same bytes once, here as a text.
    older.publish("shop/live", "[2]")
    until(lambda: served(agents["live"], "live") == "[2]", "the change")
    node.restart()
    late = keep(Node.agent(older, tmp_path / "late", keys["live"], limits=NO_SHEDDING))
    late.wait_until_ready()
    assert served(late, "live") == "[2]"

    assert served(agents["file"], "file") == "[1]"
    assert older.meridian("get", "shop/file") == "[2]"
    for command in "history shop/file", "project list", "status":
        older.meridian(*command.split())

    edge.restart()
    until(lambda: "the edge at 127.0.0.1" in node.call("doctor", code=None).stdout, "the diagnosis", interval_s=1)
    assert served(edge, "live") == "[1]"
    older.meridian("rollback", "shop/file")
    until(lambda: served(edge, "live") == "[2]", "the edge follows again")
