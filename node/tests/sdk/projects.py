"""Documents with their users, and what the reference gives these users.

The reference is the engine of `meridian flag try`, through the example `explain` of node/evaluation.
"""

import base64
import hashlib
import json
import random
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

import random_rules
from driver import Flag
from harness import TARGET
from random_rules import ID_LIST, LISTED
from users import STATSIG_FIELDS, draw, flagd_users, statsig_users

TRIALS = TARGET / "debug/examples/explain"
STATSIG_TYPES = {"gate": "feature_gates", "config": "dynamic_configs", "layer": "layer_configs"}
FLAGD_TYPES = {bool: "boolean", int: "number", float: "number", str: "string", list: "object", dict: "object"}
ENTRIES = [base64.b64encode(hashlib.sha256(user.encode()).digest()).decode()[:8] for user in LISTED]


def trials(job, **members):
    request = json.dumps({job: members}).encode()
    return json.loads(subprocess.run([TRIALS], input=request, stdout=subprocess.PIPE, check=True).stdout)


def with_map_of_flags(document):
    if not isinstance(document.get("flags"), list):
        return document
    return document | {"flags": {flag.pop("key"): flag for flag in map(dict, document["flags"])}}


@dataclass
class Project:
    name: str
    format: str
    document: dict
    # As SDKs take them.
    users: list = field(default_factory=list)
    # The flags in the model of rules, if the document was written from them.
    asked: list | None = None

    @classmethod
    def with_users(cls, name, document):
        """A document of Statsig or flagd, with users who reach its rules."""
        if "flags" in document:
            return cls(name, "flagd", document, list(flagd_users(document)))
        return cls(name, "statsig", document, list(statsig_users(document)))

    @property
    def flags(self):
        if self.format == "statsig":
            return [Flag(kind, key) for kind, specs in STATSIG_TYPES.items() for key in self.document.get(specs, {})]
        if self.format == "flagd":
            flags = with_map_of_flags(self.document)["flags"]
            return [Flag(FLAGD_TYPES[type(next(iter(flag["variants"].values())))], key) for key, flag in flags.items()]
        return [Flag("feature", feature["name"]) for feature in self.document["features"]]

    @property
    def ids(self):
        return [f"{'flag' if self.format == 'flagd' else flag.type}/{flag.name}" for flag in self.flags]

    @property
    def has_id_list(self):
        return any(it.get("targetValue") == ID_LIST for it in self.document.get("condition_map", {}).values())

    def flat_users(self):
        tier = {"environment.tier": "staging"} if self.format == "statsig" else {}
        nested = {"statsig": "custom", "unleash": "properties"}.get(self.format)
        return [(user.get(nested) or {}) | {key: it for key, it in user.items() if key != nested} | tier for user in self.users]

    def try_objects(self, ids, users):
        document = json.dumps(self.document)
        return trials("try", format=self.format, document=document, id_lists={ID_LIST: ENTRIES}, ids=ids, users=users)

    def try_users(self):
        return self.try_objects(self.ids, self.flat_users())

    def segments(self):
        ids = [f"evaluator/{name}" for name in self.document.get("$evaluators", {})]
        ids += [f"segment/{segment['id']}" for segment in self.document.get("segments", [])]
        return [tried["flag"] for tried in self.try_objects(ids, [])]


def in_vendors_form(document_format, user):
    if document_format == "statsig":
        return {key: user.pop(key) for key in STATSIG_FIELDS if key in user} | {"custom": user}
    if document_format == "unleash":
        # Typed SDKs take only text.
        return {key: user.pop(key) for key in ("userId", "currentTime")} | {"properties": {key: str(user[key]) for key in user}}
    return user


def random_projects(document_format, seed, flag_count, user_count, has_operator=None):
    """A project of random flags, and one with a flag for each operator."""
    dice = random.Random(seed)
    abilities = trials("abilities", format=document_format)
    if has_operator:
        abilities["operators"] = [operator for operator in abilities["operators"] if has_operator(operator["name"])]
    users = [in_vendors_form(document_format, user) for user in random_rules.users(dice, abilities["attributes"][0], user_count)]

    def project(name, flags, users):
        document = trials("write", format=document_format, flags=flags)
        # Unleash Edge hides a feature that has no project.
        for feature in document.get("features", []):
            feature["project"] = "default"
        return Project(name, document_format, document, users, flags)

    flags = list(random_rules.Generator(dice, abilities).flags(flag_count))
    operators = list(random_rules.Generator(dice, abilities).flag_for_each_operator())
    return [project(f"seed {seed}", flags, users), project(f"seed {seed}, operators", operators, users[: user_count // 2][:100])]


def public_projects(directory):
    """Statsig projects, flagd flag sets, and Unleash's specifications."""
    for path in sorted(Path(directory).rglob("*.json")):
        try:
            document = with_map_of_flags(json.loads(path.read_bytes()))
        except (ValueError, AttributeError, KeyError):
            continue
        name = str(path.relative_to(directory))
        if document.get("feature_gates") and "condition_map" in document:
            # A trial refuses an attribute of more than 1,000 bytes.
            yield Project(name, "statsig", document, [it for it in statsig_users(document) if len(it["userID"]) < 900])
        elif document.get("flags") and "negative" not in name:
            yield Project.with_users(name, document)
        elif document.get("state", {}).get("features"):
            contexts = [test["context"] for test in document.get("tests", []) + document.get("variantTests", [])]
            pools = {key: [context[key] for context in contexts if key in context] for key in set().union(*contexts)}
            pools["userId"] = pools.get("userId", []) + [f"user-{number}" for number in range(20)]
            yield Project(name, "unleash", document["state"], contexts + list(draw(dict(sorted(pools.items()))))[:100])
