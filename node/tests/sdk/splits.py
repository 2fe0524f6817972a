"""A node's OFREP gives each user the variant and the reason that flagd's providers compute from the file."""

import json
from dataclasses import replace

from driver import Answer, Source
from equivalence import check_equal, evaluating, varies
from harness import check
from projects import Project
from samples import flagd_flags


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


def compare(matrix, fractional_hash):
    document = {"flags": flags(), "metadata": {"fractionalHash": fractional_hash}}
    project = Project(fractional_hash, "flagd", document, list(map(user, range(matrix.count))))
    clients = [it for it in evaluating(matrix, project) if it.fractional_hash == fractional_hash and not it.quirks]
    if not clients:
        return
    environment = matrix.publish(project)
    bulks = [
        {it["key"]: Answer(it["value"], it["variant"], reason=it["reason"]) for it in environment.ask(context)["flags"]}
        for context in project.users
    ]
    ours = {flag: [bulk[flag.name] for bulk in bulks] for flag in project.flags}
    check(all(map(varies, ours.values())), "a flag gives all users the same")
    file = matrix.directory / f"{fractional_hash}.json"
    file.write_text(json.dumps(document))

    def compare_client(client):
        # In a seed, the provider for Go writes a missing attribute as nothing. Nodes and other providers write "null".
        missing = {"email": "null"} if client.name == "flagd-go" else {}
        asked = replace(project, users=[missing | it for it in project.users])
        theirs = matrix.ask(client, Source(file=str(file)), asked, transport="file")
        check_equal(project, dict(zip(project.flags, theirs, strict=True)), ours)

    matrix.each(clients, compare_client)


def run(matrix):
    compare(matrix, "text")
    compare(matrix, "cbor")
