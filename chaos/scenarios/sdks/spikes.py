"""Causes one spike after the other, and counts what light clients get meanwhile at the leader, an edge and agents.

The edge, the agents and the operator know only the leader, so no client escapes to an idle node.
"""

import argparse
import itertools
import json
import logging
import os
import subprocess
import tempfile
import threading
import time
import tomllib
import traceback
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import stop_client
from spike_clients import AUTHORITY, BLOCKED, PATIENCE_S, POLL_INTERVAL_S, REQUESTS_OF_A_START, SDKS, USER, Poller, Sdk, Target
from spike_sources import Loop, Stalled, Visitors
from stop import EDGE_PORT, MERIDIAN, await_ready, meridian, old_file, start, start_edge, until

# Each spike stops one flag. The last one stays on.
FLAGS = [f"flag-{number}" for number in range(9)]
STOPS = 100
STOP_WITHIN_S = 2
# After its stop, a command waits about two seconds for the edge's count of clients.
STOPS_AT_ONCE = 5
# A failed stop can take ten seconds, and the first one decides the verdict.
MAX_FAILED_STOPS = 3

# Each asks once a second. Together with the SDKs, they use half of the project's quota.
POLLERS_PER_FAMILY = 3
# There, the agent and the SDKs have the same key and address. A third poller would bring them to their fair share.
POLLERS_BEHIND_THE_NAT = 2
# A loop has emptied its buckets by then.
ONSET_S = 1
MIN_SPIKE_S = 8

# Has `None` for each success, and a description for each failure.
Outcomes = dict[str, list[str | None]]
# Starts the sources of a spike, and returns when they are at full strength.
Cause = Callable[[ExitStack], Sequence[Loop | Visitors]]

# Threads start only when needed. An SDK whose start hangs keeps one.
threads = ThreadPoolExecutor(200)


@dataclass
class Tally:
    outcomes: list[str | None] = field(default_factory=list)
    not_tested: str | None = None

    def line(self, promise: str) -> str:
        failures = [outcome for outcome in self.outcomes if outcome]
        counts = {"tried": len(self.outcomes), "failed": len(failures), "examples": sorted(set(failures))[:3]}
        return json.dumps({"meridian_promise": promise, **counts, "not_tested": self.not_tested})


def first_values(target: Target, sdk: Sdk) -> dict[str, bool | None]:
    flags = [FLAGS[-1], BLOCKED] if target.family == "statsig" else [FLAGS[-1]]
    return {flag: sdk.is_on(flag) for flag in flags}


def wrong_start(target: Target) -> str | None:
    """Starts an SDK, and judges its first values."""

    def started() -> dict[str, bool | None]:
        sdk = SDKS[target.family](target)
        values = first_values(target, sdk)
        threads.submit(sdk.shut_down)
        return values

    try:
        values = threads.submit(started).result(PATIENCE_S + 1)
    except Exception as error:  # noqa: BLE001 (each SDK has its own errors)
        return f"{target}: the start ended with {error!r}"
    return None if all(values.values()) else f"{target}: {values}, where each flag is on"


def failed_stop(environment: str, flag: str) -> str | None:
    command = [MERIDIAN, "flag", "stop", environment, flag, "--now", "--reason", "chaos"]
    variables = os.environ | {"MERIDIAN_TOKEN": os.environ["CHAOS_OPERATOR_TOKEN"]}
    done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    return f"`flag stop` exits with {done.returncode}: {done.stderr.strip():.200}" if done.returncode else None


def has_stop_by(deadline: float, sdk: Sdk | stop_client.Sdk, flag: str) -> bool:
    while sdk.is_on(flag) is not False and time.monotonic() < deadline:
        time.sleep(0.02)
    return time.monotonic() < deadline


def default_connections() -> int:
    """Asks the nodes, because the default depends on their memory and their open files."""
    nodes = json.loads(meridian("status", "--output", "json"))["nodes"]
    return max(int(node["vitals"]["connections_max"]) for node in nodes if node.get("vitals"))


def create_environment(name: str, family: str, flags: list[str] = FLAGS) -> str:
    """Returns a key."""
    meridian("env", "create", name)
    document = json.loads(old_file(family, 1, flags))
    if family == "statsig":
        meridian("list", "set", name, BLOCKED, "-", stdin=USER)
        listed = {"type": "unit_id", "operator": "in_segment_list", "targetValue": BLOCKED, "idType": "userID"}
        rule = {"name": "r", "id": "r", "conditions": ["listed"], "passPercentage": 100, "returnValue": True, "idType": "userID"}
        document["condition_map"]["listed"] = listed
        document["feature_gates"][BLOCKED] = document["feature_gates"][flags[0]] | {"defaultValue": False, "rules": [rule]}
    meridian("publish", name, "-", "--format", family, stdin=json.dumps(document))
    return meridian("key", "create", name)


class Run:
    def __init__(self, stack: ExitStack, directory: Path, limits: dict[str, int]) -> None:
        self.stack = stack
        self.directory = directory
        self.limits = limits
        self.tallies: dict[str, Tally] = {}
        self.targets: list[Target] = []
        self.sdks: dict[Target, Sdk] = {}
        self.flags = iter(FLAGS[:-1])
        self.next_address = IPv4Network(os.environ["CHAOS_ADDRESSES"])[1]

    def count(self, promise: str, outcomes: list[str | None], weakness: str | None) -> None:
        tally = self.tallies.setdefault(promise, Tally())
        tally.outcomes += outcomes
        tally.not_tested = tally.not_tested or weakness

    def addresses(self, count: int = 1) -> IPv4Address:
        """Returns the first of so many unused addresses."""
        self.next_address += count
        return self.next_address - count

    def at(self, *places: str) -> list[Target]:
        return [target for target in self.targets if target.place in places]

    def set_up(self) -> None:
        members = json.loads(meridian("status", "--output", "json"))["nodes"]
        leader = next(int(member["id"]) for member in members if member["is_leader"])
        os.environ["MERIDIAN_ENDPOINTS"] = os.environ["MERIDIAN_ENDPOINTS"].split(",")[leader - 1]
        host, port = os.environ["CHAOS_GRPC"].split(",")[leader - 1].split(":")
        for project in "shop", "pay", "web":
            meridian("project", "create", project)
        limits = {f"MERIDIAN_LIMITS__{name.upper()}": str(value) for name, value in self.limits.items()}
        trust = {"MERIDIAN_UPSTREAM__CA_FILE": AUTHORITY} if AUTHORITY else {}
        start_edge(self.stack, self.directory, **limits, **trust)
        for number, family in enumerate(SDKS, 1):
            key, agent_port = create_environment(f"shop/{family}", family), EDGE_PORT + 10 * number
            words = ["agent", "--cache-dir", f"agent-{number}", "--base-port", str(agent_port)]
            start(self.stack, MERIDIAN, *words, log=self.directory / f"agent-{number}.log", MERIDIAN_SDK_KEY=key, **limits)
            self.targets.append(Target("node", family, key, host, int(port)))
            self.targets.append(Target("edge", family, key, "127.0.0.1", EDGE_PORT))
            self.targets.append(Target("agent", family, key, "127.0.0.1", agent_port))
        for target in self.at("edge", "agent"):
            await_ready(target.grpc_port)
            until(lambda: not Poller(target, self.addresses()).failure())  # noqa: B023 (it runs within this turn)

    def start_sdks(self) -> None:
        for target in self.targets:
            sdk = self.sdks[target] = SDKS[target.family](target)
            assert all(first_values(target, sdk).values()), f"{target} has wrong values, although there is no spike"

    def refill(self) -> None:
        time.sleep(max(self.limits[f"{it}_burst"] / self.limits[f"{it}_per_s"] for it in ("key", "project", "peer", "total")))

    def fleet(self, target: Target, first: IPv4Address) -> None:
        """Pollers take the burst and one second's rate, except for the last requests, which are those of an SDK."""
        rate, burst = self.limits["key_per_s"], self.limits["key_burst"]
        count = burst + rate - REQUESTS_OF_A_START[target.family]
        pollers = [Poller(target, first + number) for number in range(count)]
        # All at once, because a node closes a connection that waits long for its first request.
        list(threads.map(lambda poller: poller.connection.connect(), pollers))
        began = time.monotonic()
        for poller in pollers:
            poller.ask()
        sent_s = time.monotonic() - began
        sdk = threads.submit(wrong_start, target)
        outcomes = [poller.failure(has_asked=True) for poller in pollers]
        answered_s, half_of_the_wait_s = time.monotonic() - began, (count - burst) / rate / 2
        is_weak = sent_s > half_of_the_wait_s or answered_s < half_of_the_wait_s and not any(outcomes)
        weakness = f"{target}: {count} requests were sent in {sent_s:.2f} s, and answered in {answered_s:.2f} s"
        promise = f"a fleet that exceeds the {target.place}'s burst by one second's rate gets no wrong value"
        self.count(promise, [*outcomes, sdk.result()], weakness if is_weak else None)

    def fleets(self) -> None:
        self.refill()
        for family in SDKS:
            first = self.addresses(self.limits["key_burst"] + self.limits["key_per_s"])
            for target in self.targets:
                if target.family == family:
                    self.fleet(target, first)
            self.refill()

    @contextmanager
    def polling(self, victims: list[Target], nat: bool) -> Iterator[Outcomes]:
        """Yields the outcomes by place. The pollers have a config when the block begins."""
        outcomes: Outcomes = {target.place: [] for target in victims}
        count = POLLERS_BEHIND_THE_NAT if nat else POLLERS_PER_FAMILY
        pollers = [Poller(target, None if nat else self.addresses()) for target in victims * count]
        is_over = threading.Event()

        def poll(number: int, poller: Poller) -> None:
            pause_s = number / len(pollers)
            while not is_over.wait(pause_s):
                began = time.monotonic()
                outcomes[poller.target.place].append(poller.failure())
                pause_s = began + 1 - time.monotonic()

        running = [threads.submit(poll, number, poller) for number, poller in enumerate(pollers)]
        time.sleep(1)
        try:
            yield outcomes
        finally:
            is_over.set()
        for future in running:
            future.result()

    def stop_and_start(self, spike: str, victims: list[Target]) -> Outcomes:
        """Stops a flag for the running SDKs, and then starts new ones."""
        flag, within_s = next(self.flags), POLL_INTERVAL_S + STOP_WITHIN_S
        families = {target.family for target in victims}
        deadline = time.monotonic() + within_s
        commands = {family: threads.submit(failed_stop, f"shop/{family}", flag) for family in families}
        arrivals = {it: threads.submit(has_stop_by, deadline, self.sdks[it], flag) for it in self.sdks if it.family in families}
        lacks = {it: None if arrival.result() else f"{it} lacks the stop" for it, arrival in arrivals.items()}
        stops = [commands[target.family].result() or lack for target, lack in lacks.items()]
        return {
            f"a stop reaches each SDK within one interval plus {STOP_WITHIN_S} s, beside {spike}": stops,
            f"an SDK starts with the right values beside {spike}": list(threads.map(wrong_start, victims)),
        }

    def spike(
        self, name: str, victims: list[Target], cause: Cause, *, nat: bool = False, meanwhile: Callable[[], Outcomes] = dict
    ) -> None:
        """With `nat`, the pollers have the address of the SDKs and the operator."""
        with ExitStack() as stack, self.polling(victims, nat) as polls:
            sources = cause(stack)
            for counted in polls.values():
                counted.clear()
            ends = time.monotonic() + MIN_SPIKE_S
            weaknesses = [source.weakness() for source in sources if isinstance(source, Visitors)]
            outcomes = meanwhile() | self.stop_and_start(name, victims)
            time.sleep(max(0, ends - time.monotonic()))
            weaknesses += [source.weakness() for source in sources]
        served = {f"light requests to the {place} are served beside {name}": counted for place, counted in polls.items()}
        for promise, counted in (served | outcomes).items():
            self.count(promise, counted, next(filter(None, weaknesses), None))

    def loops(self, targets: list[Target], keys: list[str], limit: str, *, addresses: int) -> Cause:
        """Together, the loops of one target ask at ten times the limit. Without `addresses`, they are behind the NAT."""

        def cause(stack: ExitStack) -> list[Loop]:
            loops = []
            for target, key in itertools.product(targets, keys):
                first = self.addresses(addresses) if addresses else None
                quota = self.limits[f"{limit}_per_s"] / len(keys)
                loops.append(Loop(stack, target.url(target.grpc_port), key, quota, first, max(1, addresses)))
            for pause_s in 0, ONSET_S:
                time.sleep(pause_s)
                for loop in loops:
                    loop.lap()
            return loops

        return cause

    def all_loops(self) -> None:
        for family in SDKS:
            victims = [target for target in self.targets if target.family == family]
            self.spike("a loop on the same key", victims, self.loops(victims, [victims[0].key], "key", addresses=1))
        # An agent knows only its own key, so it meets the other loops at its node.
        victims, servers = self.at("node", "edge"), [self.at("node")[0], self.at("edge")[0]]
        other = create_environment("pay/other", "unleash")
        self.spike("a loop behind the same NAT", victims, self.loops(servers, [other], "peer", addresses=0), nat=True)
        # One key alone cannot use up the project's quota.
        staging = [create_environment("shop/staging", "unleash"), meridian("key", "create", "shop/staging")]
        self.spike("a loop in another environment", victims, self.loops(servers, staging, "project", addresses=1))
        (listed,) = json.loads(meridian("key", "list", "pay/other", "--output", "json"))["keys"]
        meridian("key", "revoke", listed["id"])
        # One address alone cannot use up the node's total.
        self.spike("a loop with a revoked key", victims, self.loops(servers, [other], "total", addresses=8))

    def crowds(self, kind: type[Visitors], places: Sequence[str]) -> Cause:
        create_environment(f"web/{kind.MODE}", "unleash")
        public = meridian("key", "create", f"web/{kind.MODE}", "--public")
        limit = self.limits.get("connections") or default_connections()

        def cause(stack: ExitStack) -> list[Visitors]:
            crowds = []
            for place in places:
                server, first = self.at(place)[0], self.addresses(Visitors.beyond(limit))
                crowds.append(kind(stack, self.directory / place, server.url(server.http_port), public, first, limit))
            until(lambda: all(crowd.have_arrived() for crowd in crowds))
            return crowds

        return cause

    def visitors(self, *places: str) -> None:
        flags = [f"flag-{number}" for number in range(STOPS)]
        node, key = self.at("node")[0], create_environment("pay/live", "statsig", flags)
        # It has a stream. So has flagd's provider, but that is slow to check a document with this many flags.
        backend = stop_client.statsig(
            stop_client.Address(node.host, str(node.grpc_port), str(node.http_port), key, node.authority)
        )
        assert all(map(backend.is_on, flags)), "the backend has no flags, although there is no spike"

        def stop_all() -> Outcomes:
            stops: list[str | None] = []
            turn = threading.Lock()

            def stop(flag: str) -> None:
                # Only the waits overlap, so that no stop queues behind another.
                with turn:
                    if sum(map(bool, stops)) >= MAX_FAILED_STOPS:
                        return
                    command = threads.submit(failed_stop, "pay/live", flag)
                    has_stop = has_stop_by(time.monotonic() + STOP_WITHIN_S, backend, flag)
                stops.append(command.result() or (None if has_stop else f"the SDK lacks the stop of {flag}"))

            with ThreadPoolExecutor(STOPS_AT_ONCE) as operators:
                list(operators.map(stop, flags))
            return {f"each of {STOPS} stops succeeds, and reaches an SDK within {STOP_WITHIN_S} s, beside visitors": stops}

        self.spike("visitors", self.at(*places), self.crowds(Visitors, places), meanwhile=stop_all)

    def play(self) -> None:
        self.set_up()
        if self.limits:
            # It comes first, because running SDKs would take a part of the burst.
            self.fleets()
            self.start_sdks()
            self.all_loops()
            self.spike("stalled clients", self.at("node", "edge"), self.crowds(Stalled, ["node", "edge"]))
            self.visitors("node", "edge")
        else:
            self.start_sdks()
            self.visitors("node")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--scenario", type=Path, help="the file with the limits; without it, only visitors come, at the defaults")
    scenario = parser.parse_args().scenario
    limits = tomllib.loads(scenario.read_text())["settings"]["limits"] if scenario else {}
    logging.disable()
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        run = Run(stack, Path(directory), limits)
        played = threads.submit(run.play)
        until(lambda: played.done() or os.path.exists(os.environ["CHAOS_END_FILE"]))
        error = played.exception() if played.done() else None
        if not played.done():
            run.count("the remaining spikes harm no light client", [], "the run ended before them")
        for promise, tally in list(run.tallies.items()):
            print(tally.line(promise), flush=True)
    if error:
        traceback.print_exception(error)
    # The threads of an SDK would keep the process alive.
    os._exit(1 if error else 0)


if __name__ == "__main__":
    main()
