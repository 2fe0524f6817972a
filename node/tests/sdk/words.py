"""The words are true: trying a user gives what the sentences about a random flag say. agreement.py holds SDKs to the same trials."""

import json
import math
from collections import Counter

from harness import check
from projects import random_projects
from random_rules import ID_LIST, LISTED
from sentences import Reader

FLAGS = 16
USERS = 1000


def meaning(flag, names):
    """What a writer must keep, with values instead of the names of variants."""
    values = {variant["name"]: json.loads(variant["value"]) for variant in flag["variants"]}
    rules = []
    for rule in flag["rules"]:
        shares = Counter()
        parts = [(part.get("share", 100), values[part.get("gives", "on")]) for part in [rule, *rule.get("also", [])]]
        for share, value in [*parts, (100 - sum(share for share, _ in parts), values[flag["otherwise"]])]:
            shares[json.dumps(value)] += round(share * 100)
        conditions = [
            [it.get(key) for key in ("attribute", "operator", "values", "negated")]
            + [names.get(it.get("segment"), it.get("segment"))]
            for it in rule["conditions"]
        ]
        rules.append([sorted(conditions, key=str), +shares])
    # The writer of a Statsig gate turns "everybody else gets on" into a last rule.
    otherwise = json.dumps(values[flag["otherwise"]])
    if rules and not rules[-1][0] and len(rules[-1][1]) == 1:
        (otherwise,) = rules.pop()[1]
    return [rules, otherwise if all(conditions for conditions, _ in rules) else None]


def differences_from_words(project):
    tried = project.try_users()
    flags = [it["flag"] for it in tried] + project.segments()
    names, by_name = {flag["id"]: flag["name"] for flag in flags}, {flag["name"]: flag for flag in flags}
    for asked in project.asked:
        if meaning(asked, {}) != meaning(by_name[asked["name"]], names):
            yield {"subject": asked["name"], "written": asked, "read": by_name[asked["name"]]}
    reader, users = Reader(flags, project.format == "statsig", {ID_LIST: set(LISTED)}), project.flat_users()
    for flag, trials in ((it["flag"], it["trials"]) for it in tried if it["flag"]["kind"] == "flag"):
        said = {"subject": flag["id"], "summary": flag["summary"], "sentences": [rule["sentence"] for rule in flag["rules"]]}
        expected, variance, found = Counter(), Counter(), Counter()
        for user, chances, trial in zip(users, reader.chances(flag, users), trials, strict=True):
            if isinstance(trial, str):
                continue
            result = json.dumps(trial[0]), trial[2]
            found[result] += 1
            expected.update(chances)
            variance.update({result: chance * (1 - chance) for result, chance in chances.items()})
            if not chances.get(result) or trial[0] is {"nobody": True, "everybody": False}.get(flag["reach"], ""):
                yield said | {"user": user, "trial": trial}
        for result in expected:
            if abs(found[result] - expected[result]) > 5 * math.sqrt(abs(variance[result])) + 2:
                yield said | {"result": result, "users": found[result], "expected": expected[result]}


def run(matrix):
    for document_format in matrix.formats:
        for project in random_projects(document_format, matrix.seeds[0], FLAGS, USERS):
            difference = next(differences_from_words(project), None)
            check(not difference, f"{project.name}: {json.dumps(difference)}")
