"""Tells what a part would run on. A fingerprint depends on no path, time or commit, so it is equal in another clone."""

import fnmatch
import hashlib
import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from parts import Part

# These decide what each part runs. Only the part's own commands count for its fingerprint.
DEFINITIONS = {"justfile", ".ci/proof/parts.py"}
# Recipes that people also use for a quick try take the released profile.
JUST = ["just", "--color", "never", "--set", "profile", "dist"]
BUILD_VARIABLE = re.compile(r"\w*RUSTFLAGS|CARGO_PROFILE_\w+")


class ProofError(Exception):
    """The proof cannot go on. The message names the way out."""


@dataclass(frozen=True)
class Inputs:
    fingerprint: str
    uncommitted: list[str]


class Checkout:
    """The repository in the current directory, as it is at one moment."""

    def __init__(self) -> None:
        self.commit = output_of("git", "rev-parse", "--short=12", "HEAD").strip()
        self.compiler = output_of("rustc", "--version")
        self.build_variables = sorted(f"{name}={value}" for name, value in os.environ.items() if BUILD_VARIABLE.fullmatch(name))
        self.blobs: dict[str, str] = {}
        for entry in output_of("git", "ls-files", "--stage", "-z").split("\0")[:-1]:
            blob, path = entry.split("\t", 1)
            self.blobs[path] = blob
        status = output_of("git", "--no-optional-locks", "status", "--porcelain", "--untracked-files=all", "--no-renames", "-z")
        self.uncommitted = {entry[len("XY ") :] for entry in status.split("\0")[:-1]}
        self.paths = self.blobs.keys() | self.uncommitted
        self.matches: dict[str, set[str]] = {}

    def inputs_of(self, part: Part) -> Inputs:
        paths = sorted(self.select(part.inputs))
        contents = [f"{self.blobs.get(path)} {path}" for path in paths]
        digest = hashlib.sha256("\n".join([self.compiler, *self.build_variables, commands_of(part.words), *contents]).encode())
        return Inputs(fingerprint=digest.hexdigest()[:16], uncommitted=sorted(self.uncommitted & {*paths, *DEFINITIONS}))

    def written_at_ns(self, part: Part) -> dict[str, int]:
        """Unlike a fingerprint, these times show a change that was taken back."""
        return {path: Path(path).stat().st_mtime_ns for path in self.select(part.inputs) if Path(path).exists()}

    def select(self, patterns: list[str]) -> set[str]:
        selected: set[str] = set()
        for pattern in patterns:
            if pattern.startswith("!"):
                selected -= self.matching(pattern[1:])
            else:
                selected |= self.matching(pattern)
        unread = list(selected)
        while unread:
            modules = (imports_of(unread.pop()) & self.paths) - selected
            selected |= modules
            unread += modules
        return selected

    def matching(self, pattern: str) -> set[str]:
        if pattern not in self.matches:
            self.matches[pattern] = {*fnmatch.filter(self.paths, pattern), *fnmatch.filter(self.paths, f"{pattern}/*")}
        return self.matches[pattern]


def commands_of(words: list[str]) -> str:
    """The text of the recipes and of their dependencies. It lacks a recipe that one of them calls by `just`."""
    dry_run = subprocess.run([*JUST, "--dry-run", *words], capture_output=True, text=True, check=False)
    if dry_run.returncode != 0:
        raise ProofError(f"`{' '.join(words)}` is not a part or a recipe: `just proof --table` lists the parts\n{dry_run.stderr}")
    return dry_run.stderr


def imports_of(path: str) -> set[str]:
    if not path.endswith(".py") or not Path(path).exists():
        return set()
    modules = re.findall(r"^(?:from|import) (\w+)", Path(path).read_text(encoding="utf-8"), re.MULTILINE)
    return {str(PurePosixPath(path).with_name(f"{module}.py")) for module in modules}


def output_of(*command: str) -> str:
    try:
        return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError) as error:
        raise ProofError(f"the proof needs git, rustc and a clone of the repository: {error}") from error
