"""The vendors' public test suites, if a variable names a copy.

FLAGD_TESTBED names https://github.com/open-feature/flagd-testbed, whose scenarios then have to pass through OFREP.

UNLEASH_SPECIFICATIONS names the directory `specifications` of https://github.com/Unleash/client-specification. The frontend API and
the SDKs for Python and Node, in both modes, then have to give its answers. The states that are events of the delta API are left out.
"""

import json
import os
from pathlib import Path

import flagd_testbed
from driver import Answer, Flag
from harness import check
from projects import Project
from testbed import evaluated


def answer_of(is_on, variant):
    return Answer(is_on, variant["name"] if variant["enabled"] else None, (variant.get("payload") or {}).get("value"))


def check_case(case, answer):
    expected = case["expectedResult"]
    if isinstance(expected, bool):
        is_expected = answer.value is expected
    else:
        is_expected = answer == answer_of(expected.get("feature_enabled", answer.value), expected)
    check(is_expected, f"{case['description']}: {answer}")


def ask_frontend(source, case):
    """Answers as a browser's SDK does, which takes a feature that is not listed as off."""
    # A missing `remoteAddress` is the client's own, and one specification lists 127.0.0.1.
    toggles = evaluated(source.http, "/api/frontend", source.key, case["context"], "127.0.0.9")["toggles"]
    return next((answer_of(True, it["variant"]) for it in toggles if it["name"] == case["toggleName"]), Answer(False))


def check_sdk(client, matrix, environment, cases):
    for transport in client.transports:
        with matrix.start(client, environment.source(client), transport=transport) as sdk:
            for case in cases:
                check_case(case, sdk.evaluate([Flag("feature", case["toggleName"])], [case["context"]])[0][0])


def run_unleash(matrix, directory):
    count = 0
    for name in json.loads((directory / "index.json").read_bytes()):
        specification = json.loads((directory / name).read_bytes())
        if "events" in specification["state"]:
            continue
        environment = matrix.publish(Project(name, "unleash", specification["state"]))
        cases = specification.get("tests", []) + specification.get("variantTests", [])
        for case in cases:
            check_case(case, ask_frontend(environment.public, case))
        matrix.each(matrix.named("unleash-python", "unleash-node"), check_sdk, matrix, environment, cases)
        count += len(cases)
    check(count, f"{directory} has no specification")
    print(json.dumps({"unleash_specifications": count}))


def run_flagd(matrix, directory):
    flagd_testbed.run(directory, lambda name, document: matrix.publish(Project(name, "flagd", document)))


def run(matrix):
    for vendor, variable, suite in [("flagd", "FLAGD_TESTBED", run_flagd), ("unleash", "UNLEASH_SPECIFICATIONS", run_unleash)]:
        if vendor not in matrix.formats:
            continue
        if directory := os.environ.get(variable):
            suite(matrix, Path(directory))
        else:
            print(f"SKIPPED the public test suite of {vendor}: {variable} names no directory")
