"""Times a team's daily work through each interface: the commands, the console's routes, and the protocols of SDKs.

Each format has documents of 50, 500 and 5,000 flags, on three nodes. Another `--seed` gives documents that no code was tuned to.
A time is that of a whole command or request. Each read follows a change of one flag, because that is when people look.
"""

import argparse
import itertools
import json
import random
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

from harness import TOKEN
from nodes import HIGH_LIMITS, Node, cluster, create, key
from results import Figures, Results, in_turns, main, ratios

COUNTRIES = ["DE", "FR", "US", "BR", "IN", "JP", "NG", "SE"]
USER = {"country": "DE", "email": "ada@example.com"}


@dataclass
class Rules:
    """A flag for a company's staff in some countries, and for a percentage of all other users."""

    domain: str
    countries: list[str]
    share: int
    salt: str


def statsig(flags: dict[str, Rules]) -> object:
    conditions: dict[str, object] = {"all": {"type": "public", "idType": "userID"}}

    def condition(field: str, operator: str, values: list[str]) -> str:
        name = "-".join(values)
        conditions[name] = {"type": "user_field", "idType": "userID", "field": field, "operator": operator, "targetValue": values}
        return name

    def rule(salt: str, share: int, *names: str) -> object:
        ids = {"name": salt, "id": salt, "salt": salt, "idType": "userID"}
        return ids | {"conditions": names, "passPercentage": share, "returnValue": True}

    def gate(it: Rules) -> object:
        is_staff = condition("email", "str_ends_with_any", [it.domain]), condition("country", "any", it.countries)
        staff, others = rule(it.salt[:8], 100, *is_staff), rule(it.salt[8:], it.share, "all")
        kind = {"type": "feature_gate", "entity": "feature_gate", "idType": "userID", "salt": it.salt}
        return kind | {"enabled": True, "defaultValue": False, "rules": [staff, others]}

    specs = {"feature_gates": {name: gate(it) for name, it in flags.items()}, "dynamic_configs": {}, "layer_configs": {}}
    return {"has_updates": True, "time": 1, "condition_map": conditions, "experiment_to_layer": {}} | specs


def flagd(flags: dict[str, Rules]) -> object:
    def flag(it: Rules) -> object:
        split = {"fractional": [["on", it.share], ["off", 100 - it.share]]}
        is_staff = {"and": [{"ends_with": [{"var": "email"}, it.domain]}, {"in": [{"var": "country"}, it.countries]}]}
        branches = [is_staff, "on", split]
        return {
            "state": "ENABLED",
            "variants": {"on": True, "off": False},
            "defaultVariant": "off",
            "targeting": {"if": branches},
        }

    return {"flags": {name: flag(it) for name, it in flags.items()}}


def unleash(flags: dict[str, Rules]) -> object:
    def strategy(name: str, share: int, *constraints: object) -> object:
        parameters = {"rollout": str(share), "stickiness": "default", "groupId": name}
        return {"name": "flexibleRollout", "parameters": parameters, "constraints": constraints}

    def feature(name: str, it: Rules) -> object:
        domain = {"contextName": "email", "operator": "STR_ENDS_WITH", "values": [it.domain]}
        staff = strategy(name, 100, domain, {"contextName": "country", "operator": "IN", "values": it.countries})
        others = strategy(name, it.share)
        return {"name": name, "enabled": True, "strategies": [staff, others]}

    return {"version": 2, "features": [feature(name, it) for name, it in flags.items()]}


@dataclass
class Format:
    document: Callable[[dict[str, Rules]], object]
    id_prefix: str
    # The path of the rules for an SDK, and the path and the body of an evaluation of all flags.
    download: str
    evaluation: tuple[str, object]


FORMATS = {
    "statsig": Format(statsig, "gate", "/v2/download_config_specs", ("/v1/initialize", {"user": {"userID": "u-1"} | USER})),
    "flagd": Format(
        flagd,
        "flag",
        "/v1/projects/PROJECT/environments/live/config",
        ("/ofrep/v1/evaluate/flags", {"context": {"targetingKey": "u-1"} | USER}),
    ),
    "unleash": Format(unleash, "feature", "/api/client/features", ("/api/frontend?userId=u-1&properties[country]=DE", None)),
}


@dataclass
class Team:
    """One project on one cluster. Each method returns when its work is done."""

    node: Node
    project: str
    format_name: str
    flags: dict[str, Rules]
    file: Path
    names: Iterator[str] = field(init=False)
    # The flag that was changed last.
    name: str = ""
    version: int = 0
    queued: int = 0
    twins: set[str] = field(default_factory=set)
    shares: Iterator[int] = field(default_factory=lambda: itertools.cycle(range(1, 98)))

    def __post_init__(self) -> None:
        self.at, self.format, self.names = f"{self.project}/live", FORMATS[self.format_name], itertools.cycle(self.flags)
        create(self.node, self.project, self.format_name, json.dumps(self.format.document(self.flags)))
        self.public_key = self.node.meridian("key", "create", self.at, "--public").strip()
        self.colleague = self.node.run("operator", "create", f"of-{self.project}", "--role", "publisher")["token"]

    def run(self, command: str, *words: object) -> str:
        return self.node.meridian(*command.split(), self.at, *words)

    def ask(self, address: str, path: str, body: object, token: str) -> bytes:
        headers = {"authorization": f"Bearer {token}", "statsig-api-key": token, "accept-encoding": "gzip"}
        data = None if body is None else json.dumps(body).encode()
        with urlopen(Request(f"http://{address}{path}", data, headers | {"content-type": "application/json"})) as response:
            return bytes(response.read())

    def console(self, path: str, body: object = None) -> bytes:
        return self.ask(self.node.admin, path, body, TOKEN)

    def download(self) -> bytes:
        return self.ask(self.node.http, self.format.download.replace("PROJECT", self.project), None, key(self.project))

    def evaluate(self) -> bytes:
        return self.ask(self.node.http, *self.format.evaluation, self.public_key)

    def edit_file(self) -> None:
        self.name = next(self.names)
        self.flags[self.name].share = self.flags[self.name].share % 97 + 1
        self.file.write_text(json.dumps(self.format.document(self.flags)))

    def publish_beside_edits(self) -> None:
        self.run("publish", self.file, "--format", self.format_name, "--keep-pins")

    def pick(self) -> None:
        self.name = next(self.names)

    def ramp(self, *words: object) -> Any:
        return self.node.run("flag", "ramp", self.at, self.name, next(self.shares), "--everyone-else", *words)

    def change(self) -> None:
        self.pick()
        self.version = self.ramp()["version"]

    def stop(self) -> None:
        self.run("flag stop", self.name, "--now", "--reason", "benchmark")

    def stop_next(self) -> None:
        self.pick()
        self.stop()

    def schedule(self) -> None:
        tomorrow = (datetime.now(UTC) + timedelta(days=1)).strftime("%Y-%m-%dT%H:%MZ")
        self.queued = self.ramp("--at", tomorrow)["queued"]["change"]["number"]

    def schedule_next(self) -> None:
        self.pick()
        self.schedule()

    def read_before_colleague(self) -> None:
        """Edits a saved flag, whose rules a colleague changes meanwhile."""
        self.pick()
        saved = json.loads(self.run("flag get", self.name))
        saved[self.id]["description"] = f"edit {next(self.shares)}"
        self.file.write_text(json.dumps(saved))
        self.ramp("--token", self.colleague)

    def twin(self, name: str, *settings: str) -> str:
        """Another environment with these flags, which is made at its first use."""
        at = f"{self.project}/{name}"
        if at not in self.twins:
            self.twins.add(at)
            self.node.run("env", "create", at)
            self.node.publish(at, self.format.document(self.flags), self.format_name)
            if settings:
                self.node.run("env", "set", at, *settings)
        return at

    def add_rule(self) -> None:
        self.twin("copy")
        self.pick()
        self.run("flag rule add", self.name, "--when", f"plan=plan-{next(self.shares)}")

    def copy(self) -> None:
        self.node.meridian("flag", "copy", self.at, self.twin("copy"), self.name)

    def require_approvals(self) -> None:
        self.twin("approved", "--approvals", "on")
        self.pick()

    def deny_without_approval(self) -> None:
        self.node.meridian("flag", "deny", self.twin("approved"), self.name, f"u-{next(self.shares)}")

    def write_schema(self) -> None:
        self.pick()
        self.file.write_text(json.dumps({"type": "boolean", "title": str(next(self.shares))}))

    @property
    def id(self) -> str:
        return f"{self.format.id_prefix}/{self.name}"


@dataclass
class Work:
    title: str
    prepare: Callable[[Team], object]
    timed: Callable[[Team], object]
    is_in_previous_release: bool = True


# Whole documents come first, because a file must not undo the edits that follow.
WORK = [
    Work(
        "publish --validate-only",
        Team.edit_file,
        lambda it: it.run("publish", it.file, "--format", it.format_name, "--validate-only"),
    ),
    Work("publish", Team.edit_file, lambda it: it.run("publish", it.file, "--format", it.format_name)),
    Work("flag ramp", Team.pick, Team.ramp),
    Work("flag set, merged with a colleague's", Team.read_before_colleague, lambda it: it.run("flag set", it.file), False),
    Work("publish --keep-pins, merged with edits", Team.edit_file, Team.publish_beside_edits),
    Work("flag copy", Team.add_rule, Team.copy, False),
    Work("flag deny, proved harmless", Team.require_approvals, Team.deny_without_approval),
    Work("flag list", Team.change, lambda it: it.run("flag list")),
    Work("flag history", Team.change, lambda it: it.run("flag history", it.name)),
    Work("history", Team.change, lambda it: it.run("history")),
    Work("diff", Team.change, lambda it: it.run("diff", it.version - 1, it.version)),
    Work("flag try", Team.change, lambda it: it.run("flag try", it.name, "country=DE")),
    Work("first download after a change", Team.change, Team.download),
    Work("first evaluation after a change", Team.change, Team.evaluate),
    Work("a later evaluation", Team.evaluate, Team.evaluate),
    Work("console: list", Team.change, lambda it: it.console(f"/objects/{it.at}?limit=50&order=changed")),
    Work("console: one flag", Team.change, lambda it: it.console(f"/objects/{it.at}?id={it.id}")),
    Work("console: review", Team.change, lambda it: it.console(f"/objects/{it.at}?dry_run", {"active": {it.id: False}})),
    Work("console: activity", Team.change, lambda it: it.console(f"/console/activity/{it.project}")),
    Work("console: pending", Team.change, lambda it: it.console(f"/console/pending/{it.project}")),
    Work("flag unused", Team.change, lambda it: it.run("flag unused")),
    Work("flag stop", Team.pick, Team.stop),
    Work("flag resume", Team.stop_next, lambda it: it.run("flag resume", it.name)),
    Work("flag allow", Team.pick, lambda it: it.run("flag allow", it.name, f"u-{next(it.shares)}")),
    Work("schema set", Team.write_schema, lambda it: it.run("schema set", it.file, "--flag", it.name)),
    Work("queue show", Team.schedule_next, lambda it: it.run("queue show", it.queued)),
]


def generated(count: int, seed: int) -> dict[str, Rules]:
    generator = random.Random(seed)

    def rules() -> Rules:
        countries = generator.sample(COUNTRIES, generator.randint(1, 4))
        return Rules(f"@team-{generator.randrange(99)}.example", countries, 98, generator.randbytes(12).hex())

    return {f"{generator.randbytes(generator.randint(3, 9)).hex()}_flag": rules() for _ in range(count)}


def timed(work: Work, team: Team) -> Figures:
    work.prepare(team)
    began = time.perf_counter()
    work.timed(team)
    return {"ms": 1e3 * (time.perf_counter() - began)}


def measure(format_name: str, args: argparse.Namespace, results: Results) -> None:
    binaries = {"Meridian": args.binary} | ({"previous": args.previous} if args.previous else {})
    chosen = [work for work in WORK if not args.work or work.title in args.work]
    with ExitStack() as stack:
        nodes = {name: stack.enter_context(cluster(binary, HIGH_LIMITS)) for name, binary in binaries.items()}
        file = Path(stack.enter_context(tempfile.TemporaryDirectory()), "flags.json")
        for count in args.flags:
            teams = {
                name: Team(node, f"flags-{count}", format_name, generated(count, args.seed), file) for name, node in nodes.items()
            }
            for work in chosen:
                able = {name: team for name, team in teams.items() if name == "Meridian" or work.is_in_previous_release}
                seen = in_turns(args.rounds, {name: partial(timed, work, team) for name, team in able.items()})
                results.row(f"{format_name}, {count:,} flags: {work.title}", seen["Meridian", "ms"], "ms")
                if "previous" in able:
                    results.row("  beside the previous program", ratios(seen["Meridian", "ms"], seen["previous", "ms"]), "x")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--previous", help="the program of an earlier release, to compare with")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--flags", type=int, nargs="+", default=[50, 500, 5_000], help="the sizes of the documents")
    parser.add_argument("--work", nargs="+", choices=[work.title for work in WORK], metavar="TITLE", help="default: all")
    sys.exit(main(parser, {name: partial(measure, name) for name in FORMATS}, enforce=False))
