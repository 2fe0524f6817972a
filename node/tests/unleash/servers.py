"""Unleash on PostgreSQL, and its mirror at a node."""

import json
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from signal import SIGINT

from harness import loopback, run, started, until

# The test has a network of its own, so the ports are free.
UNLEASH, NODE, NODE_ADMIN = "127.0.0.1:4242", "127.0.0.1:7402", "127.0.0.1:7403"
ADMIN_TOKEN = "*:*.admin-of-the-test"
FEATURES = "/projects/default/features"
SOURCE = "shop/flags --from unleash --key-file unleash.key"

# Unleash migrates its database at the start, which takes minutes on a busy machine.
PATIENCE_S = 600


@dataclass
class Answer:
    status: int
    body: object
    etag: str | None


@dataclass
class Tokens:
    backend: str
    frontend: str
    of_project: str


def ask(server, request, token=None, body=None, headers=None):
    """`request` is a method and a path. The answer's body is text if it is not JSON."""
    headers = {"authorization": token, "content-type": "application/json", "unleash-client-spec": "5.2.0"} | (headers or {})
    method, path = request.split(" ")
    sent = {name: value for name, value in headers.items() if value}
    response = loopback.request(server, path, None if body is None else json.dumps(body), sent, method)
    content = response.text
    with suppress(ValueError):
        content = json.loads(content)
    return Answer(response.status, content, response.headers["etag"])


def admin(method, path, body=None):
    answer = ask(UNLEASH, f"{method} /api/admin{path}", ADMIN_TOKEN, body)
    assert answer.status < 300, (path, body, answer)
    return answer.body


def meridian(node, line, succeeds=True):
    done = node.call(*line.split(), code=None)
    assert (done.returncode == 0) == succeeds, done
    return done.stdout + done.stderr


def start_unleash(postgresql, command, keep):
    # PostgreSQL refuses to run as root.
    as_user = ["unshare", "--map-user=nobody"]
    run(*as_user, postgresql / "initdb", "--no-sync", "--auth=trust", "--username=unleash", "--encoding=UTF8", "postgres")
    is_ready = partial(run, postgresql / "pg_isready", "--host=127.0.0.1", "--username=unleash", "--dbname=postgres")
    keep(started([*as_user, postgresql / "postgres", "-D", "postgres", "-F", "-h", "127.0.0.1", "-k", ""], is_ready, SIGINT))
    silent = {
        "CHECK_VERSION": "false",
        "SEND_TELEMETRY": "false",
        "UNLEASH_VERSION_URL": f"http://{UNLEASH}",
        "LOG_LEVEL": "warn",
    }
    database = {"DATABASE_URL": "postgres://unleash@127.0.0.1:5432/postgres", "DATABASE_SSL": "false"}
    server = {"NODE_ENV": "production", "INIT_ADMIN_API_TOKENS": ADMIN_TOKEN, "HTTP_HOST": "127.0.0.1", "HTTP_PORT": 4242}
    keep(started(command, **silent, **database, **server)).wait_for(lambda: loopback.fetch(UNLEASH, "/health"), PATIENCE_S)


def create_token(kind, project):
    token = {"tokenName": kind, "type": kind, "projects": [project], "environment": "production"}
    return admin("POST", "/api-tokens", token)["secret"]


def connect(node):
    """Creates tokens in Unleash, and imports them."""
    tokens = Tokens(create_token("backend", "*"), create_token("frontend", "*"), create_token("backend", "default"))
    Path("unleash.key").write_text(tokens.backend)
    meridian(node, f"mirror add {SOURCE} --import-key")
    meridian(node, f"key create shop/flags --public --import {tokens.frontend}")
    meridian(node, f"key create shop/flags --server --import {tokens.of_project}")
    return tokens


def create_feature(name, strategies, enabled=True, dependencies=(), **details):
    admin("POST", FEATURES, {"name": name, **details})
    for strategy in strategies:
        admin("POST", f"{FEATURES}/{name}/environments/production/strategies", strategy)
    for dependency in dependencies:
        admin("POST", f"{FEATURES}/{name}/dependencies", dependency)
    if enabled:
        admin("POST", f"{FEATURES}/{name}/environments/production/on")


def mirror(node, tokens, marker):
    """Each API of Unleash has a cache of its own. A last feature shows when they have all earlier ones."""
    create_feature(marker, [{"name": "default"}])

    def has_marker(request, token, member):
        return any(it["name"] == marker and it["enabled"] for it in ask(UNLEASH, request, token).body[member])

    until(
        lambda: has_marker("GET /api/client/features", tokens.backend, "features"), "the client API is current", PATIENCE_S, 0.5
    )
    until(lambda: has_marker("GET /api/frontend", tokens.frontend, "toggles"), "the frontend API is current", PATIENCE_S, 0.5)
    return meridian(node, f"mirror run {SOURCE} --url http://{UNLEASH}/api/ --once")
