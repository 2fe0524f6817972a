"""What a stop, a rollback and an abort say about their arrival agrees with what a real SDK returns, wherever it is."""

import signal
import sys
from contextlib import ExitStack
from pathlib import Path

from driver import Source
from following import FLAGS, Application, document
from harness import ENVIRONMENT, Daemon, Node, check, demo_cluster, reserve_ports, until
from testbed import Environment

NOT_IN_TIME = 11
COMMANDS = {
    "stop": ["flag", "stop", "{}", f"flag/{FLAGS['flagd'].name}"],
    "rollback": ["rollback", "{}"],
    "abort": ["rollout", "abort", "{}", "--reason", "errors"],
}
RELAY = "import sys; from harness import Relay; Relay(sys.argv[1], port=int(sys.argv[2])); sys.stdin.read()"


def edge_behind_relay(cluster, stack, region):
    """Returns the edge, and a function that cuts it off without closing its connection."""
    directory, port = cluster.nodes[0].data_dir.parent, reserve_ports()
    relay = stack.enter_context(
        Daemon([sys.executable, "-c", RELAY, cluster.grpc, port], Path(directory, "relay.log"), ENVIRONMENT)
    )
    token = cluster.run("operator", "create", "edge", "--role", "edge")["token"]
    edge = Node.edge(cluster, directory / "edge", token, region=region)
    edge.command[edge.command.index("--upstream") + 1] = f"127.0.0.1:{port}"
    cluster.start_follower(edge)
    return edge, lambda: relay.process.send_signal(signal.SIGSTOP)


def healthy(cluster, stack):
    return edge_behind_relay(cluster, stack, "home")[0], None


def cut_off_edge(cluster, stack):
    return edge_behind_relay(cluster, stack, "home")


def cut_off_region(cluster, stack):
    return edge_behind_relay(cluster, stack, "far")


def dead_node(cluster, _stack):
    return cluster.nodes[-1], cluster.nodes[-1].end


def launch(client, matrix, cluster, stack, place, command):
    """Gives an application at this place the bad version."""
    environment = Environment(cluster, f"demo/{command}", "flagd")
    cluster.publish(environment.name, document("flagd", False), "flagd")
    sdk = stack.enter_context(matrix.start(client, Source(environment.secret.key, place.grpc, place.http)))
    if command == "abort":
        cluster.meridian("rollout", "policy", "set", "slow", "--stages", place.config["region"], "--bake", "1h")
        cluster.meridian("rollout", "use", environment.name, "slow")
    cluster.publish(environment.name, document("flagd", True), "flagd")
    application = Application(sdk, "node", "grpc")
    application.begin()
    return application


def judge(client, matrix, situation):
    with demo_cluster(matrix.binary, "home", learner="home") as cluster, ExitStack() as stack:
        place, cut = situation(cluster, stack)
        region = place.config["region"]
        until(lambda: situation is dead_node or cluster.run("status")["edges"], "the edge's first report")
        applications = {command: launch(client, matrix, cluster, stack, place, command) for command in COMMANDS}
        if cut:
            cut()
        for command, application in applications.items():
            name, cell = f"demo/{command}", f"{command} beside {situation.__name__}"
            arrival = cluster.run(*(word.replace("{}", name) for word in COMMANDS[command]))["arrival"]
            if not cut:
                cluster.meridian("rollout", "wait", name, "--version", 3, "--until", "clients:100%", "--wait-for", "1m")
                application.see(False, cell)
                continue
            check(application.value() is True, f"{cell}: the SDK has lost the bad version")
            check(arrival["verdict"] == "pending" and arrival["unconfirmed_regions"] == [region], f"{cell}: {arrival}")
            cluster.call("rollout", "wait", name, "--version", 3, "--until", "clients:100%", "--wait-for", "1s", code=NOT_IN_TIME)
        stage = cluster.run("rollout", "status", "demo/abort")["rollouts"][0]["stages"][0]
        check((stage["target"], stage["serves"]) == (3, None if cut else 3), f"beside {situation.__name__}, the stage is {stage}")


def run(matrix):
    for situation in healthy, cut_off_edge, cut_off_region, dead_node:
        matrix.each(matrix.named("flagd-python"), judge, matrix, situation)
