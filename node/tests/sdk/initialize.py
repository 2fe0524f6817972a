"""A node gives a browser what Server Core makes for it, in every field of every flag.

PUBLIC_FLAGS names a directory with documents of others, which then take the place of the random ones.
"""

import base64
import hashlib
import itertools
import json
import os
import random

from harness import Failed, check, request, until
from projects import Project, public_projects
from statsig_projects import RandomProject, random_user

MAPS = ["feature_gates", "dynamic_configs", "layer_configs", "param_stores"]
FLAGS_OF_PROJECT = 64


def ours(source, user, name_hash="none"):
    body = json.dumps({"user": user | {"statsigEnvironment": {"tier": "staging"}}, "hash": name_hash})

    def answer():
        response = request(source.http, f"/v1/initialize?k={source.key}", body)
        return response.status != 503 and response

    return json.loads(until(answer, "an answer").text)


def hashed(name, name_hash):
    djb2 = 0
    for letter in name:
        djb2 = (djb2 * 31 + ord(letter)) % 2**32
    return {"none": name, "djb2": str(djb2), "sha256": base64.b64encode(hashlib.sha256(name.encode()).digest()).decode()}[
        name_hash
    ]


def explain(theirs, document, target, name_hash):
    """Makes the two differences that a node has on purpose: it evaluates no bandit, and names no flag of another target."""
    for bandit in document.get("cmab_configs") or {}:
        theirs["dynamic_configs"].pop(hashed(bandit, name_hash), None)
    specs = (document["feature_gates"] | document["dynamic_configs"]).items()
    hidden = {hashed(name, name_hash) for name, spec in specs if target and target not in (spec.get("targetAppIDs") or [target])}
    for flag in [flag for name in MAPS[:3] for flag in theirs[name].values()]:
        for name in {"secondary_exposures", "undelegated_secondary_exposures"} & flag.keys():
            flag[name] = [exposure for exposure in flag[name] if exposure["gate"] not in hidden]
        if flag.get("allocated_experiment_name") in hidden:
            del flag["allocated_experiment_name"]
    gates = theirs["feature_gates"]
    for store in theirs["param_stores"].values():
        for name, parameter in store.items():
            witness = gates.get(hashed(f"witness-{name}", name_hash))
            if witness and parameter["gate_name"] not in gates:
                store[name] = {"name": name, "ref_type": "static", "param_type": "number", "value": int(witness["value"])}


def compare(client, matrix, project, target=None):
    """Returns the number of evaluations."""
    environment = matrix.publish(project)
    public = environment.new_source("--public", *(["--target", target] if target else []))
    differences, count = {}, 0
    with matrix.start(client, environment.secret, id_lists=environment.secret.http) as sdk:
        for user, name_hash in zip(project.users, itertools.cycle(["none", "djb2", "sha256"])):
            theirs = sdk.call("start_values", user=user, name_hash=name_hash, key=target and f"client-of-{target}")
            explain(theirs, project.document, target, name_hash)
            answer = ours(public, user, name_hash)
            check(answer["hash_used"] == theirs["hash_used"], f"the hash is {answer['hash_used']}")
            for kind in MAPS:
                count += len(theirs[kind])
                for name in answer[kind].keys() | theirs[kind].keys():
                    got, expected = answer[kind].get(name), theirs[kind].get(name)
                    if got != expected:
                        differences.setdefault(name, f"{name} for {json.dumps(user)}:\n    {got}, expected\n    {expected}")
    check(not differences, "\n  ".join([f"{project.name}, {len(differences)} names:", *list(differences.values())[:4]]))
    return count


def compare_all(client, matrix):
    count = 0
    if directory := os.environ.get("PUBLIC_FLAGS"):
        for project in (project for project in public_projects(directory) if project.format == "statsig"):
            try:
                matrix.publish(project)
            except Failed as failure:
                print(f"SKIPPED {project.name}: {str(failure).splitlines()[0]}")
                continue
            count += compare(client, matrix, project)
    for seed in [] if directory else matrix.seeds:
        dice = random.Random(seed)
        for target in [None, None, "web"] * (1 + matrix.count // 4_000):
            users = [random_user(dice) for _ in range(30 + matrix.count // FLAGS_OF_PROJECT // 3)]
            count += compare(client, matrix, Project(f"seed {seed}", "statsig", RandomProject(dice).document, users), target)
    print(f"{count} evaluations of `initialize` are equal")


def run(matrix):
    matrix.each(matrix.named("statsig-python"), compare_all, matrix)
