"""Renders the chart with Helm's own engine, and holds its manifests to the schemas of Kubernetes and to each other."""

from pathlib import Path
from typing import Any

import helm_python as helm
import kubernetes_validate
import yaml
from cloudcoil.models.prometheus_operator.v1 import PodMonitor

CHART = Path(__file__).parent / "chart"
KUBERNETES = ["1.27", "1.37"]
SIDECAR = yaml.safe_load((CHART / "examples/sidecar.yaml").read_text())
RELEASE, NAMESPACE = "meridian", "default"
POD_NAME = "statefulset.kubernetes.io/pod-name"

THREE = {
    "regions": [{"name": name, "nodes": [node]} for node, name in enumerate(["us-east", "eu-west", "ap-south"], 1)],
    "allowUnplacedRegions": True,
    "image": {"repository": "registry.example.com/meridian"},
}
DIGEST = "sha256:" + "0a" * 32
SLOW_START = "net.ipv4.tcp_slow_start_after_idle"
MIRROR = {"name": "shop", "args": ["shop/live", "--from=statsig", "--key-file=statsig.key"]}
EVERYTHING = {
    "regions": [
        {"name": "a", "nodes": [7], "voters": [8], "learners": [12345678], "edges": 2, "nodeSelector": {"disk": "fast"}},
        {"name": "1", "edges": 1},
    ],
    "antiAffinity": "preferred",
    "commonLabels": {"team": "config", "tier": "1", "release": "all"},
    "edges": {"clusterId": "acme", "serviceType": "LoadBalancer", "envFrom": [{"secretRef": {"name": "sink"}}]},
    "environment": {"MERIDIAN_LOG__FORMAT": "json"},
    "envFrom": [{"secretRef": {"name": "s3"}}],
    "image": THREE["image"] | {"tag": "ignored", "digest": DIGEST},
    "imagePullSecrets": [{"name": "registry"}],
    "mirrors": [MIRROR, MIRROR | {"name": "1", "nodeSelector": {"egress": "open"}}],
    "networkPolicy": {
        "enabled": True,
        "clients": [{"podSelector": {"matchLabels": {"app": "shop"}}}],
        "monitoring": [{"podSelector": {"matchLabels": {"app": "prometheus"}}}],
    },
    "offline": {"node": 8, "args": ["restore", "s3://bucket/backup"]},
    "podAnnotations": {"team": "config"},
    "podLabels": {"tier": "2", "logs": "true"},
    "podMonitor": {"enabled": True, "labels": {"release": "prometheus"}},
    "priorityClassName": "high",
    "serviceAccount": {"create": True, "annotations": {"eks.amazonaws.com/role-arn": "backups"}},
    "stopped": True,
    "storage": {"size": "1Gi", "className": "fast"},
    "sysctls": {SLOW_START: "0"},
    "tolerations": [{"key": "config", "operator": "Exists"}],
}

SPANNING = {
    "regions": [{"name": "a", "nodes": [1, 4], "learners": [12345678], "edges": 1}],
    "members": [
        {"id": 2, "region": "b", "host": "[fd00::2]"},
        {"id": 4, "region": "a", "host": "node-4.example.com", "serviceAnnotations": {"scheme": "own", "dns": "4"}},
        {"id": 12345678, "region": "a", "host": "10.1.0.8"},
    ],
    "memberServices": {"type": "LoadBalancer", "annotations": {"scheme": "internal"}},
    "blockVoterEvictions": True,
    "edges": {"clusterId": "acme"},
    "mirrors": [MIRROR],
}


def render(values=None):
    rendered = helm.Chart.load(CHART).render(THREE | (values or {}), name=RELEASE, namespace=NAMESPACE)
    texts = (text for path, text in rendered.items() if path.endswith(".yaml"))
    return [manifest for text in texts for manifest in yaml.safe_load_all(text) if manifest]


def notes(values):
    return helm.Chart.load(CHART).render(THREE | values, name=RELEASE, namespace=NAMESPACE)["meridian/templates/NOTES.txt"]


def of_kind(manifests, *kinds):
    return [manifest for manifest in manifests if manifest["kind"] in kinds]


def pod_labels(manifests, *kinds):
    return [it["spec"]["template"]["metadata"]["labels"] for it in of_kind(manifests, *kinds)]


def running_pods(manifests):
    """The labels of the pods, with the name that Kubernetes adds to those of a StatefulSet."""
    return pod_labels(manifests, "Deployment") + [
        it["spec"]["template"]["metadata"]["labels"] | {POD_NAME: f"{it['metadata']['name']}-{ordinal}"}
        for it in of_kind(manifests, "StatefulSet")
        for ordinal in range(max(it["spec"]["replicas"], 1))
    ]


def selects(selector, labels):
    listed = all(
        (labels.get(it["key"]) in it["values"]) == (it["operator"] == "In") for it in selector.get("matchExpressions", [])
    )
    return listed and selector.get("matchLabels", selector).items() <= labels.items()


def check_schemas(manifests):
    pods = running_pods(manifests)
    for manifest in manifests:
        if manifest["kind"] == "PodMonitor":
            # The model is generated from the operator's schema, and drops the fields that it does not know.
            assert PodMonitor.model_validate(manifest).model_dump(by_alias=True, exclude_unset=True) == manifest, manifest
        else:
            for version in KUBERNETES:
                kubernetes_validate.validate(manifest, version, strict=True)
        if selector := manifest.get("spec", {}).get("selector"):
            assert any(selects(selector, labels) for labels in pods), f"selects no pod: {manifest}"
    for labels in pods:
        # Kubernetes refuses to evict a pod that has two budgets.
        assert sum(selects(it["spec"]["selector"], labels) for it in of_kind(manifests, "PodDisruptionBudget")) == 1, labels


def check_access(manifests):
    members = pod_labels(manifests, "StatefulSet")
    edges = [labels for labels in pod_labels(manifests, "Deployment") if "meridian/region" in labels]
    mirrors = [labels for labels in pod_labels(manifests, "Deployment") if "meridian/mirror" in labels]
    (policy,), (monitor,) = of_kind(manifests, "NetworkPolicy"), of_kind(manifests, "PodMonitor")
    for labels in members + edges:
        assert selects(policy["spec"]["podSelector"], labels) and selects(monitor["spec"]["selector"], labels), labels
    for labels, expected in [
        (members[0], {7400, 7401}),
        (edges[0], {7400}),
        (mirrors[0], {7400}),
        ({"app": "shop"}, {7400, 7402, 7404}),
        ({"app": "prometheus"}, {7403}),
        ({"app": "other"}, set()),
    ]:
        rules = [rule for rule in policy["spec"]["ingress"] if any(selects(it["podSelector"], labels) for it in rule["from"])]
        assert {port["port"] for rule in rules for port in rule["ports"]} == expected, labels
    for service in of_kind(manifests, "Service"):
        assert ("externalTrafficPolicy" in service["spec"]) == (service["spec"].get("type") == "LoadBalancer"), service
    for workload in of_kind(manifests, "StatefulSet", "Job", "Deployment"):
        pod = workload["spec"]["template"]["spec"]
        assert workload["spec"]["template"]["metadata"]["annotations"] == EVERYTHING["podAnnotations"], workload
        is_member = workload["kind"] != "Deployment"
        assert (pod.get("serviceAccountName") == RELEASE) == is_member, workload
        assert (pod["containers"][0].get("envFrom") == EVERYTHING["envFrom"]) == is_member, workload
        assert str(pod["volumes"]).count(f"'{RELEASE}-node-") == is_member, f"mounts the key of another node: {workload}"


def check_admission(manifests: list[dict[str, Any]]) -> None:
    """What admission policies demand reaches every object and pod, and no field that an upgrade cannot change."""
    for manifest in manifests:
        expected = EVERYTHING["commonLabels"] | (EVERYTHING["podMonitor"]["labels"] if manifest["kind"] == "PodMonitor" else {})
        assert expected.items() <= manifest["metadata"]["labels"].items(), manifest
    for workload in of_kind(manifests, "StatefulSet", "Job", "Deployment"):
        spec = workload["spec"]
        labels, pod = spec["template"]["metadata"]["labels"], spec["template"]["spec"]
        assert (EVERYTHING["commonLabels"] | EVERYTHING["podLabels"]).items() <= labels.items(), workload
        assert {f"app.kubernetes.io/{key}" for key in ["name", "instance", "version"]} <= labels.keys(), workload
        assert "tier" not in str([spec.get("selector"), spec.get("volumeClaimTemplates")]), workload
        assert pod["containers"][0]["image"] == f"registry.example.com/meridian@{DIGEST}", workload
        sysctls = [{"name": SLOW_START, "value": "0"}] if workload["kind"] == "StatefulSet" else None
        assert pod["securityContext"].get("sysctls") == sysctls, workload


def check_spanning(manifests):
    exposed = {it["metadata"]["name"]: it for it in of_kind(manifests, "Service") if it["spec"].get("type") == "LoadBalancer"}
    for name, pod, annotations in [
        ("meridian-node-4", "meridian-a-1", {"scheme": "own", "dns": "4"}),
        ("meridian-node-12345678", "meridian-node-12345678-0", {"scheme": "internal"}),
    ]:
        service = exposed.pop(name)
        spec = service["spec"]
        assert [it.get(POD_NAME) for it in running_pods(manifests) if selects(spec["selector"], it)] == [pod], service
        assert service["metadata"]["annotations"] == annotations, service
        assert [port["port"] for port in spec["ports"]] == [7400, 7401] and spec["publishNotReadyAddresses"], service
    assert not exposed, exposed

    # Node 1 is not listed, so its certificate has the name of its pod.
    hosts = [("a", "meridian-a-0.meridian-peers.default.svc"), ("a", "node-4.example.com"), ("a", "10.1.0.8"), ("b", "[fd00::2]")]
    endpoints = ",".join(f"{region}=https://{host}:7400" for region, host in hosts)
    containers = [it["spec"]["template"]["spec"]["containers"][0] for it in of_kind(manifests, "Deployment")]
    assert [it["value"] for container in containers for it in container["env"] if "ENDPOINTS" in it["name"]] == [endpoints] * 2
    assert endpoints in notes(SPANNING) and "node 1 has no Service" in notes(SPANNING)

    budgets = {it["metadata"]["name"]: it["spec"]["maxUnavailable"] for it in of_kind(manifests, "PodDisruptionBudget")}
    assert budgets.pop(RELEASE) == 0 and set(budgets.values()) == {1}, budgets


def check_refusals():
    member = {"id": 1, "region": "us-east", "host": "node.example.com"}
    for values, expected in [
        ({"regions": [{"name": "a", "nodes": [1]}, {"name": "b", "nodeSelector": {"region": "b"}}]}, "b has neither members"),
        ({"regions": []}, "the values have no regions"),
        ({"regions": [{"name": "a", "learners": [1]}]}, "has no voter"),
        ({"allowUnplacedRegions": False}, "no nodeSelector: us-east, eu-west, ap-south"),
        ({"regions": [{"name": "a", "nodes": [1]}, {"name": "b", "learners": [1]}]}, "node 1 is listed twice"),
        ({"regions": [{"name": "a", "nodes": [1], "edges": 1}]}, "edges.clusterId"),
        ({"regions": [{"name": "a", "edges": 1}], "edges": {"clusterId": "acme"}}, "edges.upstreams"),
        ({"regions": [{"name": "a", "nodes": []}], "mirrors": [MIRROR]}, "MERIDIAN_ENDPOINTS"),
        ({"environment": {"MERIDIAN_BACKUP__URL": "file:///var/backups/meridian"}}, "extraVolumeMounts"),
        ({"image": {"repository": "ghcr.io/OWNER/REPOSITORY"}}, "--set image.repository="),
        ({"image": THREE["image"] | {"digest": "latest"}}, "digest"),
        ({"podLabels": {"meridian/role": "learner"}}, "selects its pods by the label meridian/role"),
        ({"commonLabels": {"app.kubernetes.io/name": "flags"}}, "selects its pods by the label app.kubernetes.io/name"),
        ({"mirrors": [MIRROR, MIRROR]}, "mirror shop is listed twice"),
        ({"offline": {"node": 1, "args": ["restore"]}}, "stopped=true"),
        ({"offline": {"node": 9, "args": ["restore"]}, "stopped": True}, "offline.node is 9"),
        ({"networkPolicy": {"enabled": True}, "podMonitor": {"enabled": True}}, "networkPolicy.monitoring"),
        ({"members": [member, member | {"host": "other"}]}, "node 1 is listed twice in members"),
        ({"members": [member, member | {"id": 9}]}, "host node.example.com is listed twice"),
        ({"members": [member | {"region": "eu-west"}]}, "node 1 is in eu-west in members, and in us-east in regions"),
        ({"members": [member | {"host": "node.example.com:7400"}]}, "without a scheme or a port"),
        ({"members": [member], "networkPolicy": {"enabled": True}}, "networkPolicy.peers"),
    ]:
        try:
            render(values)
        except helm.HelmError as error:
            assert expected in str(error), error
        else:
            raise AssertionError(f"the chart accepts {values}")


if __name__ == "__main__":
    report = helm.lint(CHART, values=THREE, strict=True)
    assert not report["errors"], report
    default, everything, spanning = render(), render(EVERYTHING), render(SPANNING)
    plaintext = render({"regions": [{"name": "a", "nodes": [7, 9], "edges": 1}], "tls": False, "edges": {"clusterId": "acme"}})
    for manifests in [default, everything, plaintext, spanning]:
        check_schemas(manifests)
    assert "requiredDuringScheduling" in str(default) and "requiredDuringScheduling" not in str(everything)
    assert "sysctls" not in str(default), "a kubelet refuses a pod with a setting that it does not allow"
    check_access(everything)
    check_admission(everything)
    check_spanning(spanning)
    check_refusals()
    survivor = render({"regions": [{"name": "a", "nodes": [1]}, {"name": "b", "nodes": []}], "allowUnplacedRegions": False})
    assert len(of_kind(survivor, "StatefulSet")) == 1
    render({"environment": {"MERIDIAN_BACKUP__URL": "file:///mnt"}, "extraVolumeMounts": [{"name": "a", "mountPath": "/mnt/"}]})
    kubernetes_validate.validate(SIDECAR, KUBERNETES[-1], strict=True)
    assert "each other's keys" in notes({"regions": [{"name": "a", "nodes": [7, 9]}]}) and "Warning" not in notes(EVERYTHING)
    print(f"{len(default + everything + plaintext + spanning)} manifests of the chart are valid")
