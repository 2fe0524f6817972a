#!/usr/bin/env python3
"""Counts the lines of Rust that git tracks, without generated code: all lines, and the code lines of the product."""

import re
import subprocess
from pathlib import Path

NOT_PRODUCT = re.compile(r"^chaos/|/(tests|benches|examples)/")
# rustfmt ends an item with a brace at the indentation of its first line.
TEST_ITEM = re.compile(r"^( *)#\[cfg\(test\)\]\n(?:\1#\[.*\n)*(?:.*[;,}]\n|(?:.*\n)+?\1[}\]];?\n)", re.MULTILINE)
TEST_MODULE = re.compile(r"#\[cfg\(test\)\]\n(?:#\[.*\n)*(?:pub\S* )?mod (\w+);")


def code_lines(source: str) -> int:
    lines = (line.strip() for line in TEST_ITEM.sub("", source).splitlines())
    return sum(1 for line in lines if line and not line.startswith("//"))


def main() -> None:
    tracked = subprocess.check_output(["git", "ls-files", "*.rs", ":!proto/src/generated"], text=True).splitlines()
    sources = {path: path.read_text() for path in map(Path, tracked) if path.exists()}
    test_modules = [
        (path.parent if path.stem in ("lib", "main", "mod") else path.with_suffix("")) / name
        for path, source in sources.items()
        for name in TEST_MODULE.findall(source)
    ]
    product = [
        source
        for path, source in sources.items()
        if not NOT_PRODUCT.search(str(path)) and not any(map(path.with_suffix("").is_relative_to, test_modules))
    ]
    print(f"{sum(len(source.splitlines()) for source in sources.values()):7} lines of Rust, without generated code")
    print(f"{sum(map(code_lines, product)):7} code lines of the product crates, without tests, comments and blank lines")


if __name__ == "__main__":
    main()
