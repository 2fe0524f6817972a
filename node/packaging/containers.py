"""Tests the chart and the Compose file without a container engine.

containers.py check        the chart by Helm's own engine, its manifests by the schemas of Kubernetes
containers.py run BINARY   runs the commands of both as processes, each with its volumes, and waits for a healthy cluster

`run` mounts things and takes addresses of loopback: check.sh gives it namespaces of its own.
"""

import json
import os
import shutil
import ssl
import subprocess
import sys
import tempfile
import urllib.request
from pathlib import Path

import helm_python as helm
import kubernetes_validate
import yaml

HERE = Path(__file__).parent
CHART = HERE / "chart"
KUBERNETES = ["1.27", "1.37"]
RELEASE, NAMESPACE = "meridian", "default"
# Must match the Dockerfile.
USER = 65532


def manifests(values=None):
    rendered = helm.Chart.load(CHART).render(values, name=RELEASE, namespace=NAMESPACE)
    texts = (text for path, text in rendered.items() if path.endswith(".yaml"))
    return [manifest for text in texts for manifest in yaml.safe_load_all(text) if manifest]


def check():
    report = helm.lint(CHART, strict=True)
    assert not report["errors"], report
    everything = {
        "regions": [{"name": "a", "nodes": [7, 9], "nodeSelector": {"disk": "fast"}}],
        "tls": False,
        "environment": {"MERIDIAN_LOG__FORMAT": "json"},
        "imagePullSecrets": [{"name": "registry"}],
        "podAnnotations": {"team": "config"},
        "priorityClassName": "high",
        "storage": {"size": "1Gi", "className": "fast"},
        "tolerations": [{"key": "config", "operator": "Exists"}],
    }
    for values in [None, everything]:
        made = manifests(values)
        pods = [m["spec"]["template"]["metadata"]["labels"] for m in made if m["kind"] == "StatefulSet"]
        for manifest in made:
            for version in KUBERNETES:
                kubernetes_validate.validate(manifest, version, strict=True)
            selector = manifest["spec"]["selector"]
            selector = selector.get("matchLabels", selector)
            assert any(selector.items() <= labels.items() for labels in pods), f"selects no pod: {manifest}"
    print(f"{len(made)} manifests of the chart are valid")


class Containers:
    """Processes that see their volumes where a container would, and one another by name."""

    def __init__(self, binary, names):
        self.binary = binary
        self.work = Path(tempfile.mkdtemp())
        self.work.chmod(0o755)
        # Not a loopback address, because there the admin listener does not use TLS.
        self.addresses = {name: f"10.0.0.{number}" for number, name in enumerate(names, 1)}
        for address in self.addresses.values():
            subprocess.run(["ip", "address", "replace", address, "dev", "lo"], check=True)
        lines = ["127.0.0.1 localhost"] + [f"{address} {name}" for name, address in self.addresses.items()]
        Path("/etc/hosts").write_text("\n".join(lines) + "\n")
        self.running = []

    def volume(self, name):
        path = self.work / name
        path.mkdir(exist_ok=True)
        os.chown(path, USER, USER)
        return path

    def start(self, command, mounts, environment=(), name=None, **options):
        """`mounts`: where each volume is seen."""
        # The volumes themselves are in /tmp, which is therefore covered last.
        targets = sorted(mounts, key=lambda target: target == "/tmp")
        binds = [word for target in targets for word in (str(self.volume(mounts[target])), target)]
        script = 'while [ "$1" != -- ]; do mount --bind "$1" "$2"; shift 2; done; shift; exec "$@"'
        user = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "--no-new-privs"]
        words = ["unshare", "--mount", "sh", "-ec", script, "sh", *binds, "--", *user, self.binary, *command]
        # They share one network: each listens on an address of its own.
        listens = {}
        if name:
            for port, listener in enumerate(["GRPC", "PEER", "HTTP", "ADMIN"], 7400):
                listens[f"MERIDIAN_LISTEN__{listener}"] = f"{self.addresses[name]}:{port}"
        return subprocess.Popen(words, env=dict(environment) | listens | {"PATH": os.environ["PATH"]}, **options)

    def serve(self, name, command, mounts, environment=()):
        with open(self.work / f"{name}.log", "w") as log:
            self.running.append(self.start(command, mounts, environment, name, stderr=log))

    def ask(self, command, mounts, environment=()):
        asked = self.start(command, mounts, environment, stdout=subprocess.PIPE, text=True)
        said, _ = asked.communicate(timeout=120)
        if asked.returncode != 0:
            logs = "".join(f"{log}:\n{log.read_text()[-2000:]}" for log in self.work.glob("*.log"))
            sys.exit(f"{command} ended with {asked.returncode}\n{logs}")
        return said

    def stop(self):
        for node in self.running:
            node.terminate()
        codes = [node.wait(timeout=30) for node in self.running]
        assert codes == [0] * len(codes), f"nodes ended with {codes}"
        shutil.rmtree(self.work)


HEALTHY = ["status", "--wait", "healthy", "--timeout", "90s"]


def run_compose(binary):
    services = yaml.safe_load((HERE / "compose.yaml").read_text())["services"]
    init = services.pop("init")
    containers = Containers(binary, services)

    def mounts(service):
        return {volume.split(":")[1]: volume.split(":")[0] for volume in service["volumes"]}

    made = json.loads(containers.ask([*init["command"], "--output=json"], mounts(init)))
    for name, service in services.items():
        containers.serve(name, service["command"], mounts(service), service["environment"])
    first = next(iter(services.values()))
    token = {"MERIDIAN_TOKEN": made["operator_token"]}
    print(containers.ask(HEALTHY, mounts(first), first["environment"] | token), end="")
    containers.stop()


def run_chart(binary):
    sets = [manifest for manifest in manifests() if manifest["kind"] == "StatefulSet"]
    pods = {}
    for stateful_set in sets:
        spec, name = stateful_set["spec"], stateful_set["metadata"]["name"]
        volumes = {volume["name"]: volume for volume in spec["template"]["spec"]["volumes"]}
        secrets = [source["secret"] for source in volumes["nodes"]["projected"]["sources"]]
        for ordinal, secret in zip(range(spec["replicas"]), secrets, strict=True):
            pods[f"{name}-{ordinal}"] = (spec, secret)
    full = {pod: f"{pod}.{spec['serviceName']}.{NAMESPACE}.svc" for pod, (spec, _) in pods.items()}
    containers = Containers(binary, full.values())
    ids = {pod: secret["name"].removeprefix(f"{RELEASE}-node-") for pod, (_, secret) in pods.items()}
    regions = {pod: spec["selector"]["matchLabels"]["meridian/region"] for pod, (spec, _) in pods.items()}
    nodes = [f"--node={ids[pod]}={regions[pod]}/a@{full[pod]}" for pod in pods]
    files = {"/etc/meridian": "files"}
    init = ["init", "/etc/meridian/cluster", "--cluster-id=chart", *nodes, "--output=json"]
    made = json.loads(containers.ask(init, files))
    cluster = containers.volume("files") / "cluster"
    for pod, (spec, secret) in pods.items():
        # The Secret has the files of the node's directory.
        for item in secret["items"]:
            seen = containers.volume(f"{pod}-nodes") / item["path"]
            seen.parent.mkdir(exist_ok=True)
            shutil.copy(cluster / f"node-{ids[pod]}" / item["key"], seen)
            os.chown(seen, USER, USER)
        container = spec["template"]["spec"]["containers"][0]
        command = [word.replace("$(POD_NAME)", pod) for word in container["args"]]
        mounts = {mount["mountPath"]: f"{pod}-{mount['name']}" for mount in container["volumeMounts"]}
        containers.serve(full[pod], command, mounts)
    shown = {
        "MERIDIAN_ENDPOINTS": ",".join(f"https://{name}:7400" for name in full.values()),
        "MERIDIAN_CA": "/etc/meridian/cluster/ca.pem",
        "MERIDIAN_TOKEN": made["operator_token"],
    }
    print(containers.ask(HEALTHY, files, shown), end="")
    # Kubelets do not verify certificates.
    unverified = ssl._create_unverified_context()
    for pod, (spec, _) in pods.items():
        container = spec["template"]["spec"]["containers"][0]
        for probe in [container["livenessProbe"]["httpGet"], container["readinessProbe"]["httpGet"]]:
            url = f"{probe['scheme'].lower()}://{full[pod]}:7403{probe['path']}"
            assert urllib.request.urlopen(url, context=unverified, timeout=10).status == 200, url
    containers.stop()


def run(binary):
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    layers = Path(tempfile.mkdtemp())
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", layers], check=True)
    # Keeps files in these directories private to this namespace.
    for number, directory in enumerate(["/etc", "/var/lib"]):
        upper, spare = layers / f"{number}-upper", layers / f"{number}-spare"
        upper.mkdir()
        spare.mkdir()
        layered = f"lowerdir={directory},upperdir={upper},workdir={spare}"
        subprocess.run(["mount", "-t", "overlay", "-o", layered, "overlay", directory], check=True)
        Path(directory, "meridian").mkdir()
    # Where no volume covers it.
    program = Path("/etc/meridian-binary")
    program.touch()
    subprocess.run(["mount", "--bind", binary, program], check=True)
    run_compose(str(program))
    run_chart(str(program))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["check"]:
            check()
        case ["run", binary]:
            run(binary)
        case _:
            sys.exit(__doc__)
