"""Explains where a client departs from the reference by itself, whichever server it reads from.

A quirk excuses no answer. It rewrites a copy of the project, so that the reference gives what the client must give, and each
answer is still compared. Its docstring is its sentence in the manual.
"""

import json
import struct


def objects(tree):
    """All objects of a JSON value, the inner ones first."""
    if isinstance(tree, dict | list):
        for child in list(tree.values() if isinstance(tree, dict) else tree):
            yield from objects(child)
    if isinstance(tree, dict):
        yield tree


def murmur3(data):
    """MurmurHash3 of 32 bits with the seed 0, as a signed number."""
    mask = 2**32 - 1

    def rotate(word, bits):
        return (word << bits | word >> 32 - bits) & mask

    state = 0
    for start in range(0, len(data), 4):
        block = data[start : start + 4]
        state ^= rotate(int.from_bytes(block, "little") * 0xCC9E2D51 & mask, 15) * 0x1B873593 & mask
        if len(block) == 4:
            state = rotate(state, 13) * 5 + 0xE6546B64 & mask
    state ^= len(data)
    for bits, factor in [(16, 0x85EBCA6B), (13, 0xC2B2AE35), (16, 1)]:
        state = (state ^ state >> bits) * factor & mask
    return state - 2**32 * (state >> 31)


def float32(number):
    return struct.unpack("f", struct.pack("f", number))[0]


def first_bucket(seed):
    return float32(float32(abs(murmur3(seed.encode()))) / 2**31 * 100)


def first_fractional(project):
    """It has the first algorithm of `fractional`, so a split has the right percentages but other users."""
    # What the common seed of a command's split begins with.
    prefix = "xx" if first_bucket("d") < 50 else ""
    for name, flag in project.document["flags"].items():
        for rule in objects(flag.get("targeting")):
            if not (parts := rule.get("fractional")):
                continue
            has_common_seed = '"substr"' in json.dumps(parts[0])
            # Other seeds are not modelled.
            if not has_common_seed and not isinstance(parts[0], list):
                continue
            parts = parts[has_common_seed:]
            total = sum(weight for _, weight in parts)
            bound = 0
            del rule["fractional"]
            rule["if"] = []
            for variant, weight in parts:
                bound = float32(bound + float32(weight * 100 / total))
                rule["if"] += [{"<": [{"var": f"bucket-{name}"}, bound]}, variant]
            for user in project.users:
                key = user["targetingKey"]
                seed = prefix + (key + name).ljust(120, ".")[:120] if has_common_seed else name + key
                user[f"bucket-{name}"] = first_bucket(seed)


def no_inclusive_versions(project):
    """Its engine does not know `SEMVER_GTE` and `SEMVER_LTE`, so such a constraint passes no user."""
    for constraint in objects(project.document):
        if constraint.get("operator") in ("SEMVER_GTE", "SEMVER_LTE"):
            constraint |= {"operator": "IN", "values": [], "inverted": False}


def variants_of_later_strategy(project):
    """A user whose first matching strategy has no variants gets those of a later matching strategy."""
    for feature in project.document["features"]:
        feature["strategies"].sort(key=lambda strategy: not strategy.get("variants"))


def missing_is_zero(project):
    """It takes a missing number or version for 0."""
    for user in project.users:
        user["properties"] = {"age": "0", "build": "0.0.0"} | user["properties"]
