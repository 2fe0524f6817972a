"""Explains where a client departs from the reference by itself, whichever server it reads from.

A quirk excuses no answer. It rewrites a copy of the project, so that the reference gives what the client must give, and each
answer is still compared. Its docstring is its sentence in the manual.
"""


def objects(tree):
    """All objects of a JSON value, the inner ones first."""
    if isinstance(tree, dict | list):
        for child in list(tree.values() if isinstance(tree, dict) else tree):
            yield from objects(child)
    if isinstance(tree, dict):
        yield tree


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
