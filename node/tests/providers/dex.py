"""Dex, with its clients and one account in its configuration."""

import json
import os
from pathlib import Path

from browser import Browser
from harness import started

PROGRAM = os.environ.get("DEX")
MISSING = "DEX names no binary"
# The test has a network of its own, so the port is free.
URL = "http://127.0.0.1:5556"
CLIENT_SECRET = "8Q~a.b_c-d/e=+%:"
BCRYPT_OF_PASSWORD = "$2b$10$HNKz5C/yQ9TlZfsXcWekc.ln/EvsiV7ydse60cieBQ8ft62KS.SwK"


def start(redirect_uris, keep):
    client = {"name": "Meridian", "redirectURIs": [*redirect_uris, "/device/callback"]}
    ann = {"email": "ann@example.com", "hash": BCRYPT_OF_PASSWORD, "username": "ann", "userID": "1", "groups": ["shop"]}
    config = {
        "issuer": URL,
        "storage": {"type": "memory"},
        "web": {"http": URL.removeprefix("http://")},
        "logger": {"level": "error"},
        "oauth2": {"skipApprovalScreen": True},
        "staticClients": [client | {"id": "public", "public": True}, client | {"id": "confidential", "secret": CLIENT_SECRET}],
        "enablePasswordDB": True,
        "staticPasswords": [ann],
    }
    Path("dex.json").write_text(json.dumps(config))
    keep(started([PROGRAM, "serve", "dex.json"], lambda: Browser().open(URL)))


def sign_in(browser, url):
    """Fills in the forms. Returns the page at which the browser ends."""
    page = browser.open(url)
    if "user_code" in page.parameters():
        page = browser.submit(f"{URL}/device/auth/verify_code", page.parameters())
    if not page.url.startswith(URL):
        return page
    return browser.submit(page.url, {"login": "ann@example.com", "password": "password"})
