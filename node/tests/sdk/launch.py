"""A launch as teams make it: the staff first, a copy to production, a ramp for everyone else, and the deletion.

A real SDK of each format answers for 1,000 users after each step.
"""

import math
import re
import shlex

from driver import Flag
from harness import check
from testbed import Environment

CLIENTS = ["statsig-python", "flagd-python", "unleash-python"]
STEPS = [1, 10, 50, 100]
GROUPS = ["staff"] * 50 + ["blocked"] * 50 + ["customer"] * 900
FLAG_TYPES = {"statsig": "gate", "flagd": "boolean", "unleash": "feature"}


def user(document_format, number, group):
    name, email = f"u{number}", f"u{number}@{group}.test"
    return {
        "statsig": {"userID": name, "email": email},
        "flagd": {"targetingKey": name, "email": email},
        "unleash": {"userId": name, "properties": {"email": email}},
    }[document_format]


def launch(client, matrix):
    document_format, meridian = client.format, matrix.node.meridian
    staging, live = (
        Environment(matrix.node, f"demo/launch-{document_format}-{name}", document_format) for name in ("test", "live")
    )
    users = [user(document_format, number, group) for number, group in enumerate(GROUPS)]
    can_exclude = document_format != "unleash"
    staff = {number for number, group in enumerate(GROUPS) if group == "staff"}
    excluded = {number for number, group in enumerate(GROUPS) if group == "blocked" and can_exclude}
    others = len(GROUPS) - len(staff) - len(excluded)

    def who_has(environment):
        with matrix.start(client, environment.source(client)) as sdk:
            (answers,) = sdk.evaluate([Flag(FLAG_TYPES[document_format], "checkout")], users)
        return {number for number, answer in enumerate(answers) if answer.value is True}

    meridian("flag", "create", staging.name, "checkout", "--format", document_format, "--when", "email ends_with @staff.test")
    if can_exclude:
        meridian("flag", "rule", "add", staging.name, "checkout", "--when", "email ends_with @blocked.test", "--value", "off")
    check(who_has(staging) == staff, "the new flag is not on for just the staff")
    meridian("flag", "ramp", staging.name, "checkout", "100", "--everyone-else")

    meridian("flag", "create", live.name, "other", "--format", document_format)
    hint = matrix.node.call("flag", "copy", staging.name, live.name, "checkout").stderr
    check(not who_has(live), "the copy has switched the flag on")
    for _ in ("the ramp to 0", "the switch"):
        hint = matrix.node.call(*shlex.split(re.search(r"`meridian ([^`]+)`", hint)[1])).stderr
    had = who_has(live)
    check(had == staff, f"the hints have given the flag to {len(had)} users instead of the staff")

    for step in STEPS:
        said = meridian("flag", "ramp", live.name, "checkout", str(step), "--everyone-else").splitlines()[-1]
        printed = re.search(r"(?:else|also) (?:(\d+) %|everybody)$|: everybody$", said)
        check(printed and int(printed[1] or 100) == step, f"the ramp to {step} % ends with: {said}")
        have = who_has(live)
        check(had <= have and not have & excluded, f"at {step} %, users have lost the flag, or excluded ones have it")
        share = step / 100
        error = 4 * math.sqrt(others * share * (1 - share))
        check(abs(len(have - staff) - others * share) <= error, f"at {step} %, {len(have - staff)} of {others} users have it")
        had = have

    meridian("flag", "delete", live.name, "checkout", "--accept", "in-use", "--reason", "the launch is over")
    check(not who_has(live), "the deleted flag is still on")


def run(matrix):
    matrix.each(matrix.named(*CLIENTS), launch, matrix)
