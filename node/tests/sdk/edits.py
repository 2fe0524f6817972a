"""Random sequences of the daily edits. After each, the command's words, `flag try` and the real SDKs agree.

The users that an edit names get what it says, and all others keep their value.
"""

import json
import random
import re
from collections.abc import Callable
from dataclasses import dataclass

from driver import Flag
from harness import check
from sentences import Reader
from testbed import Environment

EDITS = 20
USERS = 120
TRIED = 3
ID = {"flagd": "targetingKey", "statsig": "userID", "unleash": "userId"}
TYPES = {
    "flagd": {"checkout": "boolean", "limit": "number"},
    "statsig": {"checkout": "gate", "limit": "config"},
    "unleash": {"checkout": "feature"},
}
PLAN = {"flagd": "plan", "statsig": "custom.plan", "unleash": "properties.plan"}
SAFE_LIMIT = 100


@dataclass
class Edit:
    arguments: list
    # Whether it may change the value of a user.
    concerns: Callable
    # What each of those users gets, if the edit decides that alone.
    gives: object = None


def draw_user(dice, number):
    user = {"id": f"u-{number}", "country": dice.choice(["DE", "NZ", "US"]), "plan": dice.choice(["free", "pro"])}
    company = {"company": f"c-{dice.randrange(20)}"} if number % 6 else {}
    return user | company | {"minor": dice.random() < 0.3}


def in_vendors_form(document_format, user):
    others = {key: value for key, value in user.items() if key != "id"}
    if document_format == "statsig":
        ids = {"customIDs": {"company": others.pop("company")}} if "company" in others else {}
        return {"userID": user["id"], "country": others.pop("country"), "custom": others} | ids
    return {ID[document_format]: user["id"]} | ({"properties": others} if document_format == "unleash" else others)


def as_rules_name_it(document_format, user):
    names = {"id": ID[document_format], "company": "customIDs.company" if document_format == "statsig" else "company"}
    return {names.get(key, key): json.dumps(value) if key == "minor" else value for key, value in user.items()}


class Sequence:
    def __init__(self, matrix, clients, seed, name):
        self.matrix, self.clients, self.name, self.format = matrix, clients, name, clients[0].format
        self.dice = random.Random(f"{seed} {self.format} {name}")
        self.users = [draw_user(self.dice, number) for number in range(USERS)]
        self.environment = Environment(matrix.node, f"demo/edits-{self.format}-{name}-{seed}", self.format)
        self.is_boolean = name == "checkout"
        self.off = False if self.is_boolean else self.limit(SAFE_LIMIT)
        self.named = {}

    def flag(self, *arguments):
        """Puts the environment and the flag after the words of the command."""
        count = 2 if arguments[0] == "rule" else 1
        return self.matrix.node.meridian("flag", *arguments[:count], self.environment.name, self.name, *arguments[count:])

    def limit(self, number):
        return {"mb": number} if self.format == "statsig" else number

    def draw_value(self):
        number = self.dice.choice([200, 300, 400])
        return ([], True) if self.is_boolean else (["--value", str(number)], self.limit(number))

    def draw_edit(self, rules):
        dice = self.dice
        kind = dice.choice(["allow", "deny", "unlist", "add", "add", "add", "remove", "value"])
        # Few users, so that edits meet each other.
        ids = [f"u-{number}" for number in dice.sample(range(8), 2)]
        is_named = lambda user: user["id"] in ids
        is_unnamed = lambda user: user["id"] not in self.named
        options, value = self.draw_value()
        if kind in ("allow", "deny"):
            self.named |= dict.fromkeys(ids, kind)
            return Edit([kind, *ids, *options], is_named, value) if kind == "allow" else Edit([kind, *ids], is_named, self.off)
        if kind == "unlist":
            kind = dice.choice(["allow", "deny"])
            self.named = {user: listed for user, listed in self.named.items() if user not in ids or listed != kind}
            return Edit([kind, *ids, "--remove"], is_named)
        if kind == "value":
            return Edit(["value", dice.choice(["on", "off"]) if self.is_boolean else options[1]], is_unnamed)
        numbers = [number for number, rule in enumerate(rules, 1) if is_ordinary(rule)]
        if kind == "remove" and numbers:
            number = dice.choice(numbers)
            holds = self.reader().rule(sentence(rules[number - 1]))[0]
            return Edit(["rule", "remove", str(number)], lambda user: is_unnamed(user) and holds(self.flat(user)))
        # Each condition has one unit, because a stored rule cannot change it.
        condition, unit, holds = dice.choice(
            [
                ("country=DE", "id", lambda user: user["country"] == "DE"),
                ("country!=DE,NZ", "company", lambda user: user["country"] == "US"),
                (f"{PLAN[self.format]}=pro", "company", lambda user: user["plan"] == "pro"),
                ("minor!=True", "id", lambda user: not user["minor"]),
                ("minor=true", "id", lambda user: user["minor"]),
            ]
        )
        options += ["--when", condition, "--share", dice.choice(["20", "50", "100"]), *(["--by", unit] if unit != "id" else [])]
        return Edit(["rule", "add", *options], lambda user: is_unnamed(user) and holds(user))

    def flat(self, user):
        return as_rules_name_it(self.format, user)

    def reader(self):
        return Reader([], self.format == "statsig", {})

    def served(self):
        asked = [Flag(TYPES[self.format][self.name], self.name)], [in_vendors_form(self.format, it) for it in self.users]
        answers = []
        for client in self.clients:
            with self.matrix.start(client, self.environment.source(client)) as sdk:
                values = json.dumps([answer.value for answer in sdk.evaluate(*asked)[0]])
            # The driver for Python asks for each number as a float.
            answers.append(json.loads(values, parse_float=lambda text: int(float(text))))
        check(all(it == answers[0] for it in answers), "the SDKs disagree")
        return answers[0]

    def check_words(self, said, served):
        (described,) = json.loads(self.flag("rule", "list", "--output", "json"))["objects"]
        flag = described["rules"]
        check(said.splitlines()[-1] == f"who gets {self.name} now: {flag['summary']}", f"the command ends with: {said}")
        sentences = list(map(sentence, flag["rules"]))
        for user, value in zip(self.users, served, strict=True):
            check(json.dumps(value) in self.possible(flag, sentences, user), f"{user} gets {value} from {sentences}")
        for number in self.dice.sample(range(12), TRIED):
            attributes = [f"{key}={value}" for key, value in self.flat(self.users[number]).items()]
            tried = json.loads(self.flag("try", *attributes, "--output", "json"))["published"]
            check(tried["value"] == served[number], f"{self.users[number]} gets {served[number]}, and a trial says {tried}")
        return flag["rules"]

    def possible(self, flag, sentences, user):
        """The values that the sentences leave for a user. Percentages by two units select their users independently."""
        values = set()
        for holds, parts, goes_on in map(self.reader().rule, sentences):
            if holds(self.flat(user)):
                values |= {value for share, value in parts if share > 0}
                is_whole = sum(share for share, _ in parts) == 100
                if is_whole and (self.format != "unleash" or "company" in user):
                    return values
                if not goes_on and not is_whole:
                    break
        default = next(it["value"] for it in flag["variants"] if it["name"] == flag["otherwise"])
        return values | {json.dumps(json.loads(default))}

    def run(self):
        field = ["--field", "mb"] if self.format == "statsig" else []
        self.flag("create", "--format", self.format, *([] if self.is_boolean else ["--value", str(SAFE_LIMIT), *field]))
        before, rules, history = self.served(), [], []
        for _ in range(EDITS):
            edit = self.draw_edit(rules)
            history.append(" ".join(edit.arguments))
            said = self.flag(*edit.arguments)
            after = self.served()
            for user, old, new in zip(self.users, before, after, strict=True):
                expected = (new if edit.gives is None else edit.gives) if edit.concerns(user) else old
                check(new == expected, f"{user} gets {new} instead of {expected} after: {'; '.join(history)}")
            before, rules = after, self.check_words(said, after)
        self.flag("stop")
        check(all(value == self.off for value in self.served()), f"the stop gives another value after: {'; '.join(history)}")


def sentence(rule):
    """The reader compares texts, so a boolean gets one spelling, in quotes."""
    return re.sub(r"(minor is(?: not)?) [Tt]rue", r'\1 "true"', rule["sentence"])


def is_ordinary(rule):
    """Removing a list, or the rule that only remembers Unleash's denied users, changes what named users get."""
    return not rule.get("is_list") and rule["share"] > 0


def run(matrix):
    for document_format in matrix.formats:
        clients = matrix.named(f"{document_format}-python", f"{document_format}-node")
        for seed in matrix.seeds if clients else []:
            for name in TYPES[document_format]:
                Sequence(matrix, clients, seed, name).run()
