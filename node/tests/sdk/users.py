"""Generates users from the values that a document's rules name, so that they reach these rules."""

import random
from collections import defaultdict

COUNT = 400
VERSIONS = ["0.9.0", "1.2.3", "2.0.0", "10.1.0"]
USER_AGENTS = [
    "Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/120.0.0.0 Safari/537.36",
    "Mozilla/5.0 (Macintosh; Intel Mac OS X 10.15; rv:121.0) Gecko/20100101 Firefox/121.0",
    "Mozilla/5.0 (Linux; Android 14; Pixel 8) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/120.0.0.0 Mobile Safari/537.36",
]
STATSIG_FIELDS = ["userID", "email", "ip", "country", "locale", "appVersion", "userAgent"]


def draw(pools):
    """Yields the attributes of each user. Each attribute is missing in a quarter of them."""
    dice = random.Random(1)
    for _ in range(COUNT):
        yield {field: dice.choice(pool) for field, pool in pools.items() if pool and dice.random() < 0.75}


def around(value):
    return [value - 1, value, value + 1] if type(value) in (int, float) else [value]


def statsig_users(project):
    pools = defaultdict(list, appVersion=[*VERSIONS], userAgent=[*USER_AGENTS], email=["ada@gmail.com"])
    id_types = {"stableID"}
    for condition in project["condition_map"].values():
        id_types.add(condition["idType"])
        target = condition.get("targetValue")
        if condition["type"] in ("user_field", "ip_based", "unit_id") and target is not None:
            field = condition["idType" if condition["type"] == "unit_id" else "field"]
            values = list(target)[:5] if isinstance(target, list | dict) else around(target)
            pools[field] += [values, values[:1], ["other"]] if "array" in condition["operator"] else values
    for number, drawn in enumerate(draw(pools)):
        # Most users get ids of their own, because percentages depend on them.
        ids = {name: str(drawn.get(name, number) if number % 4 == 0 else f"{name}-{number}") for name in {"userID", *id_types}}
        user = {field: str(drawn.pop(field)) for field in STATSIG_FIELDS if field in drawn}
        yield user | {"userID": ids.pop("userID"), "customIDs": ids, "custom": drawn}


def flagd_users(flag_set):
    pools = defaultdict(lambda: [*VERSIONS])

    def visit(rule, literals):
        if isinstance(rule, list):
            flat = [item for part in rule for item in (part if isinstance(part, list) else [part])]
            literals = [near for item in flat if not isinstance(item, list | dict) for near in around(item)]
            for part in rule:
                visit(part, literals)
        elif isinstance(rule, dict):
            name = rule.get("var")
            name = name[0] if name and isinstance(name, list) else name
            if isinstance(name, str) and not name.startswith("$flagd"):
                pools[name] += literals
            for part in rule.values():
                visit(part, [])

    visit(flag_set, [])
    for number, drawn in enumerate(draw(pools)):
        user = {}
        for path, value in drawn.items():
            first, *rest = path.split(".")
            for name in reversed(rest):
                value = {name: value}
            user[first] = value
        yield user | {"targetingKey": f"user-{number}"}
