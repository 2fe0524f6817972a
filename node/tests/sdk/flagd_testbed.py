"""Runs the scenarios of flagd's test bed that evaluate flags, through OFREP. Its other features are about providers' connections."""

import json
import re
from collections import Counter

from harness import check

FEATURES = [
    "evaluator/gherkin/*.feature",
    *(f"gherkin/{name}.feature" for name in ("disabled", "evaluation", "metadata", "targeting")),
]

# The tags of the scenarios that do not apply, and why. Others contradict them.
LEFT_OUT = {
    "@fractional-v1": "the first algorithm of `fractional`, which no tested provider has",
    "@deprecated": "a flag without a default variant was an error",
}

# The node's JSON parser rounds the last digit of these floats otherwise, so their hash differs. Whole numbers and texts are exact.
INEXACT = {2.0**-24, 3.4028234663852886e38}

# These scenarios run against copies of the flags that have `fractionalHash: "text"`.
HASHES_TEXT = "@fractional-v2"

TYPES = {"Boolean": bool, "String": str, "Integer": int, "Float": (int, float), "Object": dict}


def scenarios(text):
    """Yields the tags, the steps and the table of each scenario, once for each of its examples."""
    parsed, tags, table = [], [], []
    for line in map(str.strip, text.splitlines()):
        word, _, rest = line.partition(" ")
        if word.startswith("@"):
            tags += line.split()
        elif word.startswith("Scenario"):
            table = []
            parsed.append({"tags": tags, "steps": [], "table": table, "examples": []})
        elif word == "Examples:":
            table = []
            parsed[-1]["examples"].append((tags, table))
        elif word in ("Given", "And", "When", "Then") and parsed:
            parsed[-1]["steps"].append(rest)
        elif word == "|":
            table.append([cell.strip() for cell in line[1:-1].split("|")])
        if word.startswith(("Feature", "Scenario", "Examples")):
            tags = []
    for scenario in parsed:
        for tags, (names, *rows) in scenario["examples"] or [([], [[], []])]:
            for row in rows:
                steps = scenario["steps"]
                for name, cell in zip(names, row, strict=True):
                    steps = [step.replace(f"<{name}>", cell) for step in steps]
                yield scenario["tags"] + tags, steps, scenario["table"][1:]


def typed(kind, text):
    if kind == "String":
        return text
    return float(text) if kind == "Float" else json.loads(text.replace('\\"', '"'))


def difference(steps, table, ask):
    """What the scenario expects and does not get. It adds what any provider does: the default, and the check of the type."""
    context = {}
    for step in steps:
        if found := re.fullmatch(r'a (\w+)-flag with key "(.*)" and a \w+ value "(.*)"', step):
            kind, key, default = found[1], found[2], typed(found[1], found[3])
        elif found := re.fullmatch(r'a context containing a key "(.*)", with type "(\w+)" and with value "(.*)"', step):
            context[found[1]] = typed(found[2], found[3])
        elif found := re.fullmatch(r'a context containing a nested .* key "(.*)" and inner key "(.*)", with value "(.*)"', step):
            context[found[1]] = {found[2]: found[3]}
        elif found := re.fullmatch(r'a context containing a targeting key with value "(.*)"', step):
            context["targetingKey"] = found[1]
        elif step == "the flag was evaluated with details":
            answer = {"value": default, "reason": "ERROR", "errorCode": "", "metadata": {}} | ask(key, context)
            if not isinstance(answer["value"], TYPES[kind]):
                answer |= {"value": default, "reason": "ERROR", "errorCode": "TYPE_MISMATCH"}
        elif found := re.fullmatch(r'the (resolved details value|reason|error-code) should be "(.*)"', step):
            member = {"reason": "reason", "error-code": "errorCode"}.get(found[1], "value")
            if answer[member] != (typed(kind, found[2]) if member == "value" else found[2]):
                return f"{key} for {context}: {step}, but the answer is {answer}"
        elif step.startswith("the resolved metadata"):
            if answer["metadata"] != {name: typed(of_type, text) for name, of_type, text in table}:
                return f"{key} has the metadata {answer['metadata']}"
        else:
            check(re.fullmatch(r"an evaluator|an option .*|a \w+ flagd provider", step), f"unknown step: {step}")
    return None


def run(directory, publish):
    """`publish` takes a name and a flag set, and returns its evaluator."""
    evaluators, counts, differences = {}, Counter(), []

    def evaluator(file, hashes_text):
        if (file, hashes_text) not in evaluators:
            document = json.loads(file.read_bytes()) | ({"metadata": {"fractionalHash": "text"}} if hashes_text else {})
            for other in file.parent.glob("*.json"):
                document["$evaluators"] = json.loads(other.read_bytes()).get("$evaluators", {}) | document.get("$evaluators", {})
            evaluators[file, hashes_text] = publish(f"testbed-{len(evaluators)}", document)
        return evaluators[file, hashes_text]

    for feature in (file for pattern in FEATURES for file in sorted(directory.glob(pattern))):
        # The test bed merges these files. Each is an environment here, with the `$evaluators` of all, and
        # a scenario reads the one that has its flag.
        files = {file: json.loads(file.read_bytes())["flags"] for file in sorted(feature.parent.parent.glob("flags/*.json"))}
        for tags, steps, table in scenarios(feature.read_text(encoding="utf-8")):
            if left_out := next((tag for tag in tags if tag in LEFT_OUT), None):
                counts[f"left out: {LEFT_OUT[left_out]}"] += 1
                continue
            floats = re.findall(r'type "Float" and with value "(.*)"', "\n".join(steps))
            if any(abs(float(text)) in INEXACT for text in floats):
                counts["left out: a float whose last digit the node rounds otherwise"] += 1
                continue

            def ask(key, context, files=files, tags=tags, steps=steps):
                having = [file for file in files if key in files[file]] or list(files)
                selected = [file for file in having if any(f'/{file.name}"' in step for step in steps)]
                return evaluator((selected or having)[0], HASHES_TEXT in tags).ask(context, key)

            found = difference(steps, table, ask)
            differences += [f"{feature.name}: {found}"] if found else []
            counts["different" if found else "passed"] += 1
    print(json.dumps({"flagd_testbed": counts}))
    check(counts["passed"] and not differences, f"wrong answers, or no scenario in {directory}: {differences}")
