#!/usr/bin/env bash
# Upgrades the chart with Helm after the changes that operators make, and types the procedures of docs/operations/kubernetes.md.
# The API server and the controllers are real. There is no kubelet, so pods stay pending; `just kubernetes` runs them.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../tests/harness.sh" "$0"

tools=$target/kubernetes-control-plane
if [ "${1:-}" != isolated ]; then
    require ip jq openssl
    reason=$(install_packages micromamba "$tools" kubernetes-{client,server}=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16) || skip "$reason"
    isolated "$0" isolated
    exit
fi
# shellcheck source=node/packaging/proof/operator.sh
source "$here/proof/operator.sh"
export PATH=$tools/bin:$PATH HOME=$work KUBECONFIG=$work/kubeconfig
cd "$work"
mkdir charts && ln -s "$here/chart" charts/meridian
ln -s "$here/../../docs" docs

daemon() { "$@" >"$work/$1.log" 2>&1 & }
has() { [ "$(kubectl get "$2" --output json | jq --compact-output "$3")" = "$1" ]; }

section "the control plane"
openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=kubernetes -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out api.pem 2>/dev/null
echo test,admin,admin,system:masters >tokens.csv
install --mode 600 /dev/stdin "$KUBECONFIG" <<YAML
clusters: [{ name: test, cluster: { server: "https://127.0.0.1:6443", certificate-authority: api.pem } }]
users: [{ name: admin, user: { token: test } }]
contexts: [{ name: test, context: { cluster: test, user: admin } }]
current-context: test
YAML
daemon etcd --unsafe-no-fsync
daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address 127.0.0.1 --endpoint-reconciler-type none \
    --tls-cert-file api.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --service-cluster-ip-range 10.96.0.0/24 \
    --service-account-key-file key.pem --service-account-signing-key-file key.pem --service-account-issuer test
# The API server would take a minute to shut down without its etcd.
trap 'kill -KILL $(jobs -pr); cleanup 2>/dev/null' EXIT
until_ok kubectl get --raw /readyz
daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --flex-volume-plugin-dir "$work/flex"
until_ok kubectl get serviceaccount default

kubectl create --filename - <<'YAML'
{ apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: disks }, provisioner: example.com/disks, allowVolumeExpansion: true }
YAML
for number in 1 2 3; do
    kubectl create --filename - <<YAML
apiVersion: v1
kind: PersistentVolume
metadata: { name: disk-$number }
spec: { storageClassName: disks, capacity: { storage: 10Gi }, accessModes: [ReadWriteOnce], csi: { driver: example.com, volumeHandle: "$number" } }
YAML
done
cat >values.yaml <<'YAML'
regions: [{ name: us-east, nodes: [1], edges: 2 }, { name: eu-west, nodes: [2] }, { name: ap-south, voters: [3] }]
allowUnplacedRegions: true
edges: { clusterId: acme }
image: { repository: registry.example.com/meridian }
storage: { className: disks }
YAML
helm install meridian charts/meridian -f values.yaml >/dev/null
until_ok has '["Bound","Bound","Bound"]' pvc '[.items[].status.phase]'
# Defines the function `upgrade`.
type_commands "Recover or restore" '/^upgrade() {/!d'

section "a version with build metadata"
helm package charts/meridian --version 9.0.0+1a2b3c4d --app-version 9.0.0+1a2b3c4d >/dev/null
helm upgrade meridian meridian-9.0.0+1a2b3c4d.tgz -f values.yaml --set image.tag=9.0.0 >/dev/null

section "labels and a digest are added to a running release"
sed -i "s|image: {|& digest: 'sha256:$(printf %064d 0)',|; \$a commonLabels: { team: config }\npodLabels: { logs: 'true' }" values.yaml
upgrade 2>upgrade.log || fail "$(<upgrade.log)"
has '[["config","true"]]' statefulsets,deployments '[.items[].spec.template.metadata.labels | [.team, .logs]] | unique' || fail "a pod lacks the labels"

section "the Pod Security Standards refuse the kernel setting, so it cannot be a default"
kubectl create namespace secure
kubectl label namespace secure pod-security.kubernetes.io/warn=baseline
warnings() { helm template meridian charts/meridian -f values.yaml "$@" | kubectl create --namespace secure --dry-run=server -f - 2>&1 | grep Warning || true; }
[ -z "$(warnings)" ] || fail "$(warnings)"
[[ $(warnings --set-json 'sysctls={"net.ipv4.tcp_slow_start_after_idle": "0"}') = *"forbidden sysctls"* ]] || fail "Kubernetes takes it now"

section "an autoscaler on the edges"
sed -i 's/clusterId: acme/&, autoscaled: true/' values.yaml
type_commands "Autoscale the edges" 's/--min=2/--min=6/'
until_ok has 6 deployment/meridian-us-east-edge .spec.replicas
# Helm 4 applies on the server, and Helm 3 on the client. The autoscaler is gone, because it would hide a drop.
kubectl delete hpa --all
for server_side in true false; do
    upgrade --server-side=$server_side --set "edges.environment.SERVER_SIDE=is-$server_side" 2>upgrade.log || fail "$(<upgrade.log)"
    has 6 deployment/meridian-us-east-edge .spec.replicas || fail "the upgrade has changed the number of edges"
done

section "larger volumes"
members='[.items[] | select(.metadata.labels["app.kubernetes.io/name"] == "meridian").metadata | select(.ownerReferences).uid]'
before=$(kubectl get pods --output json | jq --compact-output "$members")
sed -i 's/className: disks/&, size: 20Gi/' values.yaml
type_commands "Enlarge the volumes"
has '["20Gi","20Gi","20Gi"]' pvc '[.items[].spec.resources.requests.storage]' || fail "a claim has kept its size"
until_ok has '[1,1,1]' statefulsets '[.items[].status.replicas]'
has "$before" pods "$members" || fail "a node's pod was replaced, or belongs to no StatefulSet"

section "all nodes stop for a recovery, and the edges stay"
type_commands "Recover or restore" '/^upgrade --set stopped\|^kubectl wait/!d'
has 6 deployment/meridian-us-east-edge .spec.replicas || fail "the stop has changed the number of edges"
echo "OK: upgrades of the chart"
