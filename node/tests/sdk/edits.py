"""Random sequences of the daily edits. After each, the command's words, `flag try` and the real SDKs agree.

The users that an edit names get what it says. Two laws hold for the value, the variant and the payload, also of a flag that
depends on the edited one: a user whom the edit does not name gets what they got before, and a larger share takes the flag from nobody.
"""

import json
import random
import re
from collections.abc import Callable
from dataclasses import dataclass

from driver import Flag
from harness import Failed, check
from sentences import Reader
from testbed import Environment

EDITS = 20
USERS = 120
TRIED = 3
ID = {"flagd": "targetingKey", "statsig": "userID", "unleash": "userId"}
TYPES = {
    "flagd": {"checkout": "boolean", "limit": "number", "banner": "string"},
    "statsig": {"checkout": "gate", "limit": "config"},
    "unleash": {"checkout": "feature", "banner": "feature"},
}
# flagd's flags can depend only on segments, and Statsig's only on gates.
WITH_DEPENDENT = {("statsig", "checkout"), ("unleash", "checkout"), ("unleash", "banner")}
VARIANTS = {"spring": "Spring sale", "summer": "Summer sale"}
PLAN = {"flagd": "plan", "statsig": "custom.plan", "unleash": "properties.plan"}
SAFE_LIMIT = 100


@dataclass(frozen=True)
class Got:
    """What one user gets. The names of flagd's variants are left out, because those of a setting are made up."""

    value: object
    variant: str | None
    payload: str | None
    dependent: bool | None


@dataclass
class Edit:
    arguments: list
    # Whether it may change the value of a user.
    concerns: Callable
    # What each of those users gets, if the edit decides that alone.
    gives: object = None
    # The variant of Unleash that they get with it.
    variant: str | None = None
    # Whoever had this value keeps it, with their variant.
    keeps: object = None
    # Where rules give different variants, the first that has a user decides.
    may_change_variant: bool = False


def draw_user(dice, number, needs_company):
    user = {"id": f"u-{number}", "country": dice.choice(["DE", "NZ", "US"]), "plan": dice.choice(["free", "pro"])}
    company = {"company": f"c-{dice.randrange(20)}"} if number % 6 or needs_company else {}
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
        self.has_variants = (self.format, name) == ("unleash", "banner")
        # SDKs choose a variant at random for a user who lacks what the variants go by.
        self.users = [draw_user(self.dice, number, self.has_variants) for number in range(USERS)]
        self.environment = Environment(matrix.node, f"demo/edits-{self.format}-{name}-{seed}", self.format)
        self.is_boolean = name == "checkout" or self.has_variants
        self.off = False if self.is_boolean else "None" if name == "banner" else self.limit(SAFE_LIMIT)
        self.named, self.history = {}, []

    def flag(self, *arguments):
        """Puts the environment and the flag after the words of the command."""
        count = 2 if arguments[0] == "rule" else 1
        return self.matrix.node.meridian("flag", *arguments[:count], self.environment.name, self.name, *arguments[count:])

    def limit(self, number):
        return {"mb": number} if self.format == "statsig" else number

    def draw_value(self):
        """The options, the value, and Unleash's variant."""
        name, number = self.dice.choice(list(VARIANTS)), self.dice.choice([200, 300, 400])
        if self.has_variants and self.dice.random() < 0.3:
            return ["--value", name], True, name
        if self.is_boolean:
            return [], True, None
        return (
            (["--value", name], VARIANTS[name], None)
            if self.name == "banner"
            else (["--value", str(number)], self.limit(number), None)
        )

    def draw_growth(self, flag):
        """A rule whose share is larger than the one that decides for its users now."""
        condition, holds = self.dice.choice(
            [([], lambda _: True), (["--when", "country=DE"], lambda user: user["country"] == "DE")]
        )
        concerns = lambda user: user["id"] not in self.named and holds(user)
        users = [self.flat(user) for user in self.users if concerns(user)]
        present = next((rule for rule in flag["rules"] if all(map(self.reader().rule(sentence(rule))[0], users))), None)
        options, value = ([], True) if self.is_boolean else self.draw_value()[:2]
        if present and present["also"]:
            return None
        if present and not self.is_boolean:
            options, value = ["--value", present["gives"]], value_of(flag, present["gives"])
        share = min(100, (present["share"] if present else 0) + self.dice.choice([10, 30]))
        arguments = ["rule", "add", *options, *condition, "--share", f"{share:g}"]
        return Edit(arguments, concerns, keeps=value, may_change_variant=self.has_variants and variants_differ(flag))

    def draw_edit(self, flag):
        dice, rules = self.dice, flag["rules"]
        kind = dice.choice(["allow", "deny", "unlist", "add", "add", "grow", "grow", "remove", "value"])
        if kind == "grow" and (edit := self.draw_growth(flag)):
            return edit
        # Few users, so that edits meet each other.
        ids = [f"u-{number}" for number in dice.sample(range(8), 2)]
        is_named = lambda user: user["id"] in ids
        is_unnamed = lambda user: user["id"] not in self.named
        options, value, variant = self.draw_value()
        if kind in ("allow", "deny"):
            self.named |= dict.fromkeys(ids, kind)
            if kind == "deny":
                return Edit([kind, *ids], is_named, self.off)
            return Edit([kind, *ids, *options], is_named, value, variant, keeps=None if variant else value)
        if kind == "unlist":
            kind = dice.choice(["allow", "deny"])
            self.named = {user: listed for user, listed in self.named.items() if user not in ids or listed != kind}
            return Edit([kind, *ids, "--remove"], is_named)
        if kind == "value":
            return Edit(["value", dice.choice(["on", "off"]) if self.is_boolean else options[1]], is_unnamed)
        numbers = [number for number, rule in enumerate(rules, 1) if is_ordinary(rule)]
        # Unleash's variants would go with the last strategy.
        if kind == "remove" and len(numbers) > (1 if self.has_variants else 0):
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
        options += ["--share", dice.choice(["20", "50", "100"])]
        if self.name == "banner" and dice.random() < 0.4:
            options = ["--split", dice.choice(["spring=25,summer=25", "summer=70,spring=30"])]
        options += ["--when", condition, *(["--by", unit] if unit != "id" else [])]
        return Edit(["rule", "add", *options], lambda user: is_unnamed(user) and holds(user))

    def flat(self, user):
        return as_rules_name_it(self.format, user)

    def reader(self):
        return Reader([], self.format == "statsig", {})

    def served(self):
        flags = [Flag(TYPES[self.format][self.name], self.name)]
        if (self.format, self.name) in WITH_DEPENDENT:
            flags.append(Flag(TYPES[self.format]["checkout"], "dependent"))
        answers = []
        for client in self.clients:
            with self.matrix.start(client, self.environment.source(client)) as sdk:
                own, *others = sdk.evaluate(flags, [in_vendors_form(self.format, it) for it in self.users])
            answers.append([self.got(*of_user) for of_user in zip(own, *others, strict=True)])
        check(all(it == answers[0] for it in answers), f"the SDKs disagree after: {'; '.join(self.history)}")
        return answers[0]

    def got(self, own, dependent=None):
        # The driver for Python asks for each number as a float.
        value = json.loads(json.dumps(own.value), parse_float=lambda text: int(float(text)))
        got = Got(value, own.variant if self.format == "unleash" else None, own.payload, dependent and dependent.value)
        is_met = got.variant == "spring" if self.has_variants else value
        told = f"{got} after: {'; '.join(self.history)}"
        check(not self.has_variants or bool(got.variant) == value, f"the flag comes without a variant: {told}")
        check(got.dependent in (None, is_met), f"the dependent flag does not follow: {told}")
        check(got.payload == VARIANTS.get(got.variant), f"the variant has another payload: {told}")
        return got

    def described(self):
        (described,) = json.loads(self.flag("rule", "list", "--output", "json"))["objects"]
        return described["rules"]

    def check_words(self, said, served):
        flag = self.described()
        check(said.splitlines()[-1] == f"who gets {self.name} now: {flag['summary']}", f"the command ends with: {said}")
        sentences = list(map(sentence, flag["rules"]))
        for user, got in zip(self.users, served, strict=True):
            check(json.dumps(got.value) in self.possible(flag, sentences, user), f"{user} gets {got} from {sentences}")
            check(not got.variant or f'{got.variant} ("{got.payload}")' in " ".join(sentences), f"{sentences} do not name {got}")
        for number in self.dice.sample(range(12), TRIED):
            attributes = [f"{key}={value}" for key, value in self.flat(self.users[number]).items()]
            tried = json.loads(self.flag("try", *attributes, "--output", "json"))["published"]
            got = served[number]
            is_right = tried["value"] == got.value and got.variant in (None, tried.get("variant"))
            check(is_right, f"{self.users[number]} gets {got}, and a trial says {tried}")
        return flag

    def possible(self, flag, sentences, user):
        """The values that the sentences leave for a user. Percentages by two units select their users independently."""
        values, default = set(), json.dumps(value_of(flag, flag["otherwise"]))
        for holds, parts, goes_on in map(self.reader().rule, sentences):
            if holds(self.flat(user)):
                values |= {value for share, value in parts if share > 0}
                is_whole = sum(share for share, _ in parts) == 100
                # A split by company gives the default to a user without one.
                may_lack_unit = "company" not in user and (self.format == "unleash" or len(parts) > 1)
                if may_lack_unit:
                    values.add(default)
                elif is_whole:
                    return values
                if not goes_on and not is_whole:
                    break
        return values | {default}

    def create(self):
        node, name = self.matrix.node, self.environment.name
        if self.format == "unleash":
            variants = [
                {"name": name, "weight": 500, "stickiness": "default", "payload": {"type": "string", "value": payload}}
                for name, payload in VARIANTS.items()
            ]
            # A feature that was renamed has another group than its name.
            parameters = {"rollout": "20", "stickiness": "default", "groupId": "earlier-name"}
            strategy = {"name": "flexibleRollout", "parameters": parameters, "variants": variants if self.has_variants else []}
            parent = {"feature": self.name, "variants": ["spring"] if self.has_variants else []}
            features = [
                {"name": self.name, "enabled": True, "strategies": [strategy]},
                {"name": "dependent", "enabled": True, "strategies": [], "dependencies": [parent]},
            ]
            node.publish(name, {"version": 2, "features": features}, "unleash")
            return
        options = {
            "checkout": ["--share", "20"],
            "limit": [
                "--value",
                str(SAFE_LIMIT),
                "--safe-value",
                str(SAFE_LIMIT),
                *(["--field", "mb"] if self.format == "statsig" else []),
            ],
            "banner": ["--variants", ",".join(f"{name}={text}" for name, text in {"none": self.off, **VARIANTS}.items())],
        }
        self.flag("create", "--format", self.format, *options[self.name])
        if (self.format, self.name) in WITH_DEPENDENT:
            node.meridian("flag", "create", name, "dependent", "--segment", f"gate/{self.name}")

    def attempt(self, edit, flag):
        """The output of the command. None if it rightly asks which variants are meant."""
        try:
            return self.flag(*edit.arguments)
        except Failed as refusal:
            asks_for_variant = "give different variants" in str(refusal) and variants_differ(flag)
            asks_for_parts = self.name == "banner" and "--split " in str(refusal) and "--split" not in edit.arguments
            # A variant of Unleash goes with the last strategy that has it.
            is_gone = "not one of its variants" in str(refusal) and any("remove" in it for it in self.history)
            if not (asks_for_variant or asks_for_parts or is_gone):
                raise
            return None

    def check_laws(self, edit, before, after):
        for user, old, new in zip(self.users, before, after, strict=True):
            if not edit.concerns(user):
                is_right = new == old
            elif old.value == edit.keeps:
                is_right = new.value == old.value if edit.may_change_variant else new == old
            else:
                is_right = edit.gives in (None, new.value) and edit.variant in (None, new.variant)
            check(is_right, f"{user} had {old}, and gets {new} after: {'; '.join(self.history)}")

    def run(self):
        self.create()
        before, flag = self.served(), self.described()
        for _ in range(EDITS):
            named = dict(self.named)
            edit = self.draw_edit(flag)
            if (said := self.attempt(edit, flag)) is None:
                self.named = named
                check(self.described() == flag, f"the refusal of {edit.arguments} has changed the flag")
                continue
            self.history.append(" ".join(edit.arguments))
            after = self.served()
            self.check_laws(edit, before, after)
            before, flag = after, self.check_words(said, after)
        self.flag("stop")
        check(
            all(got.value == self.off for got in self.served()), f"the stop gives another value after: {'; '.join(self.history)}"
        )


def variants_differ(flag):
    return len({json.dumps([rule.get("variants"), rule["by"]]) for rule in flag["rules"]}) > 1


def value_of(flag, variant):
    return json.loads(next(it["value"] for it in flag["variants"] if it["name"] == variant))


def sentence(rule):
    """The reader compares texts, so a boolean gets one spelling, in quotes."""
    return re.sub(r"(minor is(?: not)?) [Tt]rue", r'\1 "true"', rule["sentence"])


def is_ordinary(rule):
    """Removing a list, or the rule that only remembers Unleash's denied users, changes what named users get."""
    return not rule.get("is_list") and rule["share"] > 0


def check_empty_segment(matrix, document_format):
    """The flag has a second rule, which an SDK loses if it cannot read the segment."""
    environment = Environment(matrix.node, f"demo/empty-segment-{document_format}", document_format)
    edit = lambda *words: matrix.node.meridian(*(word.replace("ENV", environment.name) for word in words))
    edit("segment", "create", "ENV", "pilots", "--format", document_format)
    edit("flag", "create", "ENV", "checkout", "--segment", "pilots")
    edit("flag", "rule", "add", "ENV", "checkout", "--when", f"{PLAN[document_format]}=pro")
    users = [{"id": name, "plan": plan, "country": "DE"} for name, plan in [("acme", "free"), ("nobody", "free"), ("u-1", "pro")]]
    asked = [Flag(TYPES[document_format]["checkout"], "checkout")], [in_vendors_form(document_format, user) for user in users]

    def compare(client, expected):
        with matrix.start(client, environment.source(client)) as sdk:
            values = [answer.value for answer in sdk.evaluate(*asked)[0]]
        check(values == expected, f"the users of a segment get {values} instead of {expected}")

    clients = [client for client in matrix.clients if client.format == document_format]
    for options, is_member in [([], True), (["--remove"], False)]:
        edit("flag", "allow", "ENV", "pilots", "acme", *options)
        matrix.each(clients, compare, [is_member, False, True])


def check_growing_split(matrix):
    """A split that has grown names a variant twice, which every provider must add up."""
    environment = Environment(matrix.node, "demo/growing-split", "flagd")
    edit = lambda *words: matrix.node.meridian("flag", *(word.replace("ENV", environment.name) for word in words))
    edit("create", "ENV", "banner", "--format", "flagd", "--variants", "none=none,spring=spring,summer=summer")
    users = [{"targetingKey": f"u-{number}"} for number in range(400)]
    had = {}

    def compare(client, share):
        with matrix.start(client, environment.source(client)) as sdk:
            values = [answer.value for answer in sdk.evaluate([Flag("string", "banner")], users)[0]]
        before = had.get(client.name, values)
        check(all(old in ("none", new) for old, new in zip(before, values, strict=True)), f"users change sides at {share} %")
        shares = [values.count(name) / len(users) * 100 for name in ("spring", "summer")]
        check(all(abs(it - share) < 8 for it in shares), f"the variants have {shares} instead of {share} %")
        had[client.name] = values

    for share in (10, 30, 50):
        edit("rule", "add", "ENV", "banner", "--split", f"spring={share},summer={share}")
        matrix.each([client for client in matrix.clients if client.format == "flagd"], compare, share)


def run(matrix):
    if "flagd" in matrix.formats:
        check_growing_split(matrix)
    for document_format in matrix.formats:
        check_empty_segment(matrix, document_format)
        clients = matrix.named(f"{document_format}-python", f"{document_format}-node")
        for seed in matrix.seeds if clients else []:
            for name in TYPES[document_format]:
                Sequence(matrix, clients, seed, name).run()
