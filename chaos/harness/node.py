"""One process of Meridian: a node, an edge or an agent. Its ports stay the same across restarts."""

import hashlib
import json
from collections.abc import Sequence
from itertools import cycle
from pathlib import Path
from typing import Any, Self

from .checks import watched
from .client import TOKEN, Client
from .loopback import fetch, request, reserve_ports
from .processes import ENVIRONMENT, Daemon
from .timers import ATTEMPT_TIMEOUT, COMMAND_DEADLINE

CLUSTER_ID = "acme"
JOIN_TOKEN = "join-token-of-the-test"
REGIONS = ("us-east", "eu-west", "ap-south")
# A busy machine must not turn an answer into a refusal.
NO_SHEDDING = {"shed_fetches_after_ms": 0, "shed_streams_after_ms": 0}


class Node(Daemon, Client):
    """A caller may change `config`, `variables` and `command` before each start."""

    def __init__(self, binary: str, data_dir: Path, words: Sequence[object], config: dict[str, Any]) -> None:
        self.data_dir, self.config_file = data_dir, Path(f"{data_dir}.json")
        self.port = reserve_ports()
        grpc, self.peer, http, admin = (f"127.0.0.1:{self.port + offset}" for offset in range(4))
        self.config = config | {"listen": {"grpc": grpc, "http": http, "admin": admin} | config.get("listen", {})}
        self.http: str = self.config["listen"]["http"]
        self.admin: str = self.config["listen"]["admin"]
        # The process ends with this one, however that happens.
        command = [binary, *words, "--config", self.config_file, "--until-stdin-closes"]
        Daemon.__init__(self, command, Path(f"{data_dir}.log"), ENVIRONMENT)
        Client.__init__(self, binary, grpc)

    @classmethod
    def member(cls, binary: str, directory: Path, node_id: int, region: str, /, **config: Any) -> Self:
        data_dir = directory / f"node-{node_id}"
        identity = {"cluster_id": CLUSTER_ID, "node_id": node_id, "region": region, "zone": "a"}
        node = cls(binary, data_dir, ["serve"], identity | {"data_dir": str(data_dir), "insecure": True} | config)
        node.config["listen"]["peer"] = node.peer
        node.config["auth"] = {"operator_token_sha256": [hashlib.sha256(TOKEN.encode()).hexdigest()]} | config.get("auth", {})
        node.config["join"] = {"token_sha256": [hashlib.sha256(JOIN_TOKEN.encode()).hexdigest()]} | config.get("join", {})
        return node

    @classmethod
    def voters(cls, binaries: Sequence[str], directory: Path, **config: Any) -> list[Self]:
        """A node for each program, in one region after the other. `cluster` starts them."""
        places = enumerate(zip(binaries, cycle(REGIONS)), 1)
        return [cls.member(binary, directory, node_id, region, **config) for node_id, (binary, region) in places]

    @classmethod
    def learner(cls, seed: "Node", node_id: int, region: str, **config: Any) -> Self:
        """It joins the seed's cluster when it starts."""
        join = {"seeds": [seed.peer], "token": JOIN_TOKEN}
        return cls.member(seed.binary, seed.data_dir.parent, node_id, region, role="learner", join=join, **config)

    @classmethod
    def edge(cls, upstream: Client, data_dir: Path, token: str, **config: Any) -> Self:
        own = {"cluster_id": CLUSTER_ID, "region": REGIONS[0], "data_dir": str(data_dir), "upstream": {"token": token}}
        return cls(upstream.binary, data_dir, ["edge", "--upstream", upstream.environment["MERIDIAN_ENDPOINTS"]], own | config)

    @classmethod
    def agent(cls, upstream: Client, data_dir: Path, key: str, endpoints: str = "", **config: Any) -> Self:
        """It has the upstream's certificates, but not its operator token or its timeouts."""
        words = ["agent", "--cache-dir", data_dir, "--endpoints", endpoints or upstream.environment["MERIDIAN_ENDPOINTS"]]
        agent = cls(upstream.binary, data_dir, words, config)
        agent.variables |= upstream.environment | {"MERIDIAN_SDK_KEY": key}
        for name in "MERIDIAN_TOKEN", *COMMAND_DEADLINE, *ATTEMPT_TIMEOUT:
            agent.variables.pop(name, None)
        return agent

    def configure(self, **config: Any) -> None:
        self.config |= config
        self.config_file.write_text(json.dumps(self.config))

    def launch(self) -> None:
        self.configure()
        super().launch()
        watched.add(self.check_no_crash)

    def end(self) -> None:
        watched.discard(self.check_no_crash)
        super().end()

    def check_no_crash(self) -> None:
        # In this order, because another thread may be ending the node.
        if self.process.poll() is not None and self.should_run:
            self.check_alive()

    def wait_until_ready(self, interval_s: float = 0.05) -> None:
        self.wait_for(lambda: request(self.admin, "/readyz").status == 200, interval_s=interval_s)

    def restart(self, **config: Any) -> None:
        if self.should_run:
            self.stop()
        self.config |= config
        self.launch()
        self.wait_until_ready()

    def metrics(self) -> dict[str, float]:
        """Keyed by name and labels, as exposed."""
        lines = (line.split(" # ")[0] for line in fetch(self.admin, "/metrics").splitlines() if line[:1].isalpha())
        return {name: float(value) for name, value in (line.rsplit(" ", 1) for line in lines)}
