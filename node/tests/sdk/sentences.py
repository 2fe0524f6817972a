"""Reads the sentences of the model of rules as a person does, and knows nothing else about a flag."""

import json
import operator
import re

WORD = r'"(?:[^"\\]|\\.)*"|[^\s,"]+'
CODE_DEFAULT = "the default in the code"
EXACT = " (in exactly this case)"
ORDERS = {"below": operator.lt, "at most": operator.le, "above": operator.gt, "at least": operator.ge}


def version(text, parts=3):
    return [int(part) for part in text.split(".")][:parts]


# Each compares an attribute that is given with one value of the rule.
VERBS = {
    "is": operator.eq,
    "contains": operator.contains,
    "starts with": str.startswith,
    "ends with": str.endswith,
    "matches the pattern": lambda given, value: bool(re.search(value, given)),
    "is the number": lambda given, value: float(given) == float(value),
    "is version": lambda given, value: version(given) == version(value),
    "is a version other than": lambda given, value: version(given) != version(value),
    "has the major version of": lambda given, value: version(given, 1) == version(value, 1),
    "has the major and minor version of": lambda given, value: version(given, 2) == version(value, 2),
    "is before": operator.lt,
    "is after": operator.gt,
    "is true": lambda given, _: given is True,
    "is false": lambda given, _: given is False,
    "is set": lambda given, _: True,
    **{f"is {words}": lambda given, value, order=order: order(float(given), float(value)) for words, order in ORDERS.items()},
    **{
        f"is {words} version": lambda given, value, order=order: order(version(given), version(value))
        for words, order in ORDERS.items()
    },
}
NEGATIONS = {
    "is not": "is",
    "does not contain": "contains",
    "does not start with": "starts with",
    "does not end with": "ends with",
    "is not set": "is set",
    "is not in the ID list": "is in the ID list",
}
ABOUT_TEXTS = ["is", "contains", "starts with", "ends with"]


def unquoted(word):
    return json.loads(word) if word.startswith('"') else word


def label(text):
    """The JSON of the value that the words name."""
    return json.dumps({"on": True, "off": False, CODE_DEFAULT: None}[text] if text[0] in "ot" else json.loads(text))


class Reader:
    def __init__(self, flags, ignores_case, id_lists):
        self.ignores_case, self.segments = ignores_case, {}
        self.verbs = VERBS | {"is in the ID list": lambda given, name: given in id_lists[name]}
        for flag in flags:
            if flag["kind"] == "segment":
                self.segments[flag["name"]] = [self.rule(rule["sentence"])[0] for rule in flag["rules"]]

    def chances(self, flag, users):
        """For each user, the chance of each pair of a value and the number of the rule that gives it."""
        rules = [self.rule(rule["sentence"]) for rule in flag["rules"]]
        otherwise = re.fullmatch(r"Everybody(?: else)? gets (.*)\.", flag["otherwise_sentence"])
        for note in flag["notes"]:
            rules, otherwise = [], re.fullmatch(r"It is .*, so its rules do not apply, and everybody gets (.*)\.", note)
        otherwise = otherwise and label(otherwise[1])
        for user in users:
            chances, taken = {}, 0
            for number, (holds, parts, goes_on) in enumerate(rules, 1):
                if taken < 100 and holds(user):
                    for share, value in parts:
                        # The shares of rules that pass users on overlap: the smaller one is a part of the larger one.
                        share = max(share - taken, 0) if goes_on or taken and share == 100 else share
                        chances[value, number] = chances.get((value, number), 0) + share / 100
                    taken = max(taken, parts[0][0]) if goes_on else 100
            yield chances | ({(otherwise, None): 1 - taken / 100} if taken < 100 else {})

    def rule(self, sentence):
        """Whether the rule is for a user, its shares with their values, and whether the other users go on."""
        sentence = sentence.removesuffix(" No user gets this far.").partition(" Users who get on also get ")[0].removesuffix(".")
        sentence = re.sub(r" \(by \S+\)$", "", sentence)
        clauses, result = re.fullmatch(
            r"(?:If (.*?), )?((?:the user|Everybody) (?:gets |is in the segment).*|[\d.]+ % get .*)", sentence
        ).groups()
        tests = [self.clause(clause) for clause in re.split(" and (?!minor)", clauses)] if clauses else []
        parts = [(100, "on")]
        if whole := re.fullmatch(r"(?:the user|Everybody) gets (.*)", result):
            parts = [(100, whole[1])]
        elif "%" in result:
            parts = re.findall(r"([\d.]+) % get (.*?)(?=, and the other |, [\d.]+ % |$)", result)
        parts = [(float(share), label(value)) for share, value in parts]
        return lambda user: all(test(user) for test in tests), parts, result.endswith("continue to what follows")

    def clause(self, clause):
        if member := re.fullmatch(r"the user is (not )?in segment (\S+)", clause):
            return lambda user: any(holds(user) for holds in self.segments[member[2]]) != bool(member[1])
        is_exact = clause.endswith(EXACT)
        clause = clause.removesuffix(EXACT)
        verbs = "|".join(sorted([*self.verbs, *NEGATIONS], key=len, reverse=True))
        attribute, verb, values, if_missing = re.fullmatch(rf"(\S+) ({verbs})(?: |$)(.*?)( ?\(or missing\))?", clause).groups()
        is_negated, verb = verb in NEGATIONS, NEGATIONS.get(verb, verb)
        fold = str.lower if self.ignores_case and verb in ABOUT_TEXTS and not is_exact else lambda value: value
        values = [fold(unquoted(word)) for word in re.findall(WORD, values) if word != "or"] or [None]

        def holds(user):
            if attribute not in user:
                return is_negated or bool(if_missing)
            return any(self.verbs[verb](fold(user[attribute]), value) for value in values) != is_negated

        return holds
