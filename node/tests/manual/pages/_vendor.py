"""A stand-in for a vendor's HTTPS API, and the checks that the pages about moving from a vendor share."""

import shutil
import ssl
import threading
import urllib.error
import urllib.request
from dataclasses import dataclass
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness import until
from site_of_page import OPERATOR_ADDRESS, Skipped

NODE = "https://10.1.0.5:7402"


@dataclass
class Request:
    client_address: str
    path: str
    headers: Message
    body: bytes


@dataclass
class Answer:
    status: int
    body: bytes = b""
    media_type: str = "application/json"


def serve(site, host, answer):
    """Serves `answer(request)` at https://HOST, with a certificate that the operator's shell and all machines trust."""
    if not shutil.which("openssl"):
        raise Skipped("openssl is not installed")
    certificate, key = site.work / "vendor.pem", site.work / "vendor.key"
    site.run(
        f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={host} -keyout {key} -out {certificate}"
        f" -addext subjectAltName=DNS:{host} -addext basicConstraints=critical,CA:FALSE"
    )
    site.run(f"export SSL_CERT_FILE={certificate}")
    site.run(f"mkdir -p /etc/ssl/certs && cat {certificate} >>/etc/ssl/certs/ca-certificates.crt", on="node-1")

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            given = answer(Request(self.client_address[0], self.path.split("?")[0], self.headers, body))
            self.send_response(given.status)
            self.send_header("content-type", given.media_type)
            self.send_header("content-length", str(len(given.body)))
            self.end_headers()
            self.wfile.write(given.body)

        do_POST = do_GET

        def log_message(self, *_):
            pass

    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    server = ThreadingHTTPServer((OPERATOR_ADDRESS, 443), Handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def ask_node(site, path, headers, body=None):
    """Returns the node's status and body. It asks again after 429, because a node on a busy machine sheds load."""
    tls = ssl.create_default_context(cafile=site.home / "cluster/ca.pem")
    answers = []

    def is_answered():
        try:
            with urllib.request.urlopen(urllib.request.Request(NODE + path, body, headers), context=tls) as response:
                answers.append(Answer(response.status, response.read()))
        except urllib.error.HTTPError as error:
            answers.append(Answer(error.code, error.read()))
        return answers[-1].status != 429

    site.until(f"the node answers {path}", is_answered)
    return answers[-1]


def start_second_mirror(site, options):
    """It polls often, so that the page does not wait for the interval of its own mirror."""
    site.run(
        f"( (meridian mirror run {options} --interval 200ms; echo $? >{site.work}/mirror-exit) >{site.work}/mirror.log 2>&1 & )"
    )


def second_mirror_ends(site):
    file = site.work / "mirror-exit"
    # `site.until` would fail, because the mirror of the page ends too.
    until(lambda: file.exists() and file.read_text(), "a mirror ends when it is removed")
    assert file.read_text() == "3\n", (site.work / "mirror.log").read_text()
