"""Runs a command for at most so long, and then ends all that it started. Usage: supervise.py SECONDS COMMAND…

The processes also end if this one gets SIGTERM, or if its parent dies. The exit code is the command's, or 1 after the limit.
"""

import ctypes
import os
import signal
import sys
import time
from contextlib import suppress
from pathlib import Path

PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36
# A chaos run needs this time to unmount and remove its disks.
GRACE_S = 30


def supervise(limit_s: int, command: list[str]) -> int:
    # Orphans become children of this process, so even a daemon in a session of its own is found.
    prctl = ctypes.CDLL(None).prctl
    prctl(PR_SET_CHILD_SUBREAPER, ctypes.c_ulong(1))
    prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGTERM))
    events = {signal.SIGCHLD, signal.SIGTERM, signal.SIGALRM}
    signal.pthread_sigmask(signal.SIG_BLOCK, events)
    # Python ignores these two signals, and the command would inherit that.
    child = os.posix_spawnp(command[0], command, os.environ, setsigmask=[], setsigdef=[signal.SIGPIPE, signal.SIGXFSZ])
    signal.alarm(limit_s)
    try:
        while (event := signal.sigwait(events)) == signal.SIGCHLD:
            if (code := reap().get(child)) is not None:
                return code
        if event == signal.SIGALRM:
            print(f"\nTIMEOUT after {limit_s} s", flush=True)
        return 1
    finally:
        end_descendants()


def reap() -> dict[int, int]:
    """The exit codes of the children that have ended."""
    codes = {}
    with suppress(ChildProcessError):
        while ended := os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG):
            codes[ended.si_pid] = ended.si_status if ended.si_code == os.CLD_EXITED else 1
    return codes


def end_descendants() -> None:
    signal_descendants(signal.SIGTERM)
    deadline = time.monotonic() + GRACE_S
    while descendants(os.getpid()):
        if time.monotonic() > deadline:
            signal_descendants(signal.SIGKILL)
        time.sleep(0.05)
        reap()


def signal_descendants(number: signal.Signals) -> None:
    for pid in descendants(os.getpid()):
        with suppress(ProcessLookupError):
            os.kill(pid, number)


def descendants(pid: int) -> list[int]:
    found = []
    # The process may end while it is read.
    with suppress(FileNotFoundError, ProcessLookupError):
        for task in Path(f"/proc/{pid}/task").iterdir():
            for child in map(int, (task / "children").read_text().split()):
                found += [child, *descendants(child)]
    return found


if __name__ == "__main__":
    sys.exit(supervise(int(sys.argv[1]), sys.argv[2:]))
