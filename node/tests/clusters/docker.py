"""Stands in for the commands of Docker that the manual's workflow uses. DOCKER_STATE names its directory, and the image is a program.

As with Docker, a container sees only its mounts and the variables that it is given, outlives its client, and keeps its volume in use.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

STATE = Path(os.environ["DOCKER_STATE"])
VOLUMES, CONTAINERS = STATE / "volumes", STATE / "containers"


def run(words):
    parser = argparse.ArgumentParser(prog="docker run")
    for switch in "--rm", "--init", "--interactive":
        parser.add_argument(switch, action="store_true")
    parser.add_argument("--workdir", choices=["/"], required=True)
    parser.add_argument("--volume", action="append")
    parser.add_argument("--env", action="append")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    args = parser.parse_args(words)
    # The workflow runs one container at a time. A context stores its paths, so each gets the same root.
    root = CONTAINERS / "only"
    root.mkdir()
    for source, target, *_ in (mount.split(":") for mount in args.volume):
        inside = root / target.lstrip("/")
        inside.parent.mkdir(parents=True, exist_ok=True)
        if source.startswith("./"):
            subprocess.run(["cp", "-a", source, inside], check=True)
        else:
            (VOLUMES / source).mkdir(exist_ok=True)
            inside.symlink_to(VOLUMES / source)
            (root / f"uses-{source}").touch()
    variables = {}
    for name, is_given, value in (entry.partition("=") for entry in args.env):
        value = value if is_given else os.environ[name]
        variables[name] = f"{root}{value}" if value.startswith("/") else value
    stdin = None if args.interactive else subprocess.DEVNULL
    container = subprocess.Popen(args.command, cwd=root, env=variables, stdin=stdin, start_new_session=True)
    (root / "pid").write_text(str(container.pid))
    code = container.wait()
    if args.rm:
        shutil.rmtree(root)
    sys.exit(code)


def users_of(volume):
    return [mark.parent.name for mark in CONTAINERS.glob(f"*/uses-{volume}")]


match sys.argv[1:]:
    case ["run", *words]:
        run(words)
    case ["ps", "--all", "--quiet", "--filter", condition]:
        sys.stdout.writelines(f"{name}\n" for name in users_of(condition.removeprefix("volume=")))
    case ["rm", "--force", *names]:
        for name in names:
            with suppress(ProcessLookupError):
                os.kill(int((CONTAINERS / name / "pid").read_text()), signal.SIGKILL)
            shutil.rmtree(CONTAINERS / name)
    case ["volume", "inspect", name]:
        sys.exit(0 if (VOLUMES / name).exists() else "no such volume")
    case ["volume", "rm", name]:
        if users_of(name):
            sys.exit("volume is in use")
        shutil.rmtree(VOLUMES / name)
    case words:
        sys.exit(f"the stand-in for Docker does not know {words}")
