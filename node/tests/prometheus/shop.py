"""The metrics of an application in which one request in five fails in ap-south. Usage: shop.py PORT"""

import itertools
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer

PER_SCRAPE = {("us-east", 200): 999, ("us-east", 500): 1, ("eu-west", 200): 50, ("ap-south", 200): 80, ("ap-south", 503): 20}
scrapes = itertools.count(1)


class Metrics(BaseHTTPRequestHandler):
    def do_GET(self):
        scrape = next(scrapes)
        self.send_response(200)
        self.send_header("content-type", "text/plain; version=0.0.4")
        self.end_headers()
        for (region, code), requests in PER_SCRAPE.items():
            self.wfile.write(f'http_requests_total{{region="{region}",code="{code}"}} {scrape * requests}\n'.encode())


HTTPServer(("127.0.0.1", int(sys.argv[1])), Metrics).serve_forever()
