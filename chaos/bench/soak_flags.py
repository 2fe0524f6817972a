"""The flags of the soak: environments that keep changing, the clients that evaluate them, and a mirror."""

import http.client
import json
import os
import uuid
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass

from evaluation import Load, features, flag_set
from harness import Daemon, until
from nodes import Node, Server, key

# Each combination is a document, and none repeats within a week.
SWITCHES = [f"switch-{bit}" for bit in range(16)]
STOPPED = "checkout"
# Each of these flags is on for half of the users.
ROLLOUTS = 20
USERS_PER_CONNECTION = 10
MAX_DELAY_S = 60

# The names of the flags that are on.
Values = frozenset[str]


def switched_on(number: int) -> Values:
    return frozenset(name for bit, name in enumerate(SWITCHES) if number >> bit & 1)


def flagd_document(on: Values) -> str:
    document = json.loads(flag_set(ROLLOUTS))
    for name in (*SWITCHES, STOPPED):
        variant = "on" if name in on or name == STOPPED else "off"
        document["flags"][name] = {"state": "ENABLED", "variants": {"on": True, "off": False}, "defaultVariant": variant}
    return json.dumps(document)


def unleash_document(on: Values) -> str:
    """The switches are kill switches, because other changes wait a minute once a mirror has had 60 releases in an hour."""
    document = json.loads(features(ROLLOUTS))
    feature = {"project": "default", "strategies": [{"name": "default"}]}
    document["features"] += [feature | {"name": name, "type": "kill-switch", "enabled": name in on} for name in SWITCHES]
    document["features"].append(feature | {"name": STOPPED, "type": "release", "enabled": True})
    return json.dumps(document)


@dataclass
class Client:
    """Evaluates all flags at one server."""

    server: Node
    key: str
    document_format: str

    def evaluate(self, users: int) -> list[Values]:
        """No user comes twice, so a server that keeps anything for a user grows."""
        with closing(http.client.HTTPConnection(self.server.http, timeout=MAX_DELAY_S)) as connection:
            ask = self.ofrep if self.document_format == "flagd" else self.frontend
            return [ask(connection, str(uuid.uuid4())) for _ in range(users)]

    def ofrep(self, connection: http.client.HTTPConnection, user: str) -> Values:
        context = json.dumps({"context": {"targetingKey": user, "plan": "pro"}})
        headers = {"authorization": f"Bearer {self.key}"}
        body, _ = Load(self.server.process.pid, self.server.http, "/ofrep/v1/evaluate/flags", headers, context).ask(connection)
        return frozenset(flag["key"] for flag in json.loads(body)["flags"] if flag["value"])

    def frontend(self, connection: http.client.HTTPConnection, user: str) -> Values:
        path = f"/api/frontend?userId={user}&properties%5Bplan%5D=pro"
        body, _ = Load(self.server.process.pid, self.server.http, path, {"authorization": self.key}).ask(connection)
        return frozenset(toggle["name"] for toggle in json.loads(body)["toggles"] if toggle["enabled"])


class Flags:
    """An environment, and the values that its clients may get. It begins with all switches off."""

    def __init__(self, node: Node, project: str, publish: Callable[[Values], object], clients: Sequence[Client]) -> None:
        self.node = node
        self.environment = f"{project}/live"
        self.publish = publish
        self.clients = clients
        self.history = [Values({STOPPED})]
        # The newest index in the history that all clients have got.
        self.arrived = 0
        self.wait_for_clients()

    def change(self) -> int:
        """Takes the next of four steps: a new document, a stop, a new document under the stop, and the stop's lifting."""
        step = len(self.history)
        on = switched_on((step + 1) // 2)
        is_stopped = step % 4 >= 2
        self.history.append(on if is_stopped else on | {STOPPED})
        if step % 2 == 1:
            self.publish(on)
        else:
            self.node.run("flag", "stop" if is_stopped else "resume", self.environment, STOPPED, "--now", "--reason", "soak")
        self.wait_for_clients()
        return 1

    def wait_for_clients(self) -> None:
        newest = self.history[-1]

        def has_arrived() -> bool:
            return all(without_rollouts(client.evaluate(1)[0]) == newest for client in self.clients)

        until(has_arrived, f"all clients of {self.environment} to get {sorted(newest)}", MAX_DELAY_S)
        self.arrived = len(self.history) - 1

    def evaluate(self, client: Client) -> int:
        """Each answer must have the values that have arrived, or those that are on their way."""
        arrived = self.arrived
        answers = client.evaluate(USERS_PER_CONNECTION)
        allowed = self.history[arrived:]
        for answer in answers:
            assert without_rollouts(answer) in allowed, f"got {sorted(answer)}, but the newest values are {sorted(allowed[-1])}"
        assert len({answer - without_rollouts(answer) for answer in answers}) > 1, "all users got the same rollouts"
        return len(answers)


def without_rollouts(values: Values) -> Values:
    return values & {*SWITCHES, STOPPED}


class Mirror(Daemon, Server):
    """Copies an Unleash environment from a source to a node of another cluster."""

    def __init__(self, node: Node, source: Node, project: str) -> None:
        Server.__init__(self, node.binary, node.grpc)
        key_file = source.data_dir.with_name("source.key")
        key_file.write_text(key(project))
        options = [f"{project}/live", "--from=unleash", f"--url=http://{source.http}/api", f"--key-file={key_file}"]
        self.run("mirror", "add", *options)
        self.run("mirror", "run", *options, "--once")
        command = [self.binary, "mirror", "run", *options, "--interval=200ms"]
        Daemon.__init__(self, command, source.data_dir.with_name("mirror.log"), self.environment)

    def descriptors(self) -> int:
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))
