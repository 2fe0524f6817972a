"""A stop gives every user the value that its answer states, in each client.

It stops random flags of each format, and publishes their old document again. A second environment then loses its flags,
so that only their stubs remain.
"""

import copy
import json
import shlex
from dataclasses import replace

from harness import check
from projects import random_projects

FLAGS = 16
USERS_OF_STUBS = 3


def with_exceptions(project):
    """Gives Statsig's gates what a plain switch leaves on: a true default, a holdout that passes, and an override."""
    gates = {name: gate for name, gate in project["feature_gates"].items() if gate["entity"] == "feature_gate"}
    launched, held, overridden, *_ = gates
    project["condition_map"] |= {
        "all": {"type": "public", "idType": "userID"},
        "held": {"type": "pass_gate", "targetValue": "holdout", "idType": "userID"},
    }
    rule = {"name": "r", "id": "r", "salt": "r", "passPercentage": 100, "returnValue": True, "idType": "userID"}
    for_all = gates[launched] | {"rules": [rule | {"conditions": ["all"]}]}
    project["feature_gates"] |= {"holdout": for_all | {"entity": "holdout"}, "successor": for_all}
    gates[launched]["defaultValue"] = True
    gates[held]["rules"].insert(0, rule | {"conditions": ["held"]})
    project["override_rules"] = {"always": rule | {"conditions": ["all"]}}
    project["overrides"] = {overridden: [{"new_config_name": "successor", "rules": [{"rule_name": "always"}]}]}


def without_flags(project):
    document = copy.deepcopy(project.document)
    if project.format == "statsig":
        empty = {name: {} for name in ("dynamic_configs", "layer_configs", "overrides", "override_rules")}
        return document | empty | {"feature_gates": {"successor": document["feature_gates"]["successor"]}}
    if project.format == "flagd":
        return {"flags": {"other": {"state": "ENABLED", "variants": {"on": True}, "defaultVariant": "on"}}}
    return document | {"features": [{"name": "other", "enabled": True, "strategies": []}]}


def stop(cluster, environment, project):
    """Returns the stated value of each flag. Every fourth flag that is on or off gets true."""
    stated = {}

    def run(ids, *options):
        answer = json.loads(cluster.meridian("flag", "stop", environment, *ids, *options, "--output", "json"))
        stated.update({stop["id"]: json.loads(stop["gives"]) for stop in answer["stops"]})

    dry_run = ["flag", "stop", environment, *project.ids, "--dry-run", "--output", "json"]
    # A flag whose value is not known gets the first one that the refusal offers.
    while (tried := cluster.call(*dry_run, code=None)).returncode:
        [first, *_] = json.loads(tried.stderr)["error"]["findings"]
        offered = shlex.split(first["message"].split("`")[1])[-1]
        run([first["path"]], "--value", "{}" if offered == "VALUE" else offered)
    run(project.ids)
    run([name for name in project.ids if stated[name] is False][::4], "--value", "true")
    check(len(stated) == len(project.ids) and True in stated.values(), f"not all flags are stopped: {stated}")
    return stated


def stop_all(matrix, project, later, clients):
    environment = matrix.publish(project)
    stated = stop(matrix.node, environment.name, project)
    matrix.node.publish(environment.name, later, project.format, "--accept", "removed,blank")

    def compare(client):
        answers = matrix.ask(client, environment.source(client), project)
        for name, of_flag in zip(project.ids, answers, strict=True):
            # Its note in clients.py says so.
            if client.name == "statsig-legacy-ruby" and name.startswith("gate/segment:") and stated[name]:
                continue
            wrong = [answer for answer in of_flag if answer.value != stated[name] and client.gets(project, name)]
            check(not wrong, f"{project.name}: {name} should give {stated[name]}, but {len(wrong)} users get {wrong[:1]}")

    matrix.each(clients, compare)


def run(matrix):
    for group in {(client.format, client.operators) for client in matrix.clients}:
        document_format, operators = group
        clients = [client for client in matrix.clients if (client.format, client.operators) == group]
        project, _ = random_projects(document_format, matrix.seeds[0], FLAGS, matrix.count // 40, operators)
        stubs = replace(project, name="stubs", users=project.users[:USERS_OF_STUBS])
        if document_format == "statsig":
            with_exceptions(project.document)
        stop_all(matrix, project, project.document, clients)
        stop_all(matrix, stubs, without_flags(project), clients)
