"""Compares the frontend APIs for random features and contexts, and shows each known difference on one example."""

import re
from collections import Counter
from dataclasses import dataclass
from random import Random
from urllib.parse import urlencode

import samples
from samples import rollout, variant
from servers import NODE, UNLEASH, ask, create_feature, mirror

FEATURE_COUNT = 100
EVALUATION_COUNT = 10_000
MISSING = (None, "")


def when(name, operator, **operand):
    return {"name": "default", "constraints": [{"contextName": name, "operator": operator, **operand}]}


@dataclass
class Example:
    subject: str
    strategy: dict
    context: dict
    is_on_at_unleash: bool = True
    dependencies: tuple = ()


EXAMPLES = [
    Example("no `sessionId`", rollout(stickiness="sessionId"), {}),
    Example("no `appName` or `environment`", when("environment", "IN", values=["default"]), {}),
    Example("`null` in `properties`", when("age", "NUM_LT", value="18"), {"properties": {"age": None}}),
    Example("an empty id", rollout(stickiness="email"), {"email": ""}, is_on_at_unleash=False),
    Example("an id outside ASCII", rollout(50), {"userId": "ö8"}),
    Example("`currentTime`", when("currentTime", "DATE_AFTER", value=samples.TIMES[1]), {"currentTime": samples.TIMES[0]}),
    Example("odd numbers", when("age", "NUM_LT", value="18"), {"age": ""}),
    Example("an object as a value", when("plan", "STR_CONTAINS", values=["object"]), {"plan": {"a": 1}}),
    Example("spaces around a value", when("plan", "IN", values=[" pro"]), {"plan": "pro"}),
    Example("what the engine cannot compile", when("currentTime", "DATE_AFTER", value="2020-01-31"), {}),
    Example(
        "a parent that is switched off",
        rollout(),
        {},
        is_on_at_unleash=False,
        dependencies=({"feature": "off", "enabled": False},),
    ),
    Example(
        "a parent without variants",
        rollout(),
        {},
        is_on_at_unleash=False,
        dependencies=({"feature": "checkout", "variants": ["red"]},),
    ),
]


def toggles(server, tokens, request, body=None):
    answer = ask(server, request, tokens.frontend, body)
    assert answer.status == 200, (server, request, body, answer)
    return {toggle["name"]: toggle for toggle in answer.body["toggles"]}


def show_differences(node, tokens):
    """Returns their subjects."""
    create_feature("off", [], enabled=False)
    for number, example in enumerate(EXAMPLES):
        create_feature(f"example-{number}", [example.strategy], dependencies=example.dependencies)
    create_feature("sticky", [rollout(variants=[variant("red", "plan"), variant("green", "plan")])])
    assert "evaluation/fails" in mirror(node, tokens, "examples")
    for number, example in enumerate(EXAMPLES):
        for server, expected in [(UNLEASH, example.is_on_at_unleash), (NODE, not example.is_on_at_unleash)]:
            given = toggles(server, tokens, "POST /api/frontend", {"context": example.context})
            assert (f"example-{number}" in given) == expected, (server, example)
    for server, expected in [(UNLEASH, 1), (NODE, 2)]:
        given = [toggles(server, tokens, f"GET /api/frontend?plan=pro&userId={user}")["sticky"] for user in range(10)]
        assert len({toggle["variant"]["name"] for toggle in given}) == expected, (server, given)
    return {example.subject for example in EXAMPLES} | {"a variant's own stickiness"}


def causes_in_constraint(constraint, context):
    name = constraint["contextName"]
    value = context.get(name)
    if name == "sessionId" and value in MISSING:
        yield "no `sessionId`"
    elif name in ("appName", "environment") and value in MISSING:
        yield "no `appName` or `environment`"
    elif name not in samples.OWN_FIELDS and context.get(name, "") is None:
        yield "`null` in `properties`"
    elif name == "currentTime" and value is not None:
        yield "`currentTime`"
    elif isinstance(value, dict):
        yield "an object as a value"
    elif constraint["operator"].startswith("NUM") and (value == [] or re.match(r"$| |0x", str(value))):
        yield "odd numbers"


def causes_in_stickiness(strategy, context):
    name = strategy["parameters"].get("stickiness")
    if name == "default":
        name = "sessionId" if context.get("userId") in MISSING else "userId"
    value = context.get(name)
    if name == "sessionId" and value in MISSING:
        yield "no `sessionId`"
    elif name != "userId" and value in ("", []):
        yield "an empty id"
    elif not str(value).isascii():
        yield "an id outside ASCII"
    elif isinstance(value, dict):
        yield "an object as a value"


def causes(name, features, context, at_unleash):
    """The known differences that can touch a feature. They do not depend on the node's answer."""
    if not features[name]["enabled"]:
        return
    for strategy in features[name]["strategies"]:
        yield from causes_in_stickiness(strategy, context)
        for constraint in strategy["constraints"]:
            yield from causes_in_constraint(constraint, context)
    for dependency in features[name].get("dependencies", []):
        yield from causes(dependency["feature"], features, context, at_unleash)
        if not dependency["enabled"] and not features[dependency["feature"]]["enabled"]:
            yield "a parent that is switched off"
        parent = at_unleash.get(dependency["feature"])
        if dependency.get("variants") and parent and not parent["variant"]["enabled"]:
            yield "a parent without variants"


def spell(random, context, is_json):
    """A request and its body. Custom members stand at the top or in `properties`."""
    custom = [name for name in context if name not in samples.OWN_FIELDS and context[name] not in samples.COLLECTIONS]
    nested = {name: context[name] for name in custom if random.random() < 0.7}
    top = {name: value for name, value in context.items() if name not in nested}
    path = random.choice(["/api/frontend", "/api/frontend/", "/api//frontend"])
    if is_json:
        return f"POST {path}", {"context": top | {"properties": nested}}
    return f"GET {path}?" + urlencode(top | {f"properties[{name}]": value for name, value in nested.items()}), None


def compare(node, tokens, seed):
    """Only an evaluation that no known difference can touch counts towards the total."""
    random = Random(seed)
    names = samples.create_features(random, f"s{seed}-", FEATURE_COUNT)
    mirror(node, tokens, f"seed-{seed}")
    with_segments_in_place = ask(UNLEASH, "GET /api/client/features", tokens.backend, headers={"unleash-client-spec": None})
    features = {feature["name"]: feature for feature in with_segments_in_place.body["features"]}
    counts = Counter()
    explained = Counter()
    while counts["equal"] < EVALUATION_COUNT:
        is_json = random.random() < 0.5
        context = samples.context(random, is_json)
        request, body = spell(random, context, is_json)
        at_unleash = toggles(UNLEASH, tokens, request, body)
        at_node = toggles(NODE, tokens, request, body)
        for name in names:
            expected = at_unleash.get(name)
            given = at_node.get(name)
            if cause := next(causes(name, features, context, at_unleash), None):
                counts["further"] += 1
                explained[cause] += given != expected
                continue
            assert given == expected, f"seed {seed}: {features[name]}\n{request} {body}\nUnleash: {expected}\nnode: {given}"
            counts.update(equal=1, on=int(bool(given)), variants=int(bool(given) and given["variant"]["enabled"]))
    assert 0 < counts["variants"] < counts["on"] < counts["equal"], counts
    print(f"ok: seed {seed}: {counts['equal']} evaluations are equal; {counts['on']} are on, {counts['variants']} with a variant")
    print(f"    {explained.total()} of {counts['further']} further ones differ as listed: {dict(+explained)}")
    return set(explained)
