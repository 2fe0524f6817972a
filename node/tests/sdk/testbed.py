"""What the checks share: a node, a driver for each client, and the results."""

import itertools
import json
import secrets
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import cached_property

from driver import Driver, Row, Source
from harness import NO_SHEDDING, Failed, lone_node, request, until
from random_rules import ID_LIST, LISTED

# Clients wait for their node much of the time. More of them at once would run into their own timeouts on two cores.
CLIENTS_AT_ONCE = 4


def demo_node(binary, **config):
    """Unlike `meridian dev`, it sheds no requests."""
    limits = NO_SHEDDING | {"peer_per_s": 0, "key_per_s": 0}
    return lone_node(binary, "demo", http={"allowed_origins": ["*"]}, limits=limits, **config)


def evaluated(address, path, key, context, source=""):
    """The node's answer for a context. Asks again while a node on a busy machine sheds evaluations."""

    def answer():
        response = request(address, path, json.dumps({"context": context}), {"authorization": key}, source=source)
        return response.status != 429 and response

    return json.loads(until(answer, "an evaluation").text)


class Environment:
    def __init__(self, node, name, document_format):
        self.node = node
        self.name = name
        node.meridian("env", "create", name)
        if document_format == "unleash":
            # Unleash Edge takes only tokens of this form.
            self.secret = Source(f"*:production.{secrets.token_hex()}", node.grpc, node.http)
            node.meridian("key", "create", name, "--server", "--import", self.secret.key)
        else:
            self.secret = self.new_source()

    def new_source(self, *options):
        return Source(self.node.meridian("key", "create", self.name, *options).strip(), self.node.grpc, self.node.http)

    @cached_property
    def public(self):
        return self.new_source("--public")

    def source(self, client):
        return self.public if client.has_public_key and not client.proxy else self.secret

    def ask(self, context, flag=None):
        """The node's own answer over OFREP, for one flag or for all."""
        return evaluated(self.node.http, "/ofrep/v1/evaluate/flags" + (f"/{flag}" if flag else ""), self.public.key, context)


class Matrix:
    def __init__(self, options, clients, node):
        self.binary = options.binary
        self.directory = options.directory
        self.seeds = options.seeds
        self.count = options.count
        self.documents = options.documents
        self.clients = [client for client in clients if not client.own_checks]
        self.formats = sorted({client.format for client in self.clients})
        self.rows = {client: Row() for client in clients}
        # The clients that have failed the current check.
        self.failed = set()
        self.drivers = {}
        self.numbers = itertools.count()
        self.node = node

    def named(self, *names):
        return [client for client in self.clients if client.name in names]

    def publish(self, project):
        environment = Environment(self.node, f"demo/project-{next(self.numbers)}", project.format)
        if project.has_id_list:
            (self.directory / "list").write_text("\n".join(LISTED))
            self.node.meridian("list", "add", environment.name, ID_LIST, str(self.directory / "list"))
        accept = [] if project.asked else ["--accept", "unknown-evaluator,fault"]
        self.node.publish(environment.name, project.document, project.format, *accept)
        return environment

    @contextmanager
    def start(self, client, source, **options):
        """Instances of one client share a process, because a JVM or a browser takes seconds to start."""
        with ExitStack() as stack:
            if client.proxy:
                source = stack.enter_context(client.proxy(source))
            if client.is_singleton:
                self.drivers[client] = stack.enter_context(closing(Driver(client)))
            elif client not in self.drivers or not self.drivers[client].is_alive():
                self.drivers[client] = Driver(client)
            yield stack.enter_context(closing(self.drivers[client].start(source, **options)))

    def ask(self, client, source, project, **options):
        """The answers of a new instance, for each flag and user."""
        with self.start(client, source, id_lists=source.http if project.has_id_list else None, **options) as sdk:
            return sdk.evaluate(project.flags, project.users)

    def each(self, clients, action, *arguments):
        """Maps each client to `action(client, *arguments)`. A client that fails is left out for the rest of the check."""
        with ThreadPoolExecutor(CLIENTS_AT_ONCE) as pool:
            futures = {client: pool.submit(action, client, *arguments) for client in clients if client not in self.failed}
        for client, future in futures.items():
            if error := future.exception():
                self.fail(client, error)
        return {client: future.result() for client, future in futures.items() if client not in self.failed}

    def fail(self, client, error):
        self.failed.add(client)
        print(f"FAILED {client.name}: {error}")
        if not isinstance(error, Failed):
            traceback.print_exception(error)
        if driver := self.drivers.get(client):
            for line in driver.log.read_text(errors="replace").splitlines()[-10:]:
                print(f"  | {line[:300]}")

    def close(self):
        for driver in self.drivers.values():
            driver.close()
