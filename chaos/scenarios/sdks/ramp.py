"""Queues a ramp, runs its check, and judges which users get the flag from flagd's SDK."""

import json
import os
import subprocess
import time
from itertools import pairwise

from application import Address, Flagd

MERIDIAN = os.environ["CHAOS_MERIDIAN"]
OPERATOR = os.environ | {"MERIDIAN_TOKEN": os.environ["CHAOS_OPERATOR_TOKEN"]}
AT = "ramps/live"
STEPS = [10, 30, 60, 100]
BAKE_S = 12
USERS = [f"user-{number}" for number in range(200)]

# How far the share of these users may be from the flag's percentage.
TOLERANCE = 9


def meridian(*words: str) -> str:
    return subprocess.run([MERIDIAN, *words], env=OPERATOR, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def look(sdk: Flagd) -> set[str]:
    return {user for user in USERS if sdk.client.get_boolean_value("cart", False, sdk.context(user))}


def watch(sdk: Flagd) -> list[set[str]]:
    """Returns each set of users that the SDK has given the flag, until the ramp or the run ends."""
    seen = [look(sdk)]
    while len(seen[-1]) < len(USERS) and not os.path.exists(os.environ["CHAOS_END_FILE"]):
        users = look(sdk)
        # An update during a look mixes two steps.
        if users != seen[-1] and users == look(sdk):
            seen.append(users)
        time.sleep(0.2)
    return seen


def tell(promise: str, verdicts: list[bool], example: object) -> None:
    failed = verdicts.count(False)
    line = {"meridian_promise": promise, "tried": len(verdicts), "failed": failed, "examples": [str(example)] if failed else []}
    print(json.dumps(line), flush=True)


def main() -> None:
    meridian("project", "create", "ramps")
    meridian("env", "create", AT)
    meridian("flag", "create", AT, "cart", "--format", "flagd", "--wait", "regions")
    sdk = Flagd(Address(host=os.environ["CHAOS_HOST"], key=meridian("key", "create", AT)))
    meridian("flag", "ramp", AT, "cart", ",".join(map(str, STEPS)), "--bake", f"{BAKE_S}s", "--require", "errors")
    with subprocess.Popen(
        [MERIDIAN, "queue", "check", AT, "errors", "--run=true", "--every=2s", "--follow"], env=OPERATOR
    ) as check:
        try:
            seen = watch(sdk)
        finally:
            check.kill()
    sdk.close()

    shares = [100 * len(users) / len(USERS) for users in seen]
    is_each = len(shares) == 1 + len(STEPS) and all(abs(a - b) <= TOLERANCE for a, b in zip(shares, [0, *STEPS], strict=True))
    tell("the SDK sees each step of the ramp once, and in order", [is_each], shares)
    tell("no user loses the flag during the ramp", [old < new for old, new in pairwise(seen)], shares)
    releases = json.loads(meridian("flag", "history", AT, "cart", "--output", "json"))["releases"][::-1]
    gaps_s = [(new["time_ms"] - old["time_ms"]) / 1000 for old, new in pairwise(releases[1:])]
    tell("each step is one version", [len(releases) == 1 + len(STEPS)], len(releases))
    tell("each step bakes before the next", [gap_s >= BAKE_S for gap_s in gaps_s], gaps_s)


if __name__ == "__main__":
    main()
