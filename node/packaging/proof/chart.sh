#!/usr/bin/env bash
# Types the commands of docs/operations/kubernetes.md into a real Kubernetes. kubernetes.sh starts it.
# shellcheck source=node/packaging/proof/machine.sh
source "$(dirname "$0")/machine.sh"
# shellcheck source=node/packaging/proof/operator.sh
source "$here/operator.sh"

set_values() {
    jq "$1" values.yaml >changed.yaml
    mv changed.yaml values.yaml
}
available() { kubectl rollout status --timeout 4m "deployment/$1" >/dev/null; }
serves() { [ "$(meridian get shop/live --token "$key" --endpoints "https://$1.config.svc:7400")" = "$2" ]; }
reads() { kubectl logs --selector app=shop --container shop "$@"; }
applications_read() { [ "$(reads --tail 1 | xargs)" = "$1 $1" ]; }
pods() { kubectl get pods --selector "$1" --output json | jq --exit-status ".items | $2"; }
never_restarted() {
    pods "$1" '[.. | .restartCount? | numbers] | add == 0' >/dev/null || fail "a container of $1 has restarted"
}
members=app.kubernetes.io/name=meridian

section "Kubernetes"
start_kubernetes
for number in 1 2 3 4; do create_volume "volume-$number"; done

section "three voters form a cluster"
type_commands Install '/^meridian init/!d; s/$/ --output json >init.json/'
python3 -c 'import json, sys, yaml; print(json.dumps(yaml.safe_load(sys.stdin)))' <cluster/values.yaml >values.yaml
set_values 'del(.regions[].nodeSelector) + {
    image: {repository: "localhost/meridian"},
    antiAffinity: "preferred",
    allowUnplacedRegions: true,
    resources: {requests: {cpu: "10m", memory: "64Mi"}},
    networkPolicy: {enabled: true},
    serviceAccount: {create: true}}'
type_commands Install '/^meridian init/d; /^helm install/s/$/ --wait/'
eventually pods app.kubernetes.io/instance=meridian 'map(.status.containerStatuses[0].ready) == [true, true, true]'
# Defines the functions `upgrade` and `offline`.
type_commands "Recover or restore" '/() {/!d'
MERIDIAN_TOKEN=$(jq --raw-output .operator_token init.json)
MERIDIAN_ENDPOINTS=$(echo https://meridian-{us-east,eu-west,ap-south}.config.svc:7400 | tr ' ' ,)
export MERIDIAN_TOKEN MERIDIAN_ENDPOINTS MERIDIAN_CA=cluster/ca.pem MERIDIAN_DEADLINE=60s
healthy
meridian project create shop
meridian env create shop/live
publish 1
key=$(meridian key create shop/live)
for region in us-east eu-west ap-south; do eventually serves "meridian-$region" 1; done

section "a learner, an edge and a mirror are added"
meridian init ./cluster --add 4=us-east/b@meridian-node-4-0.meridian-peers.config.svc >/dev/null
kubectl create secret generic meridian-node-4 --from-file=cluster/node-4
type_commands "Add edges"
mkdir source
set_source spring
daemon python3 -m http.server --directory source --bind "$machine" 8000
echo secret >source.key
type_commands "Add a mirror" 's/--from statsig/--from flagd/'
set_values '.regions[0] += {learners: [4], edges: 1} | .edges.clusterId = "acme" | .mirrors = [
    {name: "shop", args: ["shop/flags", "--from=flagd", "--key-file=source.key", "--url=http://'"$machine"':8000/flags.json"]}]'
upgrade
kubectl wait --for condition=Ready --timeout 4m pod/meridian-node-4-0
eventually serves meridian-us-east-edge 1
available meridian-mirror-shop
eventually mirrored spring

section "applications read from their sidecars"
sed --in-place --regexp-extended "s|image: (\\w+).*|image: localhost/\\1:$version|" node/packaging/chart/examples/sidecar.yaml
type_commands "As a sidecar" "" docs/guide/agent.md
available shop
eventually applications_read 1

section "the budget keeps a majority"
healthy
eventually evict meridian-eu-west-0
meridian drain 1
eventually is_protected meridian-eu-west-0
meridian undrain 1

section "an upgrade waits for the roll, which replaces each pod"
set_values '.environment.MERIDIAN_LOG__FORMAT = "json"'
upgrade
upgraded() { pods "$members" 'map(select(any(.spec.containers[0].env[]; .name == "MERIDIAN_LOG__FORMAT"))) | length'; }
[ "$(upgraded)" = 0 ] || fail "Kubernetes has replaced a pod by itself"
keep_publishing &
publisher=$!
type_commands Connect '/port-forward/!d' >"$work/tunnel.log" 2>&1 &
(
    type_commands Connect '/^export/!d'
    healthy
    type_commands Upgrade '/roll.sh/!d'
) >"$work/roll.log" 2>&1
[ "$(grep --count '^Forwarding from 127' "$work/tunnel.log")" -gt 1 ] || fail "the roll has not ended the tunnel"
meridian status --output json | jq --exit-status 'all(.nodes[]; .service == "serving")' >/dev/null || fail "a node is out of service"
touch rolled
wait "$publisher" || fail "a publish during the roll failed"
[ "$(upgraded)" = 4 ] || fail "the roll has left out a pod"
publish 2
set_source summer
eventually applications_read 2
eventually serves meridian-us-east-edge 2
eventually mirrored summer
never_restarted app.kubernetes.io/instance=meridian

section "a mirror with wrong arguments does not replace the running one"
upgrade --set 'mirrors[0].args[0]=shop/missing'
eventually pods meridian/mirror=shop 'any(.[].status.containerStatuses[0]; .restartCount >= 2)'
pods meridian/mirror=shop 'map(select(.spec.containers[0].args | index("shop/flags"))) | length == 2' >/dev/null

section "the edge and the sidecars serve while all nodes are stopped"
# The learner stops first, so that node 1 has the longer log.
kubectl cordon machine
kubectl delete pod meridian-node-4-0
publish 3
eventually serves meridian-us-east-edge 3
eventually serves meridian-us-east 3
type_commands "Recover or restore" '/^upgrade --set stopped\|^kubectl wait/!d'
kubectl uncordon machine
serves meridian-us-east-edge 3
eventually applications_read 3

section "a Job recovers node 1 from the loss of the other voters"
type_commands "Recover or restore" '/^offline 4\|^kubectl create configmap/!d'
recover=$(commands_of "Recover or restore" | grep '^offline 1 recover')
phrase=$({ $recover || true; } | sed -n 's/.*--confirm "\(.*\)".*/\1/p')
eval "$recover,--confirm='$phrase'"
set_values '.regions = [{name: "us-east", nodes: [1], edges: 1}]'
upgrade
eventually serves meridian-us-east 3
eventually publish 4
eventually applications_read 4
eventually serves meridian-us-east-edge 4
never_restarted app=shop
section "all $(reads --tail -1 | wc -l) reads of the applications succeeded"

section "a node gets the kernel setting where it is allowed"
kubectl label --overwrite namespace config pod-security.kubernetes.io/enforce=privileged
set_values '.sysctls["net.ipv4.tcp_slow_start_after_idle"] = "0"'
upgrade
kubectl delete pod meridian-us-east-0
eventually serves meridian-us-east 4
[ "$(nsenter --net --target "$(pgrep --full '^/usr/bin/meridian serve')" cat /proc/sys/net/ipv4/tcp_slow_start_after_idle)" = 0 ]
