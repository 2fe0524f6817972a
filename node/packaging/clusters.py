"""Starts clusters from the Compose file and from the chart, and follows docs/operations/kubernetes.md.

Usage: clusters.py BINARY, in the namespaces that check.sh creates.
"""

import json
import os
import re
import shutil
import ssl
import subprocess
import sys
from pathlib import Path
from urllib.request import HTTPSHandler, ProxyHandler, build_opener

import yaml
from containers import PROGRAM, USER, Containers, prepare
from manifests import NAMESPACE, RELEASE, SIDECAR, of_kind, render

HERE = Path(__file__).parent
RUNBOOK = (HERE / "../../docs/operations/kubernetes.md").read_text()
HEALTHY = ["status", "--wait", "healthy", "--timeout", "90s"]
# Kubelets do not verify certificates.
HTTP = build_opener(ProxyHandler({}), HTTPSHandler(context=ssl._create_unverified_context()))


def run_compose(containers):
    services = yaml.safe_load((HERE / "compose.yaml").read_text())["services"]
    init = services.pop("init")

    def mounts(service):
        return {volume.split(":")[1]: volume.split(":")[0] for volume in service["volumes"]}

    made = json.loads(containers.run("init", [*init["command"], "--output=json"], mounts(init), {}))
    for name, service in services.items():
        containers.serve(name, service["command"], mounts(service), service["environment"])

    def execute(command, code=0):
        environment = service["environment"] | {"MERIDIAN_TOKEN": made["operator_token"]}
        return containers.run(name, command, mounts(service), environment, code)

    execute(HEALTHY)
    of_compose = service["healthcheck"]["test"][2:]
    of_image = json.loads(re.findall(r"HEALTHCHECK .* CMD (.*)", (HERE / "Dockerfile").read_text())[0])[1:]
    execute(of_compose)
    scrape(containers, list(services), containers.volume("cluster") / "cluster/ca.pem")
    execute(["drain", "--region", name, "--no-wait"])
    containers.until("the node drains", lambda: re.search(r"\bdrain(ing|ed)\b", execute(["status"])))
    assert "drain" in execute(of_compose, code=1)
    execute(of_image)
    containers.stop(services)
    print("Compose: a drained node is live and not ready")


def scrape(containers, hosts, authority):
    """Runs the jobs of prometheus.yml, with a list of targets in place of each discovery."""
    if not shutil.which("prometheus"):
        print("SKIPPED the scrape jobs: prometheus is not installed")
        return
    directory = containers.volume("prometheus")
    shutil.copy(authority, directory / "meridian-ca.pem")
    jobs = yaml.safe_load((HERE / "prometheus.yml").read_text())["scrape_configs"]
    pod = {"__meta_kubernetes_pod_label_app_kubernetes_io_name": "meridian", "__meta_kubernetes_pod_container_port_name": "admin"}
    for job in jobs:
        for discovery, labels in [("kubernetes_sd_configs", pod), ("ec2_sd_configs", {})]:
            if job.pop(discovery, None):
                job["static_configs"] = [{"targets": [f"{containers.addresses[it]}:7403" for it in hosts], "labels": labels}]
    (directory / "prometheus.yml").write_text(json.dumps({"global": {"scrape_interval": "2s"}, "scrape_configs": jobs}))
    with open(containers.work / "prometheus.log", "w") as log:
        command = ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data"]
        containers.running["prometheus"] = subprocess.Popen(command, cwd=directory, stderr=log)
    url = "http://127.0.0.1:9090/api/v1/query?query=meridian_ready"
    containers.until("each job scrapes", lambda: len(json.load(HTTP.open(url))["data"]["result"]) == len(jobs) * len(hosts))
    containers.stop(["prometheus"])


def host_of(pod):
    return f"{pod}.{RELEASE}-peers.{NAMESPACE}.svc"


class Release:
    """Does the work of Helm, the controllers and the kubelet. Secrets, ConfigMaps and claims are volumes of their name."""

    def __init__(self, containers, values):
        self.containers = containers
        self.values = values

    def create(self, name, files):
        """Creates a Secret or a ConfigMap from a mapping of paths to texts."""
        for key, text in files.items():
            path = self.containers.volume(name) / key
            path.parent.mkdir(exist_ok=True)
            path.write_text(text)
            os.chown(path, 0, USER)
            path.chmod(0o440)

    def container(self, pod, spec):
        """Returns the command, the mounts and the environment of a pod."""
        (container,) = spec["containers"]
        names = {}
        for volume in spec["volumes"]:
            for kind, key in [("secret", "secretName"), ("configMap", "name"), ("persistentVolumeClaim", "claimName")]:
                if kind in volume:
                    names[volume["name"]] = volume[kind][key]
            for source in volume.get("projected", {}).get("sources", []):
                secret = read_files(self.containers.volume(source["secret"]["name"]))
                self.create(f"{volume['name']}-{pod}", {it["path"]: secret[it["key"]] for it in source["secret"]["items"]})
        mounts = {it["mountPath"]: names.get(it["name"], f"{it['name']}-{pod}") for it in container["volumeMounts"]}
        environment = {it["name"]: it.get("value", pod) for it in container["env"]}
        for source in container.get("envFrom", []):
            environment |= read_files(self.containers.volume(source["secretRef"]["name"]))
        return [word.replace("$(POD_NAME)", pod) for word in container["args"]], mounts, environment

    def upgrade(self, **values):
        """Starts and stops pods, and waits for their probes."""
        pods = {
            f"{it['metadata']['name']}-{ordinal}": it["spec"]["template"]["spec"]
            for it in of_kind(render(self.values | values), "StatefulSet", "Deployment")
            for ordinal in range(it["spec"]["replicas"])
        }
        self.containers.stop(self.containers.running.keys() - map(host_of, pods))
        for pod, spec in pods.items():
            if host_of(pod) not in self.containers.running:
                self.containers.serve(host_of(pod), *self.container(pod, spec))
        for pod, spec in pods.items():
            (container,) = spec["containers"]
            ports = {port["name"]: port["containerPort"] for port in container["ports"]}
            for probe in [container["livenessProbe"]["httpGet"], container["readinessProbe"]["httpGet"]]:
                url = f"{probe['scheme'].lower()}://{host_of(pod)}:{ports[probe['port']]}{probe['path']}"
                self.containers.until(url, lambda url=url: HTTP.open(url, timeout=10))

    def offline(self, node, args, code=0):
        (job,) = of_kind(render(self.values | {"stopped": True, "offline": {"node": node, "args": args}}), "Job")
        return self.containers.run("job", *self.container("job", job["spec"]["template"]["spec"]), code)


def read_files(directory):
    return {path.name: path.read_text() for path in directory.iterdir()}


def check_sidecar(release: Release, endpoint: str, document: str) -> None:
    """Starts the agent of the chart's example on the cache of its last run, and reads as its application does."""
    containers, spec = release.containers, SIDECAR["spec"]["template"]["spec"]
    (agent,) = spec["initContainers"]
    command, mounts, environment = release.container("shop", spec | {"containers": [agent]})
    containers.serve("shop", command, mounts, environment | {"MERIDIAN_ENDPOINTS": endpoint})

    def run(*words: str) -> str:
        process = containers.start("shop", words, {}, {"MERIDIAN_TOKEN": environment["MERIDIAN_SDK_KEY"]}, stdout=subprocess.PIPE)
        output: str = process.communicate()[0].decode()
        return output if process.returncode == 0 else ""

    containers.until("the agent's probe succeeds", lambda: run(*agent["startupProbe"]["exec"]["command"][1:]))
    containers.until(f"the agent serves {document}", lambda: run("get", "shop/live") == document)
    containers.stop(["shop"])


def run_chart(containers):
    regions = [{"name": "us-east", "nodes": [1]}, {"name": "eu-west", "nodes": [2]}, {"name": "ap-south", "voters": [3]}]
    pods = {1: "meridian-us-east-0", 2: "meridian-eu-west-0", 3: "meridian-node-3-0", 4: "meridian-node-4-0"}
    values = {
        "regions": regions,
        "allowUnplacedRegions": True,
        "edges": {"clusterId": "acme"},
        "envFrom": [{"secretRef": {"name": "meridian-secrets"}}],
        "extraVolumes": [{"name": "backups", "persistentVolumeClaim": {"claimName": "backups"}}],
        "extraVolumeMounts": [{"name": "backups", "mountPath": "/mnt"}],
    }
    release, work = Release(containers, values), containers.volume("operator")
    environment = {"MERIDIAN_ENDPOINTS": f"https://{host_of(pods[1])}:7400", "MERIDIAN_CA": "cluster/ca.pem"}

    def meridian(*words):
        return subprocess.check_output([PROGRAM, *words], cwd=work, env=environment | {"MERIDIAN_DEADLINE": "60s"}, text=True)

    def publish(document):
        (work / "document.json").write_text(document)
        meridian("publish", "shop/live", "document.json", "--format=json")

    def serves(document, *flags):
        containers.until(f"{document} is served", lambda: meridian("get", "shop/live", *flags) == document)

    founders = [f"--node={node}={region['name']}/a@{host_of(pods[node])}" for node, region in enumerate(regions, 1)]
    made = json.loads(
        meridian("init", "cluster", "--cluster-id=acme", "--join-token", "--profile=wan", *founders, "--output=json")
    )
    environment["MERIDIAN_TOKEN"] = made["operator_token"]
    release.create("meridian-secrets", {"MERIDIAN_JOIN__TOKEN": made["join_token"]})
    for node in [1, 2, 3]:
        release.create(f"meridian-node-{node}", read_files(work / f"cluster/node-{node}"))
    # Each pod of the first install becomes ready with these Secrets alone.
    Release(containers, yaml.safe_load((work / "cluster/values.yaml").read_text())).upgrade()
    assert containers.running.keys() == {host_of(pods[node]) for node in [1, 2, 3]}, "the values of init run other pods"
    meridian("project", "create", "shop")
    meridian("env", "create", "shop/live")
    publish("1")
    key = meridian("key", "create", "shop/live").strip()

    edge = host_of("meridian-us-east-edge-0")
    meridian("init", "cluster", f"--add=1=us-east/a@{edge}", "--role=edge")
    (add,) = re.findall(r"`meridian (init \S+ --add \S+)`", RUNBOOK)
    meridian(*add.replace(".config.svc", f".{NAMESPACE}.svc").split())
    release.create("meridian-node-4", read_files(work / "cluster/node-4"))
    token = meridian("operator", "create", "edges", "--role=edge")
    release.create("meridian-edge", read_files(work / "cluster/edge-1") | {"token": token})
    regions[0] |= {"learners": [4], "edges": 1}
    release.upgrade()
    backup = containers.volume("backups") / "acme.backup"
    containers.until("a backup is taken", lambda: meridian("backup", backup))
    os.chown(backup, USER, USER)
    release.create("meridian-ca", {"ca.pem": (work / "cluster/ca.pem").read_text()})
    release.create("shop-sdk-key", {"MERIDIAN_SDK_KEY": key})
    check_sidecar(release, f"https://{edge}:7404", "1")
    print("chart: voters, a learner, an edge and a sidecar are ready")

    release.upgrade(stopped=True)
    serves("1", f"--endpoints=https://{edge}:7404", f"--token={key}")
    check_sidecar(release, environment["MERIDIAN_ENDPOINTS"], "1")
    for pod in pods.values():
        shutil.rmtree(containers.volume(f"data-{pod}"))
        (containers.volume(f"data-{pod}") / "lost+found").mkdir(mode=0o700)
    release.offline(1, ["restore", "/mnt/acme.backup"])
    release.upgrade(environment={"MERIDIAN_JOIN__SEEDS": f"{host_of(pods[1])}:7401"})
    containers.until("three nodes vote", lambda: meridian("member", "list", "--output=json").count('"learner"') == 1)
    serves("1")
    meridian("reconcile", "--waive", "--yes")
    print("chart: all volumes were lost and restored")

    # The learner stops first, so that node 1 has the longer log.
    containers.stop([host_of(pods[4])])
    publish("2")
    serves("2")
    release.upgrade(stopped=True)
    inspect, recover = (args.split(",") for args in re.findall(r"\$ offline \d (recover[^ \n]*)", RUNBOOK))
    release.create("meridian-survivors", {"4.json": release.offline(4, inspect)})
    (phrase,) = re.findall('--confirm "(.*)"', release.offline(1, recover, code=1))
    release.offline(1, [*recover, f"--confirm={phrase}"])
    release.upgrade(regions=[{"name": "us-east", "nodes": [1], "edges": 1}])
    serves("2")
    meridian("reconcile", "--waive", "--yes")
    publish("3")
    check_sidecar(release, environment["MERIDIAN_ENDPOINTS"], "3")
    containers.stop(list(containers.running))
    print("chart: a majority was lost and recovered")


if __name__ == "__main__":
    prepare(sys.argv[1])
    engine = Containers()
    run_compose(engine)
    run_chart(engine)
