#!/usr/bin/env python3
"""Stands in for ssh, scp, systemctl and journalctl on the machines of a page. Links with these names lead here.

systemctl reads the package's real units: their command, user, variables and state directory. It neither sandboxes a service
nor restarts it. node/packaging/deb_test.sh tests the units under systemd.
"""

import argparse
import os
import pwd
import re
import shlex
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

UNITS = Path(__file__).resolve().parents[2] / "packaging/systemd"
DYNAMIC_USER = 61184


def machine_at(destination: str) -> Path:
    host = destination.removeprefix("root@")
    for address, name in map(str.split, Path("/etc/hosts").read_text().splitlines()):
        machine = Path(os.environ["MACHINES"], name)
        if host in (address, name) and machine.exists():
            return machine
    sys.exit(f"ssh: the page has no machine {host}")


def ssh(destination: str, *command: str) -> None:
    machine = machine_at(destination)
    pid = (machine / "pid").read_text().strip()
    variables = dict(entry.split("=", 1) for entry in Path(f"/proc/{pid}/environ").read_text().split("\0") if entry)
    enter = ["nsenter", "--target", pid, "--net", "--mount", "--uts"]
    os.execvpe("nsenter", [*enter, "bash", "-c", f"cd; {' '.join(command)}"], variables)


def scp(*words: str) -> None:
    def local(word: str) -> str:
        destination, is_remote, path = word.partition(":")
        if not is_remote:
            return word
        machine = machine_at(destination)
        return f"/proc/{(machine / 'pid').read_text().strip()}/root{os.path.join(machine, 'home', path)}"

    os.execvp("cp", ["cp", *map(local, words)])


class Service:
    def __init__(self, name: str):
        if "MACHINE" not in os.environ:
            sys.exit("services run on the page's machines: use a prompt such as `node-1# `")
        self.name = name.removesuffix(".service")
        template, at, instance = self.name.partition("@")
        unit = (UNITS / f"{template}{at}.service").read_text().replace("%i", instance).replace("%S", "/var/lib")
        self.settings = dict(re.findall(r"(?m)^(\w+)=(.*)", unit))
        self.pid_file = Path(os.environ["MACHINE"], f"{self.name}.pid")
        self.log = self.pid_file.with_suffix(".log")

    def signal(self, number: int) -> bool:
        try:
            os.kill(int(self.pid_file.read_text()), number)
        except (FileNotFoundError, ProcessLookupError):
            return False
        return True

    def variables(self) -> dict[str, str]:
        variables = dict(word.split("=") for word in os.environ["TIMERS"].split()) if self.name == "meridian" else {}
        file = self.settings["EnvironmentFile"]
        if not file.startswith("-") or os.path.exists(file[1:]):
            variables |= re.findall(r"(?m)^(\w+)=(.*)", Path(file.removeprefix("-")).read_text())
        return variables

    def start(self) -> None:
        if self.signal(0):
            return
        user = pwd.getpwnam(self.settings["User"]).pw_uid if "User" in self.settings else DYNAMIC_USER
        if state := self.settings.get("StateDirectory"):
            Path("/var/lib", state).mkdir(mode=0o700, parents=True, exist_ok=True)
            if Path("/var/lib", state).stat().st_uid != user:
                subprocess.run(["chown", "--recursive", f"{user}:{user}", f"/var/lib/{state}"], check=True)
        variables = self.variables()
        command = shlex.split(self.settings["ExecStart"].replace("$OPTIONS", variables.get("OPTIONS", "")))
        address = self.pid_file.with_suffix(".notify")
        address.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notices, self.log.open("a") as log:
            notices.bind(str(address))
            address.chmod(0o666)
            variables["NOTIFY_SOCKET"] = str(address)
            as_user = {"user": user, "group": user, "extra_groups": [], "umask": 0o077, "cwd": "/", "start_new_session": True}
            process = subprocess.Popen(command, env=variables, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **as_user)
            self.pid_file.write_text(str(process.pid))
            if self.settings["Type"] == "notify":
                self.await_readiness(process, notices)
            # The service goes on reporting, and warns if the socket has no reader.
            notices.setblocking(True)
            subprocess.Popen(["cat"], stdin=notices, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def await_readiness(self, process: subprocess.Popen, notices: socket.socket) -> None:
        notices.settimeout(0.1)
        while process.poll() is None:
            try:
                if b"READY=1" in notices.recv(4096):
                    return
            except TimeoutError:
                continue
        sys.exit(f"Job for {self.name}.service failed because the control process exited with error code.")

    def stop(self) -> None:
        self.signal(signal.SIGTERM)
        while self.signal(0):
            time.sleep(0.05)
        self.pid_file.unlink(missing_ok=True)


def systemctl(*words: str) -> None:
    parser = argparse.ArgumentParser(prog="systemctl")
    parser.add_argument("verb", choices=["start", "stop", "restart", "reload", "kill", "is-active", "enable", "disable"])
    parser.add_argument("service", type=Service)
    parser.add_argument("--now", action="store_true")
    parser.add_argument("--signal", default="TERM")
    parser.add_argument("--kill-who")
    args = parser.parse_args(words)
    service = args.service
    verb = {"enable": "start", "disable": "stop"}.get(args.verb, args.verb) if args.now else args.verb
    if verb in ("stop", "restart"):
        service.stop()
    if verb in ("start", "restart"):
        service.start()
    if verb == "kill":
        service.signal(signal.Signals[f"SIG{args.signal}"])
    if verb == "reload" and not service.signal(signal.SIGHUP):
        sys.exit(f"{service.name}.service is not active, cannot reload.")
    if verb == "is-active":
        is_active = service.signal(0)
        print("active" if is_active else "inactive")
        sys.exit(0 if is_active else 3)


def journalctl(*words: str) -> None:
    parser = argparse.ArgumentParser(prog="journalctl")
    parser.add_argument("--unit", "-u", type=Service, required=True)
    parser.add_argument("--lines", "-n", type=int, default=0)
    parser.add_argument("--grep", "-g", default="")
    parser.add_argument("--output", "-o", choices=["cat"])
    args = parser.parse_args(words)
    lines = [line for line in args.unit.log.read_text().splitlines() if re.search(args.grep, line)]
    print(*lines[-args.lines :], sep="\n")


{"ssh": ssh, "scp": scp, "systemctl": systemctl, "journalctl": journalctl}[Path(sys.argv[0]).name](*sys.argv[1:])
