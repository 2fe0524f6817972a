#!/usr/bin/env bash
# Types "Span Kubernetes clusters" of docs/operations/kubernetes.md into three real Kubernetes clusters, and loses a region.
# kubernetes.sh starts it.
# shellcheck source=node/packaging/proof/machine.sh
source "$(dirname "$0")/machine.sh"
# shellcheck source=node/packaging/proof/operator.sh
source "$here/operator.sh"
# shellcheck source=node/packaging/proof/wan.sh
source "$here/wan.sh"

heading="Span Kubernetes clusters"
regions=(us-east eu-west ap-south)

describe_failure() {
    tail -n 8 "$work"/*.log | cut -c -400 || true
    for region in "${regions[@]}"; do
        kubectl --context "$region" --request-timeout 5s get pods,services || continue
        kubectl --context "$region" logs --selector app.kubernetes.io/instance=meridian --prefix --tail 8 | cut -c -400 || true
    done
}
use() { kubectl config use-context "$1" >/dev/null; }
upgrade() { helm --kube-context "$1" upgrade meridian charts/meridian -f values.yaml -f "$1.yaml" "${@:2}" >/dev/null; }
# A cloud takes longer for a load balancer and its name than Kubernetes takes for a pod.
start_then_expose() {
    eventually kubectl --context "$1" wait --for jsonpath=.status.phase=Running "pod/meridian-node-$2-0"
    expose "$1" "$2"
}
member_pods() {
    for region in "${regions[@]}"; do
        kubectl --context "$region" get pods --selector app.kubernetes.io/name=meridian --output json | jq '.items[].metadata.uid'
    done
}
status_has() { meridian status --output json | jq --exit-status "$1"; }
evaluates() { [ "$(tail -n 1 "$work/sdk-$1.log")" = "$2" ]; }
lead_from_us_east() {
    healthy
    eventually meridian leader transfer --to 1
}
# stop_arrives FLAG RESULT REGION…
stop_arrives() {
    meridian flag stop shop/checkout "$1" --now --reason test
    for region in "${@:3}"; do until_ok evaluates "$region" "$2"; done
    echo "the SDKs of ${*:3} have the stop, $((SECONDS - lost_at)) s after the loss"
}

section "three Kubernetes clusters"
start_regions

section "three releases form a cluster"
cat >values.yaml <<YAML
image: { repository: localhost/meridian }
envFrom: [{ secretRef: { name: meridian-secrets } }]
resources: { requests: { cpu: 10m, memory: 64Mi } }
antiAffinity: preferred
edges: { clusterId: acme }
$(sed -n '/^members:$/,/^```$/ { /^```$/!p }' docs/operations/kubernetes.md)
YAML
type_commands "$heading" '/roll.sh/d; /^meridian init/s/$/ --output json >init.json/' >"$work/install.log"
MERIDIAN_TOKEN=$(jq --raw-output .operator_token init.json)
# These begin with us-east, so the operator's first node is the one that is lost later.
MERIDIAN_ENDPOINTS=$(sed -n 's/^Agents and operators: MERIDIAN_ENDPOINTS=//p' "$work/install.log" | grep ^us-east)
export MERIDIAN_TOKEN MERIDIAN_ENDPOINTS MERIDIAN_CA=cluster/ca.pem MERIDIAN_DEADLINE=60s
for region in "${regions[@]}"; do start_then_expose "$region" "${number_of[$region]}"; done
healthy
meridian status
on_machine us-east curl --silent --insecure https://10.0.1.2:6443 >/dev/null
! on_machine eu-west curl --silent --insecure --max-time 2 https://10.0.1.2:6443 || fail "eu-west reaches the machine of us-east"
refusal=$(helm --kube-context us-east upgrade meridian charts/meridian -f values.yaml 2>&1) || true
[[ $refusal == *"the values have no regions"* ]] || fail "an upgrade without the region's file is not refused: $refusal"

section "each region gets an edge with an SDK behind it, and us-east a mirror"
meridian project create shop
for environment in live checkout; do meridian env create "shop/$environment"; done
jq --null-input '{state: "ENABLED", variants: {on: true, off: false}, defaultVariant: "on"} | {flags: {checkout: ., search: .}}' |
    meridian publish shop/checkout - --format flagd
key=$(meridian key create shop/checkout)
type_commands "Add edges" '/^kubectl/d'
mkdir source
set_source spring
daemon python3 -m http.server --directory source --bind 10.0.1.1 8000
echo secret >source.key
use us-east
type_commands "Add a mirror" 's/--from statsig/--from flagd/'
echo 'mirrors: [{ name: shop, args: [shop/flags, --from=flagd, --key-file=source.key, "--url=http://10.0.1.1:8000/flags.json"] }]' >>us-east.yaml
for region in "${regions[@]}"; do
    use "$region"
    type_commands "Add edges" '/^kubectl/!d'
    sed --in-place 's/voters:/edges: 1, &/' "$region.yaml"
    upgrade "$region"
done
for region in "${regions[@]}"; do
    for service in "meridian-$region" "meridian-$region-edge"; do
        eventually on_machine "$region" meridian get shop/checkout --token "$key" --endpoints "https://$service.config.svc:7400" --deadline 5s
    done
    on_machine "$region" sdk/bin/python "$here/application.py" "meridian-$region-edge.config.svc" "$key" >"$work/sdk-$region.log" &
    eventually evaluates "$region" "checkout=True search=True"
done
eventually mirrored spring

section "the voter of us-east falls silent while it leads, and its edge and mirror go to other regions"
lead_from_us_east
# Each node has the stream of one edge.
eventually status_has '[.nodes[].streams] == [1, 1, 1]'
address=$(kubectl --context us-east get pod meridian-node-1-0 --output 'jsonpath={.status.podIP}')
# The kubelet still reaches the pod, so that it does not restart it.
silence "ip saddr $address ip daddr != $machine" | on_machine us-east nft --file -
lost_at=$SECONDS
stop_arrives checkout "checkout=False search=True" "${regions[@]}"
set_source summer
eventually mirrored summer
eventually status_has '[.nodes[].healthy] == [false, true, true]'
on_machine us-east nft delete table ip fault

section "all of us-east is cut off, and the other regions stop a flag"
lead_from_us_east
silence "iif us-east" | nft --file -
lost_at=$SECONDS
stop_arrives search "checkout=False search=False" eu-west ap-south
evaluates us-east "checkout=False search=True" || fail "the SDK of us-east has not kept its config"

section "a budget lets the second voter go, unless evictions are blocked"
use eu-west
eventually evict meridian-node-2-0
upgrade eu-west --set blockVoterEvictions=true
eventually is_protected meridian-node-2-0
upgrade eu-west
eventually evict meridian-node-2-0

section "us-east returns"
nft delete table ip fault
eventually evaluates us-east "checkout=False search=False"
healthy

section "a learner joins in eu-west"
meridian init ./cluster --add 4=eu-west/b@node-4.example.com >/dev/null
kubectl --context eu-west create secret generic meridian-node-4 --from-file=cluster/node-4
sed --in-place '/^members:/a\  - { id: 4, region: eu-west, host: node-4.example.com }' values.yaml
sed --in-place 's/voters:/learners: [4], &/' eu-west.yaml
for region in "${regions[@]}"; do upgrade "$region"; done
start_then_expose eu-west 4
eventually status_has '[.nodes[].healthy] == [true, true, true, true]'

section "one roll replaces the pods of all clusters"
member_pods >pods
keep_publishing &
publisher=$!
type_commands "$heading" '/roll.sh/!d' >"$work/roll.log" 2>&1
touch rolled
wait "$publisher" || fail "a publish during the roll failed"
[ "$(member_pods | grep --count --invert-match --file pods)" = 4 ] || fail "the roll has left out a pod"

section "a change reaches each SDK after the roll"
meridian flag resume shop/checkout checkout
for region in "${regions[@]}"; do
    eventually evaluates "$region" "checkout=True search=False"
    diff - "$work/sdk-$region.log" <<'RESULTS' || fail "the SDK of $region has had another result"
checkout=True search=True
checkout=False search=True
checkout=False search=False
checkout=True search=False
RESULTS
done
section "no SDK has had a wrong or default value"
