#!/usr/bin/env python3
"""Pins each SDK for Python, Node, browsers, Go, Java and Rust to its newest release: node/tests/sdk/renew.py

It changes the files of this directory, and prints each new pin. A release that it cannot fetch fails the script, after the others are pinned.
"""

import re
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
DRIVERS = HERE / "drivers"
NAMES_AN_SDK = re.compile("statsig|openfeature|open-feature|unleash", re.IGNORECASE)

failures: list[str] = []


def output(*command: str | Path) -> str:
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        failures.append(f"FAILED {' '.join(map(str, command))}: {done.stdout[-500:]}{done.stderr[-500:]}")
    return "" if done.returncode else done.stdout


def newest(pin: re.Match[str]) -> str:
    package, separator = pin["package"], pin["separator"]
    if not NAMES_AN_SDK.search(package):
        return pin[0]
    if separator == "@":
        said = output("npm", "view", package, "version")
    else:
        said = output(sys.executable, "-m", "pip", "index", "versions", package).removeprefix(package)
    version = re.search(r"\d+(\.\d+)+", said)
    return f'"{package}{separator}{version[0]}"' if version else pin[0]


def main() -> None:
    clients = HERE / "clients.py"
    clients.write_text(re.sub(r'"(?P<package>@?[\w/-]+)(?P<separator>==|@)[\d.]+"', newest, clients.read_text()))
    # One at a time, so that one module which cannot be fetched holds back no other.
    for module in filter(NAMES_AN_SDK.search, re.findall(r"(?m)^\t(\S+) v\S+$", (DRIVERS / "go/go.mod").read_text())):
        output("go", "-C", DRIVERS / "go", "get", f"{module}@latest")
    output("go", "-C", DRIVERS / "go", "mod", "tidy")
    maven_goal = "org.codehaus.mojo:versions-maven-plugin:2.18.0:use-latest-releases"
    output("mvn", "--quiet", "--batch-mode", "--file", DRIVERS / "java/pom.xml", maven_goal, "-DgenerateBackupPoms=false")
    if crate := re.search(r"(?m)^version: (\S+)", output("cargo", "info", "--registry", "crates-io", "unleash-api-client")):
        output("cargo", "add", "--manifest-path", DRIVERS / "rust/Cargo.toml", f"unleash-api-client@={crate[1]}")
    subprocess.run(["git", "-C", HERE, "--no-pager", "diff", "--unified=0", "--", ".", ":!*.sum", ":!*.lock"], check=True)
    if failures:
        sys.exit("\n".join(failures))


if __name__ == "__main__":
    main()
