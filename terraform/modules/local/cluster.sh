#!/usr/bin/env bash
# What Terraform does on this machine for a local cluster: cluster.sh VERB, with everything else in the environment.
#
#   CLUSTER-wan            a bridge to which all regions are connected; clients stand here
#   CLUSTER-region-NAME    a bridge for the nodes of a region; its `uplink` is the way to the others
#   CLUSTER-node-NAME      one node
set -euo pipefail
# The steps need the first token, whatever the shell that runs Terraform has.
unset MERIDIAN_TOKEN

wan=$CLUSTER-wan
region=$CLUSTER-region-${REGION:-}
authorities=$DIRECTORY/authorities
# The id that the package gives the user meridian.
user=740

# Not before the directory is known to be ours: it is removed with the cluster.
may_begin() {
    [ "$(id -u)" = 0 ] || { echo "network namespaces need root: run Terraform as root" >&2; exit 1; }
    [ -z "$(ls -A "$DIRECTORY" 2>/dev/null)" ] || { echo "$DIRECTORY is not empty: choose another directory" >&2; exit 1; }
    [ ! -e "/run/netns/$wan" ] || { echo "there is a cluster $CLUSTER on this machine: choose another cluster_id" >&2; exit 1; }
}

cluster_up() {
    mkdir -p "$DIRECTORY/nodes"
    chmod 700 "$DIRECTORY"
    cd "$DIRECTORY"
    mkdir -p "$DIRECTORY/certificates" "$authorities"
    for token in operator join; do
        od -An -N24 -tx1 /dev/urandom | tr -d ' \n' >"$token-token"
        sha256sum <"$token-token" | cut -d ' ' -f 1 >"$token-token-sha256"
    done
    ip netns add "$wan"
    ip -n "$wan" link set lo up
    ip -n "$wan" link add wan type bridge
    ip -n "$wan" address add "${NETWORK%.0/16}.1/16" dev wan
    ip -n "$wan" link set wan up
}

cluster_down() {
    ip netns delete "$wan" 2>/dev/null || true
    rm -rf -- "$DIRECTORY"
}

region_up() {
    ip netns add "$region"
    ip -n "$region" link add lan type bridge
    ip -n "$region" link add uplink type veth peer name "region-$NUMBER" netns "$wan"
    ip -n "$region" link set uplink master lan up
    ip -n "$region" link set lan up
    ip -n "$wan" link set "region-$NUMBER" master wan up
    exec 9<"$authorities"
    flock 9
    # An authority comes with a first certificate, which no node uses.
    for role in voter learner; do
        [ -d "$authorities/$REGION-$role" ] ||
            "$MERIDIAN" cert dev --dir "$authorities/$REGION-$role" --cluster-id "$CLUSTER" --node 1=localhost >/dev/null
    done
    cat "$authorities"/*/ca.pem >"$DIRECTORY/certificates/ca.pem"
    # Running nodes load these by themselves.
    for home in "$DIRECTORY"/nodes/*; do [ ! -e "$home/ca.pem" ] || trust; done
}

trust() {
    cat "$authorities"/*-voter/ca.pem >"$home/ca.pem"
    cat "$authorities"/*-learner/ca.pem >"$home/learner-ca.pem"
}

# As the security groups in AWS do it for voters. Operators and clients have the first address of the network.
firewall() {
    command -v nft >/dev/null || { echo "$NAME has no firewall, because nft is not installed" >&2; return; }
    nsenter --net="/run/netns/$node" nft --file - <<RULES
table ip meridian {
    chain input {
        type filter hook input priority 0; policy drop
        iif lo accept
        ct state established,related accept
        ip saddr ${ADDRESS%.*.*}.0.1 tcp dport != 7401 accept
        ip saddr != ${ADDRESS%.*.*}.0.1 tcp dport 7400-7401 accept
    }
}
RULES
}

region_down() {
    ip -n "$region" link delete uplink 2>/dev/null || true
    ip netns delete "$region" 2>/dev/null || true
}

# The node that NAME names: where it lives, and where its files are.
of_node() {
    node=$CLUSTER-node-$NAME
    home=$DIRECTORY/nodes/$NAME
}

node_up() {
    local port=port-${ADDRESS##*.} signer=$authorities/$REGION-${SIGNER:-voter}
    ip netns add "$node"
    ip -n "$region" link add "$port" type veth peer name eth0 netns "$node"
    ip -n "$region" link set "$port" master lan up
    ip -n "$node" link set lo up
    ip -n "$node" address add "$ADDRESS/16" dev eth0
    ip -n "$node" link set eth0 up
    firewall

    # A learner has an id for each of its lives, as an instance in a cloud has: ids are not used again.
    [ -n "${NODE_ID:-}" ] || NODE_ID=$((16#$(od -An -N6 -tx1 /dev/urandom | tr -d ' \n')))
    if [ "$(cat "$home/id" 2>/dev/null)" != "$NODE_ID" ]; then
        rm -rf "$home/data"
        remove_former "$ADDRESS:7401"
        echo "$NODE_ID" >"$home/id"
    fi
    join_placement
    # One at a time: each call renews what clients show, too.
    flock "$signer" "$MERIDIAN" cert dev --renew --dir "$signer" --cluster-id "$CLUSTER" \
        --node "$NODE_ID=$ADDRESS,localhost" --days 365 >/dev/null
    mv "$signer/node-$NODE_ID"/*.pem "$home/"
    cat >"$home/environment" <<VARIABLES
MERIDIAN_NODE_ID=$NODE_ID
MERIDIAN_ZONE=$ZONE
MERIDIAN_ADVERTISE__GRPC=$ADDRESS:7400
MERIDIAN_ADVERTISE__PEER=$ADDRESS:7401
MERIDIAN_AUTH__OPERATOR_TOKEN_SHA256=$(cat "$DIRECTORY/operator-token-sha256")
MERIDIAN_JOIN__TOKEN_SHA256=$(cat "$DIRECTORY/join-token-sha256")
MERIDIAN_PEER_TLS__LEARNER_CA_FILE=/run/node/learner-ca.pem
VARIABLES
    trust
    start
}

# An earlier member at this address has lost its disk, or has ended without leaving.
remove_former() {
    # A new cluster has no earlier member.
    [ -x "$DIRECTORY/meridian" ] || return 0
    local former
    former=$("$DIRECTORY/meridian" member list | awk -v at="$1" '{ for (i = 2; i <= NF; i++) if ($i == at) print $1 }')
    [ -z "$former" ] || "$DIRECTORY/meridian" member remove "$former" --force
}

# A placement lets no node of another region join. A new region comes last, so that the leader stays.
join_placement() (
    [ -x "$DIRECTORY/meridian" ] || return 0
    exec 9<"$DIRECTORY"
    flock 9
    # Without an answer, the node's own log says whether it needed the placement.
    placement=$("$DIRECTORY/meridian" placement show --output json --deadline 5s) || return 0
    regions=$(jq --raw-output --arg new "$REGION" '.regions | select(length > 0 and all(. != $new)) + [$new] | join(",")' <<<"$placement")
    [ -z "$regions" ] || "$DIRECTORY/meridian" placement set "$regions" --force
)

# Runs while the voter is still up, because a majority must agree. It may fail, because the last voter cannot leave.
vote_down() {
    remove_former "$ADDRESS:7401" || echo "$NAME is still a member" >&2
}

# Removes the dead members that are no longer declared, and takes such regions out of the placement.
forget_undeclared() {
    local status gone regions
    status=$("$DIRECTORY/meridian" status --output json) || return 0
    mapfile -t gone < <(jq --arg declared "$ENDPOINTS" \
        '.nodes[] | select(.service == null and ("https://" + .grpc_address | IN($declared | split(",")[]) | not)).id' <<<"$status")
    [ ${#gone[@]} = 0 ] || "$DIRECTORY/meridian" member remove "${gone[@]}" --force
    regions=$("$DIRECTORY/meridian" placement show --output json | jq --raw-output --arg declared "$REGIONS" \
        '(.regions - ($declared | split(","))) as $gone | select($gone != []) | .regions - $gone | if . == [] then "--anywhere" else join(",") end')
    [ -z "$regions" ] || "$DIRECTORY/meridian" placement set "$regions"
}

# Tells one configuration and program from others.
what_to_run() {
    sha256sum "$home/node.json"
    stat --dereference --format '%n %i %s %Y' "$MERIDIAN"
}

# Sets `meridian` to the program as this node runs it. Says what is wrong with its configuration, and fails.
check() {
    local variables
    mapfile -t variables <"$home/environment"
    cp "$DIRECTORY/join-token" "$home/"
    chown "$user:$user" "$home" "$home"/*
    # The node sees its directory and the program in a /run of its own, because its user may not enter the directories above them.
    meridian=(nsenter --net="/run/netns/$node" unshare --mount sh -ec 'mount -t tmpfs tmpfs /run
        mkdir /run/node; mount --bind "$0" /run/node
        touch /run/meridian; mount --bind "$1" /run/meridian
        shift; cd /run/node; exec "$@"' "$home" "$MERIDIAN" setpriv --reuid "$user" --regid "$user" --clear-groups
        env -i "${variables[@]}" MERIDIAN_DATA_DIR=/run/node/data MERIDIAN_JOIN__TOKEN_FILE=/run/node/join-token /run/meridian)
    "${meridian[@]}" check-config /run/node/node.json >/dev/null
}

start() {
    check
    chown --recursive "$user:$user" "$home"
    what_to_run >"$home/running"
    # Terraform waits until every process has closed its pipes, and Ctrl-C is for Terraform.
    setsid "${meridian[@]}" serve --config /run/node/node.json >>"$home/log" 2>&1 </dev/null &
}

stop() {
    local signal=$1 pids
    for _ in $(seq 300); do
        pids=$(ip netns pids "$node" 2>/dev/null) || return 0
        [ -n "$pids" ] || return 0
        # shellcheck disable=SC2086 # one word each
        [ -z "$signal" ] || kill -s "$signal" $pids 2>/dev/null || true
        signal=
        sleep 0.1
    done
    # shellcheck disable=SC2086
    kill -s KILL $pids
}

# What its admin listener is to answer: `livez` or `readyz`.
wait_until() {
    for _ in $(seq 600); do
        sleep 0.1
        nsenter --net="/run/netns/$node" curl --silent --fail --max-time 1 --output /dev/null \
            "http://127.0.0.1:7403/$1" && return 0
        [ -n "$(ip netns pids "$node")" ] || break
    done
    echo "$NAME does not come up; the end of its log:" >&2
    tail -n 20 "$home/log" >&2
    exit 1
}

voter_up() { node_up; }

voter_down() {
    stop TERM
    ip -n "$region" link delete "port-${ADDRESS##*.}" 2>/dev/null || true
    ip netns delete "$node" 2>/dev/null || true
}

learner_up() {
    node_up
    wait_until readyz
}

# It does not come back, and leaves the cluster before it ends.
learner_down() {
    stop USR1
    voter_down
    rm -rf -- "$home/data" "$home/id"
}

write_command() {
    cat >"$DIRECTORY/meridian" <<SCRIPT
#!/bin/sh
# The operator's commands for this cluster, such as: $DIRECTORY/meridian status
export MERIDIAN_CA='$DIRECTORY/certificates/ca.pem' MERIDIAN_TOKEN="\${MERIDIAN_TOKEN:-\$(cat '$DIRECTORY/operator-token')}"
export MERIDIAN_ENDPOINTS='$ENDPOINTS'
exec nsenter --net='/run/netns/$wan' '$MERIDIAN' "\$@"
SCRIPT
    chmod +x "$DIRECTORY/meridian"
}

# Restarts nodes that run with another configuration or program: one after the other, by the script with which operators do it.
# Ends when all nodes are well.
roll_out() {
    local changed=()
    write_command
    for NAME in $NAMES; do
        of_node
        if what_to_run | cmp --silent - "$home/running"; then
            wait_until readyz
        else
            # Before anything is stopped.
            check
            changed+=("$(cat "$home/id")")
        fi
    done
    forget_undeclared
    if [ ${#changed[@]} -gt 0 ]; then
        PATH=$DIRECTORY:$PATH "$ROLL" --timeout 60s --pause 0s "${changed[@]}" -- bash "$0" restart ||
            { echo "or change it back, and apply again" >&2; exit 1; }
    fi
    "$DIRECTORY/meridian" status --wait healthy --timeout 60s
}

# The node with the id NODE.
restart() {
    NAME=$(basename "$(dirname "$(grep --line-regexp --files-with-matches "$NODE" "$DIRECTORY"/nodes/*/id)")")
    of_node
    stop TERM
    start
    # It may be drained, and so not ready.
    wait_until livez
}

# Terraform does not undo what failed halfway.
undo() {
    local status=$?
    [ "$status" = 0 ] || "$1"
    exit "$status"
}

case $1 in
cluster-up)
    may_begin
    trap 'undo cluster_down' EXIT
    cluster_up
    ;;
cluster-down) cluster_down ;;
region-up)
    trap 'undo region_down' EXIT
    region_up
    ;;
region-down) region_down ;;
configure)
    mkdir -p "$DIRECTORY/nodes/$NAME"
    printf '%s\n' "$CONFIGURATION" >"$DIRECTORY/nodes/$NAME/node.json"
    ;;
voter-up | learner-up)
    of_node
    trap 'undo "${ROLE}_down"' EXIT
    "${ROLE}_up"
    ;;
voter-down | learner-down)
    of_node
    "${ROLE}_down"
    ;;
vote-down) vote_down ;;
roll-out) roll_out ;;
restart) restart ;;
*)
    echo "cluster.sh: no such verb: $1" >&2
    exit 2
    ;;
esac
