"""The machines and shells in which a page is typed. All of it lives in the namespaces that run.py has made."""

import itertools
import os
import select
import shlex
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from harness import until
from harness.timers import ATTEMPT_TIMEOUT, COMMAND_DEADLINE, ELECTIONS, NO_ELECTIONS, PATIENCE_S, as_variables
from page import OPERATOR

HERE = Path(__file__).resolve().parent
OPERATOR_ADDRESS = "10.0.0.1"
# Longer than the waits of the commands themselves, so that their own message is seen.
COMMAND_TIMEOUT_S = 2 * PATIENCE_S

# Leaves a machine as the Debian package does.
INSTALL = """
hostname {name}
for tree in etc usr/bin; do
    mkdir -p {root}/upper/$tree {root}/scratch/$tree
    mount -t overlay overlay -o lowerdir=/$tree,upperdir={root}/upper/$tree,workdir={root}/scratch/$tree /$tree
done
mkdir {root}/var-lib
mount --bind {root}/var-lib /var/lib
rm -rf /etc/meridian /etc/hosts
cp {work}/hosts /etc/hosts
sed -i /^meridian:/d /etc/passwd /etc/group
echo meridian:x:740:740::/var/lib/meridian:/usr/sbin/nologin >>/etc/passwd
echo meridian:x:740: >>/etc/group
ln -sf {work}/bin/meridian /usr/bin/meridian
ip link set lo up
ip address add {address}/8 dev eth0
ip link set eth0 up
"""


class Skipped(Exception):
    """This machine cannot type the page."""


class Shell:
    def __init__(self, home: Path, variables: dict[str, str], unshare: list[str]):
        home.mkdir(parents=True)
        self.home = home
        self.exit_code = 0
        self.bash = subprocess.Popen(
            [*unshare, "bash", "--norc"],
            cwd=home,
            env=variables | {"HOME": str(home)},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            bufsize=0,
            # As after a login. The kernel shares a busy processor among sessions.
            start_new_session=True,
        )

    def enter(self, command: str, output: Path) -> int:
        """Runs the command in the shell itself, so that variables and jobs stay. `$?` is that of the last typed command."""
        line = f"(exit {self.exit_code}); eval {shlex.quote(command)} </dev/null >>{output} 2>&1; echo $?\n"
        self.bash.stdin.write(line.encode())
        has_ended = select.select([self.bash.stdout], [], [], COMMAND_TIMEOUT_S)[0]
        assert has_ended, f"`{command}` has not ended within {COMMAND_TIMEOUT_S} s:\n{output.read_text()}"
        code = self.bash.stdout.readline()
        assert code, f"`{command}` has ended the shell:\n{output.read_text()}"
        return int(code)


class Site:
    def __init__(
        self, binary: Path, work: Path, machines: dict[str, str], hosts: dict[str, str], wheels: Path, has_elections: bool = False
    ):
        if machines and Path("/proc/self/uid_map").read_text().split()[2] == "1":
            raise Skipped("machines with users of their own need root")
        self.work = work
        self.home = work / "home"
        self.jobs_file = work / "jobs"
        self.outputs = (work / f"output-{number}" for number in itertools.count())
        self.lay_out(binary, machines | hosts)
        tools = f"{work}/stand-ins:{Path(sys.executable).parent}"
        variables = {"LANG": "C.UTF-8", "PYTHONUNBUFFERED": "1", "MACHINES": str(work / "machines")}
        # Only nodes get the timers, because an agent refuses settings of Raft.
        timers = as_variables(ELECTIONS if has_elections else NO_ELECTIONS)
        variables |= COMMAND_DEADLINE | {"TIMERS": " ".join(map("=".join, timers.items()))}
        pip = {"PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(wheels), "PIP_DISABLE_PIP_VERSION_CHECK": "1", "PIP_COMPILE": "0"}
        path = {"PATH": f"{work}/bin:{tools}:{os.environ['PATH']}", "USER": "you"}
        self.shells = {OPERATOR: Shell(self.home, variables | ATTEMPT_TIMEOUT | pip | path, [])}
        self.run("ip link set lo up && ip link add name bridge type bridge && ip link set dev bridge up")
        self.run(f"ip address add {OPERATOR_ADDRESS}/8 dev bridge && mount --bind {work}/hosts /etc/hosts")
        for name, address in machines.items():
            self.add_machine(name, address, variables | {"PATH": f"{tools}:/usr/sbin:/usr/bin:/sbin:/bin"})

    def lay_out(self, binary: Path, addresses: dict[str, str]) -> None:
        for directory in ["bin", "stand-ins", "machines"]:
            (self.work / directory).mkdir(parents=True)
        # A mount, because the users of services may not reach the directory of the program.
        (self.work / "bin/meridian").touch()
        subprocess.run(["mount", "--bind", "--read-only", binary, self.work / "bin/meridian"], check=True)
        for program in ["scp", "ssh", "systemctl", "journalctl"]:
            (self.work / "stand-ins" / program).symlink_to(HERE / "stand_ins.py")
        names = {"localhost": "127.0.0.1"} | addresses
        (self.work / "hosts").write_text("".join(f"{address} {name}\n" for name, address in names.items()))
        self.jobs_file.touch()

    def add_machine(self, name: str, address: str, variables: dict[str, str]) -> None:
        root = self.work / "machines" / name
        shell = Shell(root / "home", variables | {"MACHINE": str(root)}, ["unshare", "--net", "--mount", "--uts"])
        self.shells[name] = shell
        # The shell is in its namespaces when it answers.
        self.run(f"echo $$ >{root}/pid", on=name)
        self.run(f"ip link add name {name} type veth peer name eth0 netns {shell.bash.pid}")
        self.run(f"ip link set dev {name} master bridge up")
        script = INSTALL.format(name=name, address=address, root=root, work=self.work)
        self.run(f"bash -e -c {shlex.quote(script)}", on=name)

    def run(self, command: str, on: str = OPERATOR) -> str:
        """Runs a command of a hook, which must succeed."""
        output = next(self.outputs)
        code = self.shells[on].enter(command, output)
        printed = output.read_text(errors="replace")
        assert code == 0, f"`{command}` exits with {code}:\n{printed}"
        return printed

    def open_terminal(self, command: str, on: str = OPERATOR) -> Path:
        """Starts a command that keeps running, and returns the file of its output."""
        terminal = self.work / f"terminal-{len(list(self.work.glob('terminal-*')))}"
        script = f"{command.replace('meridian dev', 'env $TIMERS meridian dev')}\ntouch {self.work}/ended"
        # The subshell keeps it out of the shell's jobs, so that `%1` is the first job of the page.
        self.shells[on].enter(f"(setsid bash -c {shlex.quote(script)} &)", terminal)
        return terminal

    def has_terminal_ended(self) -> bool:
        return (self.work / "ended").exists()

    def has_running_jobs(self) -> bool:
        return any(self.run("jobs -pr", on=name).strip() for name in self.shells)

    def until(self, what: str, holds: Callable[[], object]) -> None:
        def holds_while_running() -> object:
            assert not self.has_terminal_ended(), f"a command that must keep running has ended before: {what}"
            return holds()

        until(holds_while_running, what, interval_s=0.3)

    def jobs(self) -> str:
        return self.jobs_file.read_text(errors="replace")

    def power_off(self, machine: str) -> None:
        """Kills the services of a machine. Its shell and its network stay."""
        for file in (self.work / "machines" / machine).glob("*.pid"):
            self.run(f"systemctl kill --signal=KILL {file.stem} && systemctl stop {file.stem}", on=machine)

    def as_on_a_page(self, text: str) -> str:
        for name, shell in self.shells.items():
            text = text.replace(str(shell.home), "/home/you" if name == OPERATOR else "/root")
        return text

    def last_logs(self) -> str:
        logs = [self.jobs_file, *self.work.glob("terminal-*"), *sorted(self.work.glob("machines/*/*.log"))]
        tails = {log.relative_to(self.work): log.read_text(errors="replace").splitlines()[-6:] for log in logs}
        return "\n".join(f"{log}: {line[:300]}" for log, lines in tails.items() for line in lines)
