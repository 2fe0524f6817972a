"""A node's OFREP gives each user the variant that flagd's providers compute.

For a split that a command has made, all of them agree. For one from a file, older providers need `fractionalHash`.
"""

import json
import math
import random
import uuid
from dataclasses import replace

from driver import Answer, Flag, Source
from equivalence import check_equal, evaluating, varies
from harness import check
from projects import Project
from samples import flagd_flags
from testbed import Environment

IDS = 10_000
# The last two differ only in a name that is longer than the seed.
SHARES = {"tenth": 10, "half": 50, "other-half": 50, "größe": 50, "a" + "-long" * 30: 50, "b" + "-long" * 30: 50}


def flags():
    sample = flagd_flags({"in": [{"var": "city"}, ["Bonn", "Köln"]]})
    spread = {"state": "ENABLED", "variants": {name: name for name in "abc"}, "defaultVariant": "a"}
    buckets = [["a", 1], ["b", 333], ["c", 666]]
    return {
        "limit": sample["limit"],
        "split": sample["grüße"],
        "by-user": spread | {"targeting": {"fractional": buckets}},
        "by-seed": spread | {"targeting": {"fractional": [{"cat": ["seed", {"var": "email"}]}, *buckets]}},
    }


def user(number):
    email = {"email": f"{number}@shop.example"} if number else {}
    app = {"version": f"1.{number % 4}.{number % 5}"}
    return {"targetingKey": f"user-{number}", "city": ["Köln", "Ulm"][number % 2], "app": app} | email


def compare(matrix, name, metadata):
    document = {"flags": flags(), "metadata": metadata}
    project = Project(name, "flagd", document, list(map(user, range(matrix.count))))
    clients = [it for it in evaluating(matrix, project) if it.metadata == metadata]
    if not clients:
        return
    environment = matrix.publish(project)
    bulks = [
        {it["key"]: Answer(it["value"], it["variant"], reason=it["reason"]) for it in environment.ask(context)["flags"]}
        for context in project.users
    ]
    ours = {flag: [bulk[flag.name] for bulk in bulks] for flag in project.flags}
    check(all(map(varies, ours.values())), "a flag gives all users the same")
    file = matrix.directory / f"{name}.json"
    file.write_text(json.dumps(document))

    def compare_client(client):
        # In a seed, the provider for Go writes a missing attribute as nothing. Nodes and other providers write "null".
        missing = {"email": "null"} if client.name == "flagd-go" else {}
        asked = replace(project, users=[missing | it for it in project.users])
        theirs = matrix.ask(client, Source(file=str(file)), asked, transport="file")
        check_equal(project, dict(zip(project.flags, theirs, strict=True)), ours)

    matrix.each(clients, compare_client)


def ids():
    dice = random.Random(1)
    forms = [
        lambda number: str(number),
        lambda number: f"user-{number}",
        lambda _: str(uuid.UUID(int=dice.getrandbits(128))),
        lambda number: f"first.last+{number}@mail.shop.example",
    ]
    return [forms[number % len(forms)](number) for number in range(IDS)]


def is_near(count, total, share):
    return abs(count - total * share) <= 4 * math.sqrt(total * share * (1 - share))


def compare_commands(matrix):
    clients = [it for it in matrix.clients if it.kind == "flagd"]
    if not clients:
        return
    environment = Environment(matrix.node, "demo/common-seed", "flagd")
    create = ["flag", "create", environment.name]
    for name, share in SHARES.items():
        matrix.node.meridian(*create, name, "--format", "flagd", "--share", str(share))
    matrix.node.meridian(*create, "by-company", "--share", "99", "--by", "company")
    users = [{"targetingKey": it} for it in ids()]
    ours = {name: set() for name in [*SHARES, "by-company"]}
    for number, context in enumerate(users):
        for flag in environment.ask(context)["flags"]:
            ours[flag["key"]] |= {number} if flag["value"] else set()
    check(not ours["by-company"], "users without a company do not get the default")
    for name, share in SHARES.items():
        check(is_near(len(ours[name]), IDS, share / 100), f"{len(ours[name])} of {IDS} users get {name}")
        both = ours[name] & ours["half"]
        check(name == "half" or is_near(len(both), IDS, share / 200), f"{name} and half select {len(both)} common users")

    def compare_client(client):
        with matrix.start(client, environment.source(client)) as sdk:
            answers = sdk.evaluate([Flag("boolean", name) for name in ours], users)
        for (name, expected), of_flag in zip(ours.items(), answers, strict=True):
            found = {number for number, answer in enumerate(of_flag) if answer.value}
            check(found == expected, f"{name}: {len(found)} users get it, and {len(found ^ expected)} differ from the node")

    matrix.each(clients, compare_client)


def run(matrix):
    compare_commands(matrix)
    compare(matrix, "text", {"fractionalHash": "text"})
    compare(matrix, "default", {})
