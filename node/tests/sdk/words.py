#!/usr/bin/env python3
"""The words are true: trying a user gives what the sentences about a flag say, and what real SDKs get from a node.

    words.py PATH_TO_MERIDIAN PATH_TO_TRIALS SDK=PLACE …

It writes random flags of each format through the model of rules, and tries 1,000 users on each. WORDS_SEED chooses other flags.
PATH_TO_TRIALS is the example `trials` of node/evaluation.

PUBLIC_FLAGS names a directory with documents of others: Statsig projects, flagd flag sets, and Unleash's specifications. They then
take the place of the random flags.

Prints a JSON line for each format and for each difference, and exits 1 if there is one.
"""

import base64
import hashlib
import json
import math
import os
import random
import re
import subprocess
import sys
import tempfile
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import random_rules
from cluster import Cluster, Failed, check
from equivalence import FLAGD_TYPES, STATSIG_TYPES, read
from random_rules import ID_LIST, LISTED
from sdks import Sdk
from sentences import Reader
from users import STATSIG_FIELDS, draw, flagd_users, statsig_users

FLAGS, USERS = 16, 1000
ENTRIES = [base64.b64encode(hashlib.sha256(user.encode()).digest()).decode()[:8] for user in LISTED]
# The provider that each value of flagd's `metadata.fractionalHash` is for.
HASHES = {"text": "flagd-node", "cbor": "flagd-python"}
# A trial that never tells would agree with everything.
LEAST_TOLD = 0.8


class Project:
    """`users` are as SDKs take them. `asked` are the flags that were written, if they were."""

    def __init__(self, name, document_format, document, users, asked=None):
        self.name, self.format, self.document, self.users, self.asked = name, document_format, document, users, asked
        self.hash = document.get("metadata", {}).get("fractionalHash")
        if self.format == "statsig":
            self.subjects = [(kind, key) for kind, specs in STATSIG_TYPES.items() for key in document.get(specs, {})]
            self.ids = [f"{kind}/{key}" for kind, key in self.subjects]
        elif self.format == "flagd":
            values = {key: next(iter(flag["variants"].values())) for key, flag in document["flags"].items()}
            self.subjects = [(FLAGD_TYPES[type(value)], key) for key, value in values.items()]
            self.ids = [f"flag/{key}" for key in values]
        else:
            self.subjects = [feature["name"] for feature in document["features"]]
            self.ids = [f"feature/{name}" for name in self.subjects]

    def flat_users(self):
        tier = {"environment.tier": "staging"} if self.format == "statsig" else {}
        nested = {"statsig": "custom", "unleash": "properties"}.get(self.format)
        return [(user.get(nested) or {}) | {key: it for key, it in user.items() if key != nested} | tier for user in self.users]

    def try_users(self, trials):
        segments = [f"evaluator/{name}" for name in self.document.get("$evaluators", {})]
        segments += [f"segment/{segment['id']}" for segment in self.document.get("segments", [])]
        job = {"format": self.format, "document": json.dumps(self.document), "id_lists": {ID_LIST: ENTRIES}}
        self.tried = trials("try", job | {"ids": self.ids, "users": self.flat_users()})
        self.segments = [it["flag"] for it in trials("try", job | {"ids": segments, "users": []})]

    def publish(self, cluster, environment, directory):
        cluster.meridian("env", "create", environment)
        if self.format == "statsig":
            (directory / "list").write_text("\n".join(LISTED))
            cluster.meridian("list", "add", environment, ID_LIST, str(directory / "list"))
        cluster.publish(environment, self.document, self.format, *["--accept", "unknown-evaluator"] * (not self.asked))
        key = cluster.meridian("key", "create", environment).strip()
        self.source = {"key": key, "has_id_lists": True} | {name: cluster.ready[name]["solo"] for name in ("grpc", "http")}


def random_projects(trials, document_format, seed):
    dice, abilities = random.Random(seed), trials("abilities", {"format": document_format})
    users = list(random_rules.users(dice, abilities["attributes"][0], USERS))
    own = {"statsig": (STATSIG_FIELDS, "custom"), "unleash": (["userId", "currentTime"], "properties")}
    if document_format in own:
        members, nested = own[document_format]
        users = [{key: user.pop(key) for key in members if key in user} | {nested: user} for user in users]

    def write(flags):
        flags = list(flags)
        return flags, trials("write", {"format": document_format, "flags": flags})

    flags, document = write(random_rules.Generator(dice, abilities).flags(FLAGS))
    if document_format == "flagd":
        for name in HASHES:
            yield Project(f"seed {seed}, {name}", "flagd", document | {"metadata": {"fractionalHash": name}}, users, flags)
        yield Project(f"seed {seed}", "flagd", document, users[: USERS // 5])
    else:
        yield Project(f"seed {seed}", document_format, document, users, flags)
    flags, document = write(random_rules.Generator(dice, abilities).flag_for_each_operator())
    yield Project(f"seed {seed}, operators", document_format, document, users[: USERS // 10], flags)


def public_projects(directory):
    for path in sorted(Path(directory).rglob("*.json")):
        try:
            _, _, document = read(path)
        except (ValueError, AttributeError, KeyError):
            continue
        name = str(path.relative_to(directory))
        if document.get("feature_gates") and "condition_map" in document:
            # A trial refuses an attribute of more than 1,000 bytes.
            yield Project(name, "statsig", document, [it for it in statsig_users(document) if len(it["userID"]) < 900])
        elif document.get("flags") and "negative" not in name:
            yield Project(name, "flagd", document, list(flagd_users(document)))
        elif document.get("state", {}).get("features"):
            contexts = [test["context"] for test in document.get("tests", []) + document.get("variantTests", [])]
            pools = {key: [context[key] for context in contexts if key in context] for key in set().union(*contexts)}
            pools["userId"] = pools.get("userId", []) + [f"user-{number}" for number in range(20)]
            yield Project(name, "unleash", document["state"], contexts + list(draw(dict(sorted(pools.items()))))[:100])


def ask(sdk, projects, directory):
    """For each project, subject and user: the value, and the variant if the SDK has such a thing."""
    if sdk.format == "unleash":
        results = []
        for project in projects:
            questions = [
                {"toggleName": name, "context": it, "variant": True} for name in project.subjects for it in project.users
            ]
            command = [*sdk.command("unleash_app"), project.source["http"], project.source["key"], "polling", "-"]
            ran = subprocess.run(command, input=json.dumps(questions).encode(), stdout=subprocess.PIPE, check=True, timeout=600)
            answers = ([it["feature_enabled"], it["name"] if it["enabled"] else None] for it in json.loads(ran.stdout))
            results.append([[next(answers) for _ in project.users] for _ in project.subjects])
        return results
    jobs = [{"source": project.source, "subjects": project.subjects, "users": project.users} for project in projects]
    subprocess.run(
        [*sdk.command("evaluate"), sdk.kind, directory / sdk.name], input=json.dumps(jobs).encode(), check=True, timeout=900
    )
    return json.loads((directory / sdk.name).read_bytes())


def differences_from_sdk(sdk, project, answers):
    for subject, tried, of_subject in zip(project.ids, project.tried, answers, strict=True):
        for user, trial, answer in zip(project.users, tried["trials"], of_subject, strict=True):
            if isinstance(trial, str):
                continue
            # Statsig's SDKs give the id of a rule instead of a variant.
            compared = 1 if sdk.format == "statsig" or "its variant is unclear" in trial[3] else 2
            if trial[:compared] != answer[:compared]:
                yield {"sdk": sdk.name, "subject": subject, "user": user, "trial": trial, "answer": answer}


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
    flags = [tried["flag"] for tried in project.tried] + project.segments
    names, by_name = {flag["id"]: flag["name"] for flag in flags}, {flag["name"]: flag for flag in flags}
    for asked in project.asked:
        if meaning(asked, {}) != meaning(by_name[asked["name"]], names):
            yield {"subject": asked["name"], "written": asked, "read": by_name[asked["name"]]}
    reader, users = Reader(flags, project.format == "statsig", {ID_LIST: set(LISTED)}), project.flat_users()
    for flag, trials in ((it["flag"], it["trials"]) for it in project.tried if it["flag"]["kind"] == "flag"):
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


def report(project, differences):
    """Prints the first difference of each subject, and returns their number."""
    counts = Counter()
    for difference in differences:
        counts[difference["subject"]] += 1
        if counts[difference["subject"]] == 1:
            print(json.dumps({"project": project.name} | difference), flush=True)
    return counts.total()


def run_trials(binary, job, members):
    job = json.dumps({job: members}).encode()
    return json.loads(subprocess.run([binary], input=job, stdout=subprocess.PIPE, check=True).stdout)


def evaluating_sdks(arguments):
    # Statsig's on-device client has no ID lists, and a browser does not evaluate.
    return [sdk for sdk in map(Sdk, arguments) if sdk.kind != "statsig-device" and sdk.language != "browser"]


def main(directory, binary, trials_binary, *arguments):
    trials = partial(run_trials, trials_binary)
    sdks = evaluating_sdks(arguments)
    formats, public = sorted({sdk.format for sdk in sdks}), os.environ.get("PUBLIC_FLAGS")
    seed = int(os.environ.get("WORDS_SEED", "1"))
    projects = public_projects(public) if public else (it for name in formats for it in random_projects(trials, name, seed))
    cluster, published = Cluster(os.path.abspath(binary), directory / "cluster", "none", "--regions", "solo"), []
    try:
        for number, project in enumerate(it for it in projects if it.format in formats):
            try:
                project.publish(cluster, f"demo/words-{number}", directory)
                published.append(project)
            except Failed as failure:
                check(public, failure)
                print(f"SKIPPED {project.name}: {str(failure).splitlines()[0]}")
        served = {
            sdk: [it for it in published if it.format == sdk.format and HASHES.get(it.hash, sdk.name) == sdk.name] for sdk in sdks
        }
        with ThreadPoolExecutor(2) as pool:
            tried = pool.map(lambda project: project.try_users(trials), published)
            answers = list(pool.map(lambda sdk: ask(sdk, served[sdk], directory), sdks))
            list(tried)
    finally:
        cluster.stop()

    differences = Counter()
    for sdk, of_sdk in zip(sdks, answers):
        for project, of_project in zip(served[sdk], of_sdk, strict=True):
            differences[sdk.format] += report(project, differences_from_sdk(sdk, project, of_project))
    for name in formats:
        own = [project for project in published if project.format == name]
        differences[name] += sum(report(project, differences_from_words(project)) for project in own if project.asked)
        tried = [trial for project in own for subject in project.tried for trial in subject["trials"]]
        causes = Counter(re.sub(r"(?<= is )(?!not given).*|: .*", "", trial) for trial in tried if isinstance(trial, str))
        told = 1 - causes.total() / len(tried)
        counts = {"flags": sum(len(project.ids) for project in own), "trials": len(tried), "differences": differences[name]}
        shares = {"told": round(told, 4), "cannot_tell": round(1 - told, 4), "causes": dict(causes.most_common(8))}
        print(json.dumps({"words": name, "sdks": [sdk.name for sdk in sdks if sdk.format == name]} | counts | shares), flush=True)
        check(public or told >= LEAST_TOLD, f"too many trials of {name} cannot tell")
    return 1 if differences.total() else 0


if __name__ == "__main__":
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        sys.exit(main(Path(temporary), *sys.argv[1:]))
