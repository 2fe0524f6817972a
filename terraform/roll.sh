#!/usr/bin/env bash
# Replaces the nodes of a cluster one after the other, by another version, configuration or machine. Each is drained, replaced,
# back in service and caught up before the next one is touched, and the leader comes last. If one does not come back, it ends
# there: all others go on as they were. A node that the operator has drained stays drained.
#
#   roll.sh [--timeout 10m] [--voters | NODE...] -- COMMAND...
#
# COMMAND replaces one node, and ends when the old process has ended. Which one is in its environment: NODE, REGION, ADDRESS and
# CLUSTER. Without ids: all nodes. The cluster is reached as by `meridian`: MERIDIAN_ENDPOINTS, MERIDIAN_TOKEN, MERIDIAN_CA.
#
#   roll.sh -- bash -c 'ssh "$ADDRESS" sudo systemctl restart meridian'
#   roll.sh --voters -- terraform/modules/region/replace.sh
#
# After a failure it prints the command that goes on. A calling script names its own in ROLL_AGAIN. Needs jq.
set -euo pipefail

usage() {
    sed -n '/^$/q; /^#!/d; s/^# \{0,1\}//p' "$0" >&2
    exit 2
}

timeout=10m chosen=() voters=false
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    case $1 in
    --timeout) timeout=${2:?how long, such as 10m}; shift ;;
    --voters) voters=true ;;
    *[!0-9]* | '') usage ;;
    *) chosen+=("$1") ;;
    esac
    shift
done
[ $# -gt 1 ] || usage
shift
again="$0 --timeout $timeout"

# A look at the cluster, through this filter.
seen() { meridian status --output json | jq --exit-status --raw-output "$@"; }
# What the filter says of one node.
of() { seen --argjson id "$1" ".nodes[] | select(.id == \$id) | $2"; }

for node in "${chosen[@]}"; do
    of "$node" .id >/dev/null || { echo "node $node is no member: \`meridian member list\` shows them" >&2; exit 2; }
done
# One that is down comes first: nothing else may be touched until it is back.
order=$(seen --argjson voters "$voters" '[.nodes[] | select(($voters | not) or .role == "voter")
    | select(($ARGS.positional | length) == 0 or (.id | tostring | IN($ARGS.positional[])))]
    | sort_by(.service != null, .is_leader, .id)[].id' --args "${chosen[@]}")
read -ra left <<<"${order//$'\n'/ }"

# Asks only this node, because the others cannot tell whether it admits the operator. A drained one answers NOT_SERVING.
answers() { [[ $(meridian health --endpoints "$1" --deadline 3s 2>&1 && echo SERVING) = *SERVING* ]]; }

has_drained=false
stopped() {
    local status=$?
    [ ${#left[@]} = 0 ] && return
    # The next roll would take this drain for the operator's.
    ! $has_drained || meridian undrain "${left[0]}" --no-wait || echo "end its drain with \`meridian undrain ${left[0]}\`" >&2
    echo "stopped at node ${left[0]}: $doing failed. Nothing was done to those after it. Mend what is wrong, and go on with" >&2
    echo "    ${ROLL_AGAIN:-$again ${left[*]} -- ${*@Q}}" >&2
    exit "$status"
}
trap 'stopped "$@"' EXIT
trap 'exit 130' INT TERM

while [ ${#left[@]} -gt 0 ]; do
    node=${left[0]} route='' doing="asking for its status"
    if of "$node" '.service != null' >/dev/null; then
        doing="waiting until all nodes are well"
        meridian status --wait healthy --timeout "$timeout" >/dev/null
        doing="draining it"
        service=$(of "$node" .service) route=$(of "$node" .grpc_address)
        answers "$route" || route=''
        [ "$service" != serving ] || has_drained=true
        meridian drain "$node" --timeout "$timeout"
    else
        doing="making sure that no other node is down"
        seen --argjson id "$node" 'all(.nodes[]; .id == $id or .service != null)' >/dev/null
    fi

    doing="replacing it"
    # Where a node does not answer, nothing is known but what the members know.
    about=$(seen --argjson id "$node" '.cluster_id as $cluster | .nodes[] | select(.id == $id)
        | @sh "CLUSTER=\($cluster) NODE=\(.id) REGION=\(.region) ADDRESS=\(.grpc_address | sub(":[0-9]+$"; ""))"')
    (eval "export $about" && exec "$@") || exit 1

    doing="its return"
    if $has_drained; then meridian undrain "$node" --timeout "$timeout"; fi
    has_drained=false
    # Ready is not all: while it lacks entries, a majority may need the next one.
    export -f of seen answers
    timeout "$timeout" bash -c 'until of "$1" ".healthy and .lag < 1000" >/dev/null; do sleep 1; done' caught-up "$node"
    meridian status --wait healthy --timeout "$timeout" >/dev/null
    if [ -n "$route" ]; then
        doing="reaching it at $route as before"
        timeout "$timeout" bash -c 'until answers "$1"; do sleep 1; done' reached "$route"
    fi
    left=("${left[@]:1}")
done
