#!/usr/bin/env python3
"""A stop gives every user the value that its answer states, in each real SDK: stops.py PATH_TO_MERIDIAN PATH_TO_TRIALS SDK=PLACE …

It stops random flags of each format, and publishes their old document again. A second environment then loses its flags,
so that only their stubs remain. Prints a JSON line for each SDK and for each difference, and exits 1 if there is one.
"""

import copy
import json
import os
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from cluster import Cluster, check
from words import Project, ask, evaluating_sdks, random_projects, run_trials

USERS_OF_STUBS = 20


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

    run(project.ids)
    run([name for name in project.ids if stated[name] is False][::4], "--value", "true")
    check(len(stated) == len(project.ids) and True in stated.values(), f"not all flags are stopped: {stated}")
    return stated


def prepare(cluster, directory, trials, document_format):
    project = next(random_projects(trials, document_format, 1))
    if document_format == "statsig":
        with_exceptions(project.document)
    stubs = Project("stubs", document_format, project.document, project.users[:USERS_OF_STUBS], project.asked)
    for it, later in [(project, project.document), (stubs, without_flags(project))]:
        environment = f"demo/{document_format}-{len(it.users)}"
        it.publish(cluster, environment, directory)
        it.stated = stop(cluster, environment, it)
        cluster.publish(environment, later, document_format)
    return [project, stubs]


def main(directory, binary, trials_binary, *arguments):
    trials = partial(run_trials, trials_binary)
    sdks = evaluating_sdks(arguments)
    cluster = Cluster(os.path.abspath(binary), directory / "cluster", "none", "--regions", "solo")
    try:
        projects = {name: prepare(cluster, directory, trials, name) for name in {sdk.format for sdk in sdks}}
        with ThreadPoolExecutor(2) as pool:
            answers = list(pool.map(lambda sdk: ask(sdk, projects[sdk.format], directory), sdks))
    finally:
        cluster.stop()

    differences = 0
    for sdk, of_sdk in zip(sdks, answers):
        evaluations = 0
        for project, of_project in zip(projects[sdk.format], of_sdk, strict=True):
            for name, of_flag in zip(project.ids, of_project, strict=True):
                evaluations += len(of_flag)
                if wrong := [answer for answer in of_flag if answer[0] != project.stated[name]]:
                    differences += 1
                    told = {"sdk": sdk.name, "project": project.name, "flag": name, "stated": project.stated[name]}
                    print(json.dumps(told | {"users": len(wrong), "answer": wrong[0]}), flush=True)
        print(json.dumps({"stops": sdk.name, "evaluations": evaluations}), flush=True)
    return 1 if differences else 0


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(main(Path(temporary), *sys.argv[1:]))
