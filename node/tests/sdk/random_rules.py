"""Random flags in the model of rules, and users who reach their rules."""

import json

ID_LIST = "testers"
LISTED = [f"user-{number}" for number in range(0, 1000, 3)]
VERSIONS = ["0.9.0", "1.2.3", "1.2.10", "1.10.0", "2.0.0"]
TIMES = ["2020-01-01T00:00:00.000Z", "2024-06-01T12:00:00.000Z", "2031-01-01T00:00:00.000Z"]
# The values of users. A rule takes some of them, or of PARTS.
VALUES = {
    "country": ["DE", "NZ", "US", "BR"],
    "email": ["ann@shop.example", "Ann@Shop.example", "bo@mail.example", "jörg@shop.example.org"],
    "plan": ["gold", "Gold", "free trial", 'the "big" one', "grün"],
    "age": [-1, 0, 17, 18, 18.5, 65],
    "build": VERSIONS,
    "beta": [True, False],
    "currentTime": TIMES,
}
PARTS = {"email": ["ann", "Ann", "@shop.example", ".example", "jö", "@"], "plan": ["gold", "free", "trial", '"big"', "ün"]}
PATTERNS = ["^ann@", "shop.example$", "^(bo|jö)", "[A-Z]"]
RESULTS = {"text": ["red", "green", "blue"], "number": [1.5, 2.5, -7.25], "json": [{"size": 1}, {"size": 2}, {"more": [True]}]}


def users(dice, id_attribute, count):
    """A fifth of them lack each attribute, but all have an id and a time."""
    for number in range(count):
        drawn = {name: dice.choice(pool) for name, pool in VALUES.items() if name == "currentTime" or dice.random() < 0.8}
        yield drawn | {id_attribute: f"user-{number}"}


class Generator:
    def __init__(self, dice, abilities):
        self.dice, self.abilities, self.segments, self.unused = dice, abilities, [], []

    def flags(self, count):
        for number in range(4):
            most = self.abilities["max_segment_rules"] or 2
            rules = [{"conditions": self.conditions(1, nests=most > 1)} for _ in range(self.dice.randint(1, most))]
            yield self.flag(f"group-{number}", "boolean") | {"kind": "segment", "rules": rules}
            self.segments.append(f"group-{number}")
        for number in range(count):
            flag = self.flag(f"flag-{number}", self.dice.choice(["boolean", *self.abilities["value_types"]]))
            names = [variant["name"] for variant in flag["variants"]]
            if self.abilities["sets_otherwise"]:
                flag["otherwise"] = self.dice.choice(names)
            else:
                names = ["on"]
            # The first two are a new flag and one that is switched off.
            rules = [self.rule(names) for _ in range(self.dice.randint(1, 4) if number else 0)]
            yield flag | {"rules": rules, "state": "off" if number == 1 else "active"}

    def flag_for_each_operator(self):
        """In a random flag, other conditions and rules can hide a wrong one."""
        for number in range(len(self.abilities["operators"])):
            yield self.flag(f"flag-{number}", "boolean") | {"rules": [{"conditions": [self.condition(nests=False)]}]}

    def flag(self, name, value_type):
        values = {"on": True, "off": False} if value_type == "boolean" else dict(zip(["a", "b", "off"], RESULTS[value_type]))
        variants = [{"name": name, "value": json.dumps(value)} for name, value in values.items()]
        return {"name": name, "value_type": value_type, "variants": variants, "otherwise": "off"}

    def rule(self, names):
        shares = [100, 100, 100, 0, 1, 10, 50, 90, *([12.5, 33.33] if self.abilities["share_step"] < 1 else [])]
        least = 0 if self.dice.random() < 0.1 else 1
        rule = {"conditions": self.conditions(least), "share": self.dice.choice(shares), "gives": self.dice.choice(names)}
        if self.abilities["splits"] and rule["share"] <= 50 and self.dice.random() < 0.5:
            rule["also"] = [{"share": 30, "gives": self.dice.choice([name for name in names if name != rule["gives"]])}]
        return rule

    def conditions(self, least, nests=True):
        """Two conditions on one attribute may contradict each other, which a node refuses."""
        drawn = [self.condition(nests) for _ in range(self.dice.randint(least, 2 * least))]
        return list({it.get("attribute") or it["segment"]: it for it in drawn}.values())

    def condition(self, nests):
        dice = self.dice
        if nests and self.segments and dice.random() < 0.2:
            negated = self.abilities["negates_segments"] and dice.random() < 0.5
            return {"kind": "segment", "segment": dice.choice(self.segments), "negated": negated}
        # Each operator has its turn before one comes again.
        self.unused = self.unused or dice.sample(self.abilities["operators"], len(self.abilities["operators"]))
        operator = self.unused.pop()
        attribute, pool = self.operands(operator["name"], operator["takes"])
        values = dice.sample(pool, {"nothing": 0, "texts": dice.randint(1, 3)}.get(operator["takes"], 1))
        return {"kind": "attribute", "attribute": attribute, "operator": operator["name"], "values": list(map(str, values))}

    def operands(self, operator, takes):
        if operator.endswith("id_list"):
            return self.abilities["attributes"][0], [ID_LIST]
        if operator == "matches":
            return "email", PATTERNS
        if takes == "texts" and not operator.startswith("is_"):
            return self.dice.choice(list(PARTS.items()))
        if takes == "nothing":
            return "plan" if operator.endswith("set") else "beta", []
        attribute = {"number": "age", "version": "build", "time": "currentTime"}.get(takes)
        attribute = attribute or self.dice.choice(["country", "email", "plan"])
        return attribute, VALUES[attribute]
