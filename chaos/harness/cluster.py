"""Runs a cluster of `meridian serve` processes. `lone_node` and `demo_cluster` are two common shapes of `cluster`."""

import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Generic, Literal, TypeVar

from .checks import until
from .client import Client
from .node import CLUSTER_ID, NO_SHEDDING, Node
from .regions import RoundTrips, name_of, place
from .timers import NO_ELECTIONS

N = TypeVar("N", bound=Node)
Tls = Literal["none", "server", "mutual"]
# For real SDKs, some of which run in a browser.
FOR_SDKS = {"limits": NO_SHEDDING, "http": {"allowed_origins": ["*"]}}


class Cluster(Client, Generic[N]):
    """An operator who knows all nodes. `grpc`, `http` and the region are those of the first node."""

    def __init__(self, nodes: list[N], stack: ExitStack) -> None:
        first = nodes[0]
        super().__init__(first.binary, first.grpc)
        self.nodes, self.stack, self.http, self.in_region = nodes, stack, first.http, first.in_region
        endpoints = ",".join(node.environment["MERIDIAN_ENDPOINTS"] for node in nodes)
        self.environment = first.environment | {"MERIDIAN_ENDPOINTS": endpoints}

    def leader(self) -> N:
        """Waits until `meridian status` names one."""

        def named() -> N | None:
            return next((self.nodes[member["id"] - 1] for member in self.members() if member["is_leader"]), None)

        return until(named, "a leader")

    def wait_until_ready(self) -> None:
        for node in self.nodes:
            node.wait_until_ready()
        # A node is ready even without a leader.
        self.leader()

    def kill_nodes(self) -> None:
        for node in self.nodes:
            node.end()

    def restart(self) -> None:
        """Edges and agents keep running."""
        self.kill_nodes()
        for node in self.nodes:
            node.launch()
        self.wait_until_ready()

    def start_agent(self, key: str, endpoints: str = "") -> tuple[str, str]:
        data_dir = Path(tempfile.mkdtemp(prefix="agent-", dir=self.nodes[0].data_dir.parent))
        return self.start_follower(Node.agent(self, data_dir, key, endpoints))

    def start_edge(self, **config: Any) -> tuple[str, str]:
        data_dir = Path(tempfile.mkdtemp(prefix="edge-", dir=self.nodes[0].data_dir.parent))
        token = self.run("operator", "create", data_dir.name, "--role", "edge")["token"]
        return self.start_follower(Node.edge(self, data_dir, token, region=self.nodes[0].config["region"], **config))

    def start_follower(self, follower: Node) -> tuple[str, str]:
        """Returns its gRPC and HTTP address when it is ready. It ends with the cluster."""
        follower.configure(**FOR_SDKS)
        self.stack.enter_context(follower).wait_until_ready()
        return follower.grpc, follower.http


@contextmanager
def cluster(nodes: list[N], *, tls: Tls = "none", round_trips_ms: RoundTrips | None = None) -> Iterator[Cluster[N]]:
    """Yields when all nodes are ready and one leads, and fails if one crashes. With `round_trips_ms`, they have DNS names."""
    hosts: dict[Node, str] = {node: "127.0.0.1" if round_trips_ms is None else name_of(node) for node in nodes}
    voters = [node for node in nodes if node.config.get("role") != "learner"]
    for node in voters:
        node.config["founders"] = [founder(voter, hosts[voter]) for voter in voters]
    if tls != "none":
        certify(hosts, tls, nodes[0].data_dir.with_name("certificates"))
    if round_trips_ms is not None:
        place(nodes, round_trips_ms)
    with ExitStack() as stack:
        for node in nodes:
            stack.enter_context(node)
        running = Cluster(nodes, stack)
        running.wait_until_ready()
        yield running
        for node in nodes:
            node.check_no_crash()


@contextmanager
def lone_node(binary: str, project: str, **config: Any) -> Iterator[Node]:
    """One node, with an empty project."""
    with tempfile.TemporaryDirectory() as directory, cluster(Node.voters([binary], Path(directory), **config)) as running:
        running.meridian("project", "create", project)
        yield running.nodes[0]


@contextmanager
def demo_cluster(binary: str, *regions: str, learner: str = "", tls: Tls = "none", **config: Any) -> Iterator[Cluster[Node]]:
    """A voter in each of the regions, a learner in the region `learner`, and the empty project `demo`."""
    config = FOR_SDKS | {"raft": NO_ELECTIONS} | config
    with tempfile.TemporaryDirectory() as directory:
        nodes = [Node.member(binary, Path(directory), number, region, **config) for number, region in enumerate(regions, 1)]
        if learner:
            nodes.append(Node.learner(nodes[0], len(nodes) + 1, learner, **config))
        with cluster(nodes, tls=tls) as running:
            running.meridian("project", "create", "demo")
            yield running


def founder(node: Node, host: str) -> dict[str, object]:
    identity = {key: node.config[key] for key in ("node_id", "region", "zone")}
    return identity | {"grpc": f"{host}:{node.port}", "peer": f"{host}:{node.port + 1}"}


def certify(hosts: dict[Node, str], tls: Tls, directory: Path) -> None:
    names = [f"--node={node.config['node_id']}={host}" for node, host in hosts.items()]
    next(iter(hosts)).meridian("cert", "dev", "--dir", directory, "--cluster-id", CLUSTER_ID, *names)
    for node, host in hosts.items():
        own, ca = directory / f"node-{node.config['node_id']}", f"{directory}/ca.pem"
        node.config["insecure"] = False
        node.config["tls"] = {"certificate_file": f"{own}/public.pem", "key_file": f"{own}/public-key.pem"}
        node.config["peer_tls"] = {"certificate_file": f"{own}/peer.pem", "key_file": f"{own}/peer-key.pem", "ca_file": ca}
        node.environment |= {"MERIDIAN_ENDPOINTS": f"https://{host}:{node.port}", "MERIDIAN_CA": ca}
        if tls == "mutual":
            node.config["tls"] |= {"client_certificates": "required", "client_ca_file": ca}
            node.environment["MERIDIAN_CLIENT_CERTIFICATE"] = f"{directory}/client.pem"
            node.environment["MERIDIAN_CLIENT_KEY"] = f"{directory}/client-key.pem"
