"""Compares the libraries with their record, which has one line for each public path. `.ci/api.sh` runs this."""

import argparse
import sys
from pathlib import Path

from surface import Surface, read

LIBRARIES = ["meridian", "meridian_client", "meridian_proto"]
# It re-exports internal modules, so each new item would be one more that a release must keep.
FROZEN = "meridian::"
SEPARATOR = " | "


def encode(surface: Surface) -> str:
    return "".join(SEPARATOR.join([path, *sorted(facts)]) + "\n" for path, facts in sorted(surface.items()))


def decode(record: str) -> Surface:
    return {path: set(facts) for path, *facts in (line.split(SEPARATOR) for line in record.splitlines())}


def problems(released: Surface, today: Surface) -> list[str]:
    found = [f"GONE {path}" for path in released if path not in today]
    for path, facts in today.items():
        if path not in released:
            if path.startswith(FROZEN):
                found.append(f"NEW {path}")
        elif lost := released[path] - facts:
            gained = SEPARATOR.join(sorted(facts - released[path])) or "nothing in its place"
            found.append(f"CHANGED {path}\n    had {SEPARATOR.join(sorted(lost))}\n    has {gained}")
    return sorted(found)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path, help="has rustdoc's JSON of each crate")
    parser.add_argument("file", type=Path, help="the record")
    parser.add_argument("--record", action="store_true", help="write the record anew, after listing what that accepts")
    arguments = parser.parse_args()
    released = decode(arguments.file.read_text())
    today = read(arguments.directory, LIBRARIES)
    found = problems(released, today)
    print(*found, f"{len(released)} released paths, {len(found)} differences", sep="\n")
    if arguments.record:
        arguments.file.write_text(encode(today))
    elif found:
        print("error: keep each released item, and give a new one #[doc(hidden)]: see docs/releasing.md#the-libraries")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
