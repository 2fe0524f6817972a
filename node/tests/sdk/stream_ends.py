"""A stop that comes just after a node has ended a stream takes no longer after ten more ends.

Each client has its own node, whose metrics show each end. No flag changes between the two stops, because an event resets
the pause of some SDKs.
"""

import time
from concurrent.futures import ThreadPoolExecutor

from driver import WITHIN_S
from following import FLAGS, Application, document
from gzip_streams import ADDRESSES
from harness import NO_SHEDDING, check, lone_node, until
from testbed import Environment

ENDS = 10
STREAMS = "meridian_config_streams"
# An event stream must last a minute. Otherwise Unleash's SDK for Python doubles its pause, and those for Java and Node may poll.
STREAM_AGE_MS = {"streaming": 82_000, "grpc": 5_000}
# Covers an SDK's jitter and a busy machine. A pause that doubles exceeds it after five ends.
TOLERANCE_S = 10


def ended_streams(node, transport):
    metrics = node.metrics()
    if transport == "grpc":
        return sum(value for name, value in metrics.items() if 'code="UNAVAILABLE"' in name)
    return metrics['meridian_http_answers_total{status="200"}'] - metrics[STREAMS]


def wait_for_ends(node, transport, count):
    """Returns just after the last end. It looks seldom before that, because reading the metrics of a dozen nodes slows the SDKs."""
    last = ended_streams(node, transport) + count
    until(lambda: ended_streams(node, transport) >= last - 1, "the earlier ends", count * WITHIN_S, 2)
    if transport == "grpc":
        until(lambda: ended_streams(node, transport) >= last, "the end of a stream", WITHIN_S, 0.2)
    else:
        until(lambda: node.metrics()[STREAMS], "a stream", WITHIN_S, 0.2)
        until(lambda: not node.metrics()[STREAMS], "its end", WITHIN_S, 0.2)


def measure(client, matrix):
    [transport] = ADDRESSES.keys() & client.transports
    flag = FLAGS[client.format]
    name = f"{'flag' if client.format == 'flagd' else flag.type}/{flag.name}"

    def stop_after(count):
        wait_for_ends(node, transport, count)
        began = time.monotonic()
        node.meridian("flag", "stop", environment.name, name)
        application.see(False, "stop")
        return time.monotonic() - began

    with lone_node(matrix.binary, "demo", limits=NO_SHEDDING | {"stream_age_ms": STREAM_AGE_MS[transport]}) as node:
        environment = Environment(node, "demo/ends", client.format)
        node.publish(environment.name, document(client.format, True), client.format)
        with matrix.start(client, environment.source(client), transport=transport) as sdk:
            application = Application(sdk, "node", transport)
            application.begin()
            first_s = stop_after(1)
            node.meridian("flag", "resume", environment.name, name)
            application.see(True, "end of the stop")
            last_s = stop_after(ENDS)
    print(f"{client.name}: {first_s:.1f} s after the first end, {last_s:.1f} s after {ENDS} more")
    check(last_s < first_s + TOLERANCE_S, "its pause grows")


def run(matrix):
    clients = [client for client in matrix.clients if ADDRESSES.keys() & client.transports and not client.proxy]
    # All at once, because they mostly wait.
    with ThreadPoolExecutor(len(clients) or 1) as pool:
        list(pool.map(lambda client: matrix.each([client], measure, matrix), clients))
