"""Runs the set-ups for Python and Node that the manual prints, and notes when the value of their flag changes."""

import json
import queue
import re
import shlex
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness import ENVIRONMENT, ROOT, install, running

FLAG = "checkout"
PAGES = {"statsig": ["statsig.md"], "flagd": ["flagd.md", "evaluation.md"], "unleash": ["unleash.md"]}
SETUP = re.compile(r"(?ms)^```(?:python|js)\n((?:# (pip)|// (npm)) install ([^\n]*)\n.*?)^```$")
PRINT = re.compile(rf'(?m)^( *)(?:print|console\.log)\((.*"{FLAG}".*)\);?$')
# Each prints the value whenever it changes, and looks every 5 ms.
LOOPS = {
    "pip": r"""\1last = None
\1while not __import__("time").sleep(0.005):
\1    if last != (last := \2): print(str(last).lower(), flush=True)""",
    "npm": r"""for (let last; ; await new Promise((wake) => setTimeout(wake, 5))) {
  if (last !== (last = \2)) console.log(last);
}""",
}


@dataclass
class Setup:
    title: str
    installer: str
    code: str
    packages: Path


class Application:
    def __init__(self, process: subprocess.Popen[str]) -> None:
        self.values: queue.Queue[tuple[str, float]] = queue.Queue()
        threading.Thread(target=self.read, args=[process], daemon=True).start()

    def read(self, process: subprocess.Popen[str]) -> None:
        for line in process.stdout or ():
            self.values.put((line.strip(), time.monotonic()))

    def gets(self, expected: bool) -> float:
        """Waits for the value, and returns the time at which the SDK has returned it."""
        while (seen := self.values.get(timeout=60))[0] != json.dumps(expected):
            pass
        return seen[1]


def installed(document_format: str) -> list[Setup]:
    """The set-ups for servers, with the newest SDKs that their first lines allow."""
    text = "".join((ROOT / "docs/guide" / page).read_text() for page in PAGES[document_format])
    setups = []
    for code, pip, npm, words in SETUP.findall(text):
        if "127.0.0.1" in code and '"client-…"' not in code:
            packages, installer = shlex.split(words), pip or npm
            sdk = next(it for it in packages if it != "@openfeature/server-sdk").partition("=")[0]
            place = install(installer, f"setup-{installer}-{re.sub('[@/]', '', sdk)}", *packages)
            setups.append(Setup(f"{'Python' if pip else 'Node'}, {sdk}", installer, code, place))
    return setups


@contextmanager
def application(setup: Setup, key: str, base_port: int, directory: Path) -> Iterator[Application]:
    code = re.sub(r"\b740([02])\b", lambda port: str(base_port + int(port[1])), setup.code.replace("secret-…", key))
    code, count = PRINT.subn(LOOPS[setup.installer], code)
    assert count == 1, f"{count} lines of {setup.title} print the flag"
    command = [f"{setup.packages}/bin/python", "-c", code] if setup.installer == "pip" else ["node", "--eval", code]
    variables = {"MERIDIAN_SDK_KEY": key, "NODE_PATH": f"{setup.packages}/node_modules"}
    variables |= dict.fromkeys(["TMPDIR", "XDG_CACHE_HOME"], str(directory))
    process = subprocess.Popen(command, env=ENVIRONMENT | variables, text=True, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    with running(process):
        yield Application(process)
