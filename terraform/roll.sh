#!/usr/bin/env bash
# Replaces the nodes of a cluster one after the other, by another version, configuration or machine. Each is back and caught up
# before the next one is touched, and the leader comes last. If one does not come back, it ends there: all others go on as they were.
# It only reads from the cluster, so it leaves nothing behind when it is interrupted.
#
#   roll.sh [--timeout 10m] [--pause 10s] [--voters | NODE...] -- COMMAND...
#
# COMMAND replaces one node: it sends SIGTERM, and ends when the old process has ended. Which one is in its environment: NODE, REGION,
# ADDRESS and CLUSTER. Without ids: all nodes. The cluster is reached as by `meridian`: MERIDIAN_ENDPOINTS, MERIDIAN_TOKEN, MERIDIAN_CA.
# In the pause between two nodes, load balancers and clients take the first one back.
#
#   roll.sh -- bash -c 'ssh "$ADDRESS" sudo systemctl restart meridian'
#   roll.sh --voters -- terraform/modules/region/replace.sh
#
# After a failure it prints the command that goes on. Needs jq.
set -euo pipefail

usage() {
    sed -n '/^$/q; /^#!/d; s/^# \{0,1\}//p' "$0" >&2
    exit 2
}

timeout=10m pause=10s chosen=() voters=false
while [ $# -gt 0 ] && [ "$1" != -- ]; do
    case $1 in
    --timeout) timeout=${2:?how long, such as 10m}; shift ;;
    --pause) pause=${2:?how long, such as 10s}; shift ;;
    --voters) voters=true ;;
    *[!0-9]* | '') usage ;;
    *) chosen+=("$1") ;;
    esac
    shift
done
[ $# -gt 1 ] || usage
shift
[[ $timeout$pause =~ ^([0-9]+[smh]){2}$ ]] || usage

status=$(meridian status --output json)
# What a filter says of the last status, in which $id is the current node.
seen() { jq --exit-status --raw-output --argjson id "${node:-0}" "$@" <<<"$status"; }
of_node() { seen ".nodes[] | select(.id == \$id) | $1"; }

for node in "${chosen[@]}"; do
    of_node .id >/dev/null || { echo "node $node is no member: \`meridian member list\` shows them" >&2; exit 2; }
done
# One that is down comes first: nothing else may be touched until it is back.
order=$(seen --argjson voters "$voters" '[.nodes[] | select(($voters | not) or .role == "voter")
    | select(($ARGS.positional | length) == 0 or (.id | tostring | IN($ARGS.positional[])))]
    | sort_by(.service != null, .is_leader, .id)[].id' --args "${chosen[@]}")
read -ra left <<<"${order//$'\n'/ }"

# Repeats a command until it succeeds, also while the cluster cannot be reached: a tunnel ends with the node that it leads to.
patiently() {
    local units=${timeout/h/*60m} deadline
    units=${units/m/*60s}
    deadline=$((SECONDS + 10#${units%s}))
    until "$@"; do
        [ "$SECONDS" -lt "$deadline" ] || return 1
        sleep 1
    done
}
look() { status=$(meridian status --output json); }
is_healthy() { status=$(meridian status --output json --wait healthy --timeout "$timeout"); }
# Ready is not all: while it lacks entries, a majority may need the next one.
has_caught_up() { look && of_node '.service != null and .lag < 1000' >/dev/null; }
# Asks only this node, because the others cannot tell whether it admits the operator. A drained one answers NOT_SERVING.
answers() { [[ $(meridian health --endpoints "$1" --deadline 3s 2>&1 && echo SERVING) = *SERVING* ]]; }

stopped() {
    local code=$?
    [ ${#left[@]} = 0 ] && return
    echo "stopped at node ${left[0]}: $doing failed. Nothing was done to those after it. Mend what is wrong, and go on with" >&2
    echo "    $0 --timeout $timeout --pause $pause ${left[*]} -- ${*@Q}" >&2
    exit "$code"
}
trap 'stopped "$@"' EXIT
trap 'exit 130' INT TERM

rest=0
while [ ${#left[@]} -gt 0 ]; do
    node=${left[0]} route='' doing="asking for its status"
    sleep "$rest"
    patiently look
    if of_node '.service != null' >/dev/null; then
        route=$(of_node .grpc_address)
        answers "$route" || route=''
        doing="waiting until all nodes are well"
        patiently is_healthy
        doing="making sure that a majority stays in service"
        if ! seen '[.nodes[] | select(.role == "voter")] | all(.id != $id or .service != "serving")
            or (map(select(.id != $id and .service == "serving")) | length) * 2 > length' >/dev/null; then
            echo "without node $node, too few voters are in service: end a drain with \`meridian undrain ID\`." \
                "With fewer than three voters, restart each yourself, which pauses all changes" >&2
            exit 1
        fi
    else
        doing="making sure that no other node is down"
        seen 'all(.nodes[]; .id == $id or .service != null)' >/dev/null
    fi

    doing="replacing it"
    echo "replacing node $node"
    # Where a node does not answer, nothing is known but what the members know.
    about=$(seen '.cluster_id as $cluster | .nodes[] | select(.id == $id)
        | @sh "CLUSTER=\($cluster) NODE=\(.id) REGION=\(.region) ADDRESS=\(.grpc_address | sub(":[0-9]+$"; ""))"')
    (eval "export $about" && exec "$@") || exit 1

    doing="its return"
    patiently has_caught_up
    patiently is_healthy
    if [ -n "$route" ]; then
        doing="reaching it at $route as before"
        patiently answers "$route"
    fi
    of_node 'if .service == "serving" then "node \(.id) is back"
        else "node \(.id) is back, and drained as before: `meridian undrain \(.id)` ends that" end'
    left=("${left[@]:1}") rest=$pause
done
