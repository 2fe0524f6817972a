"""Signs in at each provider, at the console and with `meridian login`, as a public client and with a client secret.

A provider has the clients `public` and `confidential`, and the account ann@example.com in the group `shop`.
"""

import json
import subprocess
from pathlib import Path

import dex
import glewlwyd
import pytest
from browser import PATIENCE_S, Browser
from harness import ENVIRONMENT, require, running

require("openssl")
SECRET_FILE = Path("company.secret")


class RefusedError(Exception):
    pass


def trust(node, provider, client_id, scopes="email,groups"):
    options = ["--url", provider.URL, "--client-id", client_id, "--scope", scopes, "--console", f"http://{node.admin}/"]
    node.run("issuer", "set", "company", *options)


def at_console(node, provider):
    browser, console = Browser(), f"http://{node.admin}/console"
    started = browser.fetch(f"{console}/sign-in", {"issuer": "company", "page": f"{console}/"})
    returned = provider.sign_in(browser, started.json()["location"])
    assert returned.url.startswith(f"{console}/signed-in.html"), returned
    finished = browser.fetch(f"{console}/signed-in", returned.parameters())
    if finished.status != 200:
        raise RefusedError(finished.json()["error"])
    session = browser.fetch(f"{console}/session").json()
    assert session["operator"] == "ann@example.com", session
    # Only a publisher gets as far as the check of the request id.
    assert browser.fetch(f"{console}/outcome", {"request_id": "none"}).status == 400


def login(node, provider, *options):
    """Returns the flow that the command took."""
    line = [node.binary, "login", "--endpoints", node.grpc, "--print-token", "--output", "json", *options]
    with running(subprocess.Popen(line, env=ENVIRONMENT, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)) as command:
        confirm = json.loads(command.stderr.readline())["confirm"]
        provider.sign_in(Browser(), confirm["url"])
        printed, said = command.communicate(timeout=PATIENCE_S)
    if command.returncode != 0:
        raise RefusedError(said)
    session = json.loads(printed)
    expected = {"name": "ann@example.com", "role": "publisher", "projects": ["shop"], "reads": ["*"]}
    assert session | expected == session, (session, said)
    return "device" if "code" in confirm else "browser"


def is_refused(node, provider, words):
    with pytest.raises(RefusedError, match=words):
        at_console(node, provider)
    with pytest.raises(RefusedError, match=words):
        login(node, provider, "--browser")


@pytest.mark.parametrize("provider", [glewlwyd, dex])
def test_operator_signs_in(provider, isolated, start_node, keep, tmp_path):
    if not provider.PROGRAM:
        pytest.skip(provider.MISSING)
    node = start_node(auth={"client_secrets_dir": str(tmp_path)})
    provider.start([f"http://{node.admin}/console/signed-in.html", "http://localhost:7409/signed-in"], keep)
    trust(node, provider, "public")
    node.run("issuer", "allow", "company", "shop-team", "--claim", "groups=shop", "--role", "publisher", "--project", "shop")
    node.run("issuer", "allow", "company", "staff", "--claim", "email=*@example.com", "--role", "reader")
    at_console(node, provider)
    assert login(node, provider) == "device"
    assert login(node, provider, "--browser") == "browser"
    if provider is dex:
        trust(node, provider, "public", scopes="email,teams")
        is_refused(node, provider, "Unrecognized scope")

    trust(node, provider, "confidential")
    is_refused(node, provider, "each node needs it as the file company.secret")
    SECRET_FILE.write_text("an-old-secret\n")
    is_refused(node, provider, "checks the file company.secret")
    SECRET_FILE.write_text(f"\ufeff{provider.CLIENT_SECRET}\r\n")
    at_console(node, provider)
    assert login(node, provider) == "browser"
    SECRET_FILE.unlink()
    node.run("issuer", "remove", "company")
