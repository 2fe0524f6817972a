"""Runs commands as containers would: as the image's user, with their own volumes and network, on a read-only root.

It mounts file systems and creates interfaces, so check.sh gives it namespaces of its own.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from harness import Failed, until

# Must match the Dockerfile.
USER = 65532
# No volume covers this path.
PROGRAM = "/etc/meridian-binary"


def ip(line):
    subprocess.run(["ip", *line.split()], check=True)


def prepare(binary):
    """Makes /etc and /run private, and creates the bridge that connects the containers."""
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    for directory in ["/etc", "/var/lib"]:
        layers = f"lowerdir={directory},upperdir={tempfile.mkdtemp(dir='/run')},workdir={tempfile.mkdtemp(dir='/run')}"
        subprocess.run(["mount", "-t", "overlay", "-o", layers, "overlay", directory], check=True)
        Path(directory).chmod(0o755)
    Path(PROGRAM).touch()
    subprocess.run(["mount", "--bind", binary, PROGRAM], check=True)
    Path("/etc/hosts").write_text("127.0.0.1 localhost\n")
    # Without a fixed hardware address, a bridge changes it when a container connects.
    ip("link add hub address 02:00:00:00:00:01 type bridge")
    for line in ["link set lo up", "address add 10.0.0.254/24 dev hub", "link set hub up"]:
        ip(line)


class Containers:
    def __init__(self):
        # Volumes are in memory, because slow syncs on a busy disk prevent elections.
        self.work = Path(tempfile.mkdtemp(dir="/run"))
        self.addresses = {}
        self.running = {}

    def volume(self, name):
        path = self.work / name
        path.mkdir(exist_ok=True)
        os.chown(path, USER, USER)
        return path

    def connect(self, host):
        """Gives a host its network namespace, address and DNS name."""
        number = len(self.addresses) + 1
        self.addresses[host] = f"10.0.0.{number}"
        ip(f"netns add {host}")
        ip(f"link add port{number} master hub up type veth peer name eth0 netns {host}")
        for line in ["link set lo up", f"address add 10.0.0.{number}/24 dev eth0", "link set eth0 up"]:
            ip(f"-netns {host} {line}")
        with open("/etc/hosts", "a") as hosts:
            hosts.write(f"10.0.0.{number} {host}\n")

    def start(self, host, command, mounts, environment, **options):
        """`mounts` has the volume for each path."""
        if host not in self.addresses:
            self.connect(host)
        binds = [word for target in sorted(mounts) for word in (str(self.volume(mounts[target])), target)]
        script = 'while [ "$1" != -- ]; do mount --mkdir --bind "$1" "$2"; shift 2; done; shift; '
        script += 'mount -o remount,bind,ro /; exec "$@"'
        user = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "--no-new-privs"]
        # `ip netns exec` also creates a mount namespace.
        words = ["ip", "netns", "exec", host, "sh", "-ec", script, "sh", *binds, "--", *user, PROGRAM, *command]
        return subprocess.Popen(words, env=environment | {"PATH": os.environ["PATH"]}, stdin=subprocess.DEVNULL, **options)

    def serve(self, host, command, mounts, environment):
        with open(self.work / f"{host}.log", "w") as log:
            self.running[host] = self.start(host, command, mounts, environment, stderr=log)

    def run(self, host, command, mounts, environment, code=0):
        """Returns stdout and stderr together, as the log of a container has them."""
        process = self.start(host, command, mounts, environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        log, _ = process.communicate(timeout=120)
        if process.returncode != code:
            self.fail(f"{command} ended with {process.returncode}: {log}")
        return log

    def stop(self, hosts):
        processes = [self.running.pop(host) for host in hosts]
        for process in processes:
            process.terminate()
        if any(process.wait(timeout=30) for process in processes):
            self.fail(f"one of {hosts} did not stop in order")

    def until(self, what, holds):
        """Also retries after a failed request or command."""
        try:
            until(holds, what, timeout_s=90, interval_s=0.3, despite=(OSError, subprocess.CalledProcessError))
        except Failed as failure:
            self.fail(str(failure))

    def fail(self, why):
        sys.exit("".join(f"{log.name}:\n{log.read_text()[-1500:]}" for log in self.work.glob("*.log")) + why)
