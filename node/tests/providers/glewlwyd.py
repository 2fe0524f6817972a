"""Debian's Glewlwyd, set up through its admin API."""

import contextlib
import shutil
import sqlite3
import subprocess
from pathlib import Path

from browser import Browser
from harness import started

PROGRAM = shutil.which("glewlwyd")
MISSING = "glewlwyd is not installed"
# The test has a network of its own, so the port is free.
API = "http://127.0.0.1:4593/api"
URL = f"{API}/oidc"
CLIENT_SECRET = "8Q~a.b_c-d/e="
SCOPES = ["openid", "email", "groups"]
SCHEMA = Path("/usr/share/dbconfig-common/data/glewlwyd/install/sqlite3")
CONFIG = """
port=4593
bind_address="127.0.0.1"
external_url="http://127.0.0.1:4593"
login_url="login.html"
api_prefix="api"
log_mode="console"
log_level="ERROR"
cookie_secure=0
admin_scope="g_admin"
profile_scope="g_profile"
hash_algorithm="SHA512"
user_module_path="/usr/lib/glewlwyd/user"
client_module_path="/usr/lib/glewlwyd/client"
user_auth_scheme_module_path="/usr/lib/glewlwyd/scheme"
plugin_module_path="/usr/lib/glewlwyd/plugin"
database={ type="sqlite3"; path="glewlwyd.db"; };
"""


def call(browser, path, body=None, method=None):
    page = browser.fetch(f"{API}/{path}", body, method)
    assert page.status == 200, page
    return page


def start(redirect_uris, keep):
    with contextlib.closing(sqlite3.connect("glewlwyd.db")) as database:
        database.executescript(SCHEMA.read_text())
    Path("glewlwyd.conf").write_text(CONFIG)
    admin = Browser()
    keep(started([PROGRAM, "--config-file=glewlwyd.conf"], lambda: admin.open(API)))
    # The schema brings this account along.
    call(admin, "auth/", {"username": "admin", "password": "password"})
    users = call(admin, "mod/user/database").json()
    users["parameters"]["data-format"]["groups"] = {"multiple": True, "read": True, "write": True, "profile-read": True}
    call(admin, "mod/user/database", users, "PUT")
    call(admin, "mod/user/database/reset", method="PUT")
    for scope in SCOPES[1:]:
        call(admin, "scope/", {"name": scope, "password_required": True})
    call(admin, "mod/plugin/", {"module": "oidc", "name": "oidc", "display_name": "oidc", "parameters": plugin()})
    ann = {"username": "ann", "password": "password", "email": "ann@example.com", "groups": ["shop"], "scope": SCOPES}
    call(admin, "user/", ann)
    client = {"redirect_uri": redirect_uris, "authorization_type": ["code", "device_authorization"]}
    call(admin, "client/", client | {"client_id": "public", "confidential": False})
    secret = {"client_secret": CLIENT_SECRET, "token_endpoint_auth_method": ["client_secret_basic"]}
    call(admin, "client/", client | {"client_id": "confidential", "confidential": True} | secret)


def plugin():
    key = subprocess.check_output(["openssl", "genrsa", "2048"], text=True)
    return {
        "iss": URL,
        "jwt-type": "rsa",
        "jwt-key-size": "256",
        "key": key,
        "cert": subprocess.check_output(["openssl", "pkey", "-pubout"], input=key, text=True),
        "auth-type-code-enabled": True,
        "auth-type-device-enabled": True,
        "device-authorization-expiration": 600,
        "device-authorization-interval": 1,
        "pkce-allowed": True,
        "allowed-scope": SCOPES,
        "email-claim": "mandatory",
        "claims": [{"name": "groups", "user-property": "groups", "scope": ["groups"]}],
    }


def sign_in(browser, url):
    """Sends what the script of the login page sends. Returns the page at which the browser ends."""
    page = browser.open(url)
    if "login.html" not in page.url:
        return page
    asked = page.parameters()
    call(browser, "auth/", {"username": "ann", "password": "password"})
    call(browser, f"auth/grant/{asked['client_id']}", {"scope": " ".join(SCOPES)}, "PUT")
    return browser.open(f"{asked['callback_url']}&g_continue")
