"""What a test needs of this machine. Each function raises `SkipTest` with the reason if the machine lacks it."""

import ctypes
import os
import shutil
from functools import cache
from pathlib import Path
from unittest import SkipTest

from .checks import check
from .processes import run

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
# The exit code with which an installer says that this machine lacks a tool or a package.
UNAVAILABLE = 3
CLONE_NEWUSER, CLONE_NEWNET = 0x1000_0000, 0x4000_0000


def require(*programs: str) -> None:
    for program in programs:
        if not shutil.which(program):
            raise SkipTest(f"{program} is not installed")


def build(*installer: object) -> None:
    done = run(*installer, code=None, timeout_s=1_800)
    if done.returncode == UNAVAILABLE:
        raise SkipTest(done.stdout.strip())
    check(done.returncode == 0, f"{installer} fails: {done.stdout}{done.stderr}")


def install(tool: str, name: str, *packages: str) -> Path:
    """Installs packages once with `pip`, `npm` or `micromamba`, and returns their directory."""
    script = f'source "$0" "$0"; install_packages "$@" || exit {UNAVAILABLE}'
    build("bash", "-c", script, ROOT / "node/tests/harness.sh", tool, TARGET / name, *packages)
    return TARGET / name


def unshare(namespace: str) -> list[str]:
    """Returns the words before a command that runs in a new namespace, such as `--mount`."""
    require("unshare")
    words = ["unshare", namespace, *(["--map-root-user"] if os.getuid() else [])]
    if (tried := run(*words, "true", code=None)).returncode:
        raise SkipTest(f"this machine gives no namespace: {tried.stderr.strip()}")
    return words


@cache
def isolate() -> None:
    """Moves this process for good into a network that has only loopback. It must not have other threads."""
    require("ip")
    unshare("--net")
    user, group = os.getuid(), os.getgid()
    # `os.unshare` needs Python 3.12.
    check(ctypes.CDLL(None).unshare(CLONE_NEWNET | (CLONE_NEWUSER if user else 0)) == 0, "cannot leave the network")
    if user:
        for file, text in {"setgroups": "deny", "uid_map": f"0 {user} 1", "gid_map": f"0 {group} 1"}.items():
            Path("/proc/self", file).write_text(text)
    run("ip", "link", "set", "lo", "up")
