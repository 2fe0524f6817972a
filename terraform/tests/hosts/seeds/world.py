"""The machines, and the runner with its Terraform. It lives in namespaces that end with the seed."""

import hashlib
import json
import os
import re
import shlex
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
TERRAFORM = HERE.parents[2]
CLIENT = "10.0.0.2"
CHANGING_STEP = re.compile(r"\(local-exec\): .*(install the package|add node|drain node|vote|remove node|authority|new secrets)")


def run(*command: str | Path) -> str:
    return subprocess.run(command, check=True, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True).stdout


@contextmanager
def inputs(*lines: str) -> Iterator[None]:
    """Gives the module further inputs for a while."""
    file = Path("temporary_override.tf")
    file.write_text("\n".join(['module "cluster" {', *lines, "}\n"]))
    yield
    file.unlink()


@dataclass
class Outcome:
    passed: bool
    was_interrupted: bool
    has_stored: bool
    text: str


class World:
    def __init__(self, work: Path, program: Path, terraform: Path) -> None:
        self.work = work
        self.program = program
        self.tool = terraform
        self.machines = work / "machines"
        self.root = work / "root"
        self.directory = self.root / "cluster"
        run("mount", "-t", "tmpfs", "tmpfs", work)
        self.machines.mkdir()
        self.root.mkdir()
        os.chdir(self.root)
        os.environ.pop("TF_DATA_DIR", None)
        os.environ.update(MACHINES=str(self.machines), PATH=f"{HERE / 'runner'}:{os.environ['PATH']}")
        os.environ["XDG_CONFIG_HOME"] = str(work / "config")
        shutil.copy(HERE / "main.tf", self.root)
        run("ip", "link", "set", "lo", "up")
        run("ip", "link", "add", "wan", "address", "02:00:00:00:00:01", "up", "type", "bridge")
        run("ip", "address", "add", "10.0.0.1/8", "dev", "wan")
        self.on(CLIENT, "true")
        self.pack("first", "")
        self.pack("second", "# Another build.")
        self.pack("broken", '[ "$1" != serve ] || exit 1')

    def pack(self, name: str, line: str) -> None:
        tree = self.work / name
        (tree / "DEBIAN").mkdir(parents=True)
        (tree / "DEBIAN/control").write_text("Package: meridian\nVersion: 1\nArchitecture: all\nMaintainer: -\nDescription: -\n")
        wrapper = tree / "usr/bin/meridian"
        wrapper.parent.mkdir(parents=True)
        wrapper.write_text(f'#!/bin/sh\n{line}\nexec {shlex.quote(str(self.program))} "$@"\n')
        wrapper.chmod(0o755)
        run("dpkg-deb", "-Znone", "--build", tree, self.work / f"{name}.deb")

    def install_module(self, has_bastion: bool) -> None:
        shutil.copytree(TERRAFORM / "modules", self.work / "terraform/modules")
        run(self.tool, "init")
        os.environ["BOOTS_SLOWLY"] = "1"
        if has_bastion:
            run("ip", "address", "flush", "dev", "wan")

    def make_secrets(self, directory: Path) -> None:
        """Runs the manual's command."""
        shutil.rmtree(directory, ignore_errors=True)
        run(self.program, "init", directory, "--cluster-id=acme", "--node=1=any/a@localhost")

    @contextmanager
    def edge(self, directory: Path, addresses: list[str]) -> Iterator[None]:
        """Runs the edge of this directory on the client's machine, with these nodes as its upstream."""
        endpoints = ",".join(f"https://{address}:7400" for address in addresses)
        command = [*self.as_client(), "edge", f"--config={directory}/edge.toml"]
        variables = {"MERIDIAN_UPSTREAM__ENDPOINTS": endpoints, "MERIDIAN_DATA_DIR": str(directory / "data")}
        with subprocess.Popen(command, env=os.environ | variables) as process:
            try:
                yield
            finally:
                process.terminate()

    def as_client(self) -> list[str]:
        return ["nsenter", "--net", "--target", self.file(CLIENT, "pid").strip(), str(self.program)]

    def rename_module(self, old: str, new: str) -> None:
        for file in self.root.glob("*.tf"):
            file.write_text(file.read_text().replace(f'module "{old}"', f'module "{new}"'))
        run(self.tool, "init")

    def on(self, address: str, command: str) -> str:
        return run("ssh", address, command)

    def alive(self) -> list[str]:
        return [pid.parent.name for pid in self.machines.glob("*/pid")]

    def runs_node(self, address: str) -> bool:
        return ":1CE8 00000000:0000 0A" in Path(f"/proc/{int(self.file(address, 'pid'))}/net/tcp").read_text()

    def file(self, address: str, name: str) -> str:
        path = self.machines / address / name
        return path.read_text() if path.exists() else ""

    def destroy(self, address: str) -> None:
        home = self.machines / address
        if address in self.alive():
            pid = int(self.file(address, "pid"))
            run("ip", "link", "delete", f"port-{pid}")
            self.on(address, "! systemctl is-active || kill -KILL $(</run/node.pid); systemctl stop 2>/dev/null")
            os.kill(pid, signal.SIGKILL)
            home.rename(self.work / f"destroyed-{pid}")
        home.mkdir(exist_ok=True)
        (home / "gone").touch()

    def install_again(self, address: str) -> None:
        self.destroy(address)
        shutil.rmtree(self.machines / address)

    def state(self) -> Any:
        file = Path("terraform.tfstate")
        return json.loads(file.read_text()) if file.exists() else None

    def servers(self) -> set[str]:
        """The cloud's machines that Terraform has not destroyed, with their addresses as main.tf derives them."""
        servers = [it for resource in self.state()["resources"] if resource["name"] == "server" for it in resource["instances"]]
        hashes = [hashlib.md5(server["attributes"]["id"].encode()).digest() for server in servers]
        return {"10." + ".".join(str(1 + byte % 250) for byte in digest[:3]) for digest in hashes}

    def terraform(self, *arguments: str, stop: str | None = None, patience: int = 0) -> Outcome:
        command = [str(self.tool), *arguments, "-input=false", "-no-color"]
        print("$", *command)
        lines = []
        before = self.state()
        began = time.monotonic()
        was_interrupted = False
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, process_group=0) as process:
            for line in process.stdout or []:
                lines.append(line)
                print(f"{time.monotonic() - began:5.1f}", line, end="")
                patience -= bool(CHANGING_STEP.search(line))
                if stop and patience == 0 and not was_interrupted:
                    was_interrupted = True
                    os.killpg(process.pid, signal.Signals[stop])
        return Outcome(process.returncode == 0, was_interrupted, self.state() != before, " ".join("".join(lines).split()))

    def meridian(self, secrets: Path, addresses: list[str], *arguments: str) -> Any:
        """Runs a command on a client's machine. Returns None if it prints no result."""
        endpoints = ",".join(f"https://{address}:7400" for address in addresses)
        command = [*self.as_client(), *arguments]
        options = [
            f"--endpoints={endpoints}",
            f"--ca={secrets}/ca.pem",
            f"--token-file={secrets}/operator-token",
            "--output=json",
        ]
        return json.loads(subprocess.run(command + options, check=False, stdout=subprocess.PIPE).stdout or "null")
