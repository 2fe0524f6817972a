"""Each client gives random users the value and the variant that the reference gives them, on random flags.

PUBLIC_FLAGS names a directory with documents of others, which then take the place of the random flags.
"""

import copy
import json
import math
import os
import random
from collections import defaultdict

from harness import Failed, check
from projects import public_projects, random_projects

# The reference cannot tell where SDKs disagree. A reference that never tells would agree with everything.
LEAST_TOLD = 0.8


def add_variants(features, dice):
    """The model of rules writes no variants for Unleash."""
    for feature in features[::2]:
        owner = dice.choice([feature, *(it for it in feature["strategies"] if it["name"] == "flexibleRollout")])
        weight = dice.randrange(1000)
        weights = {"red": weight, "blue": 1000 - weight}
        owner["variants"] = [{"name": name, "weight": weight, "stickiness": "default"} for name, weight in weights.items()]


def projects_for(client, seed, count):
    flag_count = max(16, count // 160)
    flags, operators = random_projects(client.format, seed, flag_count, math.ceil(count / flag_count), client.operators)
    if client.format == "unleash" and client.has_variants:
        add_variants(flags.document["features"], random.Random(seed))
    for project in (flags, operators) if client.metadata else ():
        project.document = project.document | {"metadata": client.metadata}
    return [flags, operators]


def agrees(project, trial, answer):
    value, variant, _, because = trial
    has_variant = project.format != "statsig" and "its variant is unclear" not in because
    return value == answer.value and (variant == answer.variant or not has_variant)


def compare(client, matrix, project, environment, tried, turn):
    """Adds to the client's row. Fails with the first difference of each flag."""
    predicted = tried
    if client.quirks:
        rewritten = copy.deepcopy(project)
        for quirk in client.quirks:
            quirk(rewritten)
        predicted = rewritten.try_users()
    transport = client.transports[turn % len(client.transports)]
    answers = matrix.ask(client, environment.source(client), project, transport=transport)
    row = matrix.rows[client]
    differences = {}
    for name, of_tried, of_predicted, of_flag in zip(project.ids, tried, predicted, answers, strict=True):
        cases = zip(project.users, of_tried["trials"], of_predicted["trials"], of_flag, strict=True)
        for user, trial, prediction, answer in cases:
            if isinstance(trial, str) or not client.gets(project, name):
                continue
            # A quirk must not take an answer out of the comparison.
            expected = trial if isinstance(prediction, str) else prediction
            row.compared += 1
            if not agrees(project, expected, answer):
                differences.setdefault(name, f"{name} for {json.dumps(user)}: {answer}, expected {expected}")
            elif not agrees(project, trial, answer):
                row.explained += 1
    check(not differences, "\n  ".join([f"{project.name}, over {transport}:", *differences.values()]))


def compare_random(matrix, clients, seed):
    told = []
    for turn, project in enumerate(projects_for(clients[0], seed, matrix.count), seed):
        tried = project.try_users()
        told += [not isinstance(trial, str) for flag in tried for trial in flag["trials"]]
        matrix.each(clients, compare, matrix, project, matrix.publish(project), tried, turn)
    is_enough = sum(told) >= max(matrix.count, LEAST_TOLD * len(told))
    check(is_enough, f"the reference tells only {sum(told)} of {len(told)} answers for {clients[0].name} with seed {seed}")


def compare_public(matrix, project):
    try:
        environment = matrix.publish(project)
    except Failed as failure:
        print(f"SKIPPED {project.name}: {str(failure).splitlines()[0]}")
        return
    clients = [client for client in matrix.clients if client.format == project.format and not client.operators]
    matrix.each(clients, compare, matrix, project, environment, project.try_users(), 0)


def run(matrix):
    if directory := os.environ.get("PUBLIC_FLAGS"):
        for project in public_projects(directory):
            compare_public(matrix, project)
        return
    alike = defaultdict(list)
    for client in matrix.clients:
        alike[client.format, client.operators, client.has_variants, bool(client.metadata)].append(client)
    for seed in matrix.seeds:
        for clients in alike.values():
            compare_random(matrix, clients, seed)
