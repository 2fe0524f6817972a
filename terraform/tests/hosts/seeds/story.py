"""Draws the life of a cluster from a seed, and names the planted bugs. As a program, it lists those."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from random import Random

STEPS = int(os.environ.get("STEPS", "6"))
CHANGES = ["image", "names", "learner", "certificate", "voters", "setting", "restriction", "package", "secrets"]
MISTAKES = ["broken package", "operator locked out", "peers locked out", "tunnel locked out"]
FAULTS = ["lost machine", "lost machine", "lost disk", "stopped nodes", "edited file", "drained region"]
SLIPS = ["replaced secrets", "replaced secrets", "renamed module", "twin", "stranded edge"]
DIRECTORIES = ["kept", "only secrets", "only secrets", "missing", "old", "foreign"]


@dataclass(frozen=True)
class Step:
    # What happens to the machines before the apply.
    fault: str | None
    changes: list[str]
    mistake: str | None
    directory: str
    # Sent to Terraform when the apply has printed `patience` steps that change a machine or the members.
    signal: str | None
    patience: int
    # After a failed apply, the operator applies the last good configuration, and not the same one.
    reverts: bool
    # A further apply after the step, which the module has to refuse.
    slip: str | None


@dataclass(frozen=True)
class Story:
    is_rack: bool
    is_restricted: bool
    # The runner reaches the machines only by SSH.
    has_bastion: bool
    steps: list[Step]


def draw(seed: int) -> Story:
    random = Random(seed)

    def sometimes(chance: float, choices: list[str]) -> str | None:
        return random.choice(choices) if random.random() < chance else None

    def step() -> Step:
        changes = random.sample(CHANGES, random.choice([1, 1, 2]))
        # New secrets do not reach undeclared machines, so they get an apply of their own.
        has_secrets = "secrets" in changes
        return Step(
            fault=sometimes(0.45, FAULTS),
            changes=["secrets"] if has_secrets else changes,
            mistake=None if has_secrets else sometimes(0.2, MISTAKES),
            directory=random.choice(DIRECTORIES),
            signal=sometimes(0.45, ["SIGINT", "SIGKILL"]),
            patience=random.randint(1, 12 if {"image", "names"} & set(changes) else 6),
            reverts=not has_secrets and random.random() < 0.6,
            slip=sometimes(0.3, SLIPS),
        )

    return Story(
        is_rack=random.random() < 0.3,
        is_restricted=random.random() < 0.5,
        has_bastion=random.random() < 0.4,
        steps=[step() for _ in range(STEPS)],
    )


@dataclass(frozen=True)
class Bug:
    file: str
    right: str
    wrong: str
    # Whether a story's first step passes through the bug.
    is_reached: Callable[[Story, Step], bool]
    # What the test has to say.
    breach: str


def is_plain_move(story: Story, step: Step) -> bool:
    return not story.is_rack and "image" in step.changes and not (step.mistake or step.signal)


def is_plain_replacement(story: Story, step: Step) -> bool:
    return step.fault == "lost machine" and step.changes == ["setting"] and not (step.mistake or step.signal)


def is_plain_slip(slip: str, change: str) -> Callable[[Story, Step], bool]:
    return lambda story, step: step.slip == slip and step.changes == [change] and not (step.fault or step.mistake or step.signal)


BUGS = {
    "empty-machines-count-as-new": Bug(
        "apply.sh",
        '"${visited[@]}")" ]; then\n        check_founding',
        '"${declared[@]}")" ]; then\n        ids=() && for at in "${declared[@]}"; do ids[$at]=; done',
        lambda story, step: is_plain_move(story, step) and story.is_restricted,
        "destroyed a member",
    ),
    "members-change-before-lists": Bug(
        "steps/nodes.sh",
        "refresh_nodes() {",
        "refresh_nodes() { return 0",
        lambda story, step: is_plain_replacement(story, step) and story.is_restricted,
        "a good configuration fails",
    ),
    "replaced-secrets-return": Bug(
        "steps/secrets.sh",
        "refuse_replaced_secrets() {",
        "refuse_replaced_secrets() { return 0",
        is_plain_slip("replaced secrets", "secrets"),
        "takes replaced secrets",
    ),
    "a-renamed-module-founds-a-cluster": Bug(
        "steps/survey.sh",
        "refuse_renamed_block() {",
        "refuse_renamed_block() { return 0",
        lambda story, step: is_plain_slip("renamed module", "certificate")(story, step) and not story.is_rack,
        "destroyed a member",
    ),
    "a-twin-counts-as-the-cluster": Bug(
        "steps/survey.sh",
        "check_succession() {",
        "check_succession() { return 0",
        is_plain_slip("twin", "certificate"),
        "goes over to a twin",
    ),
    "a-move-strands-an-edge": Bug(
        "steps/edges.sh",
        "check_edges() {",
        "check_edges() { return 0",
        is_plain_slip("stranded edge", "certificate"),
        "strands an edge",
    ),
    "the-command-ignores-another-cluster": Bug(
        "command.sh",
        "respect_other_cluster() {",
        "respect_other_cluster() { return 0",
        lambda story, step: step.changes == ["certificate"] and not (step.fault or step.mistake or step.signal),
        "overrides the operator's choice",
    ),
}

if __name__ == "__main__":
    print(*BUGS)
