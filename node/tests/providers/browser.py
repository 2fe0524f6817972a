"""As much of a browser as a provider needs: cookies, forms and redirects."""

import json
import urllib.error
import urllib.parse
import urllib.request
from dataclasses import dataclass

PATIENCE_S = 60


@dataclass
class Page:
    url: str
    status: int
    text: str

    def json(self):
        return json.loads(self.text)

    def parameters(self):
        return dict(urllib.parse.parse_qsl(urllib.parse.urlsplit(self.url).query))


class Browser:
    def __init__(self):
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPCookieProcessor())

    def open(self, request):
        try:
            response = self.opener.open(request, timeout=PATIENCE_S)
        except urllib.error.HTTPError as refusal:
            response = refusal
        with response:
            return Page(response.url, response.status, response.read().decode())

    def submit(self, url, form):
        return self.open(urllib.request.Request(url, urllib.parse.urlencode(form).encode()))

    def fetch(self, url, body=None, method=None):
        """The request of a page's script."""
        headers = {"content-type": "application/json", "meridian-console": "1"}
        return self.open(urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method))
