# shellcheck shell=bash disable=SC2154 # apply.sh has the shared variables
# Asks the cluster and sends it commands, through the tunnels.

# The last status, and the machine at which `look` has last found a leader.
last_status='' informant=''
# The route that has worked last is tried first.
prefers_tunnel=true

# Puts the last status through a filter, which is the first argument.
seen() {
    jq --raw-output --argjson wanted "$WANTED" '
        def address: .peer_address | sub(":[0-9]+$"; "");
        def declared_role: address as $address | [$wanted.machines[] | select(.address == $address).role][0];
        def node($id): .nodes[] | select(.id == $id);
        '"$1" "${@:2}" <<<"$last_status"
}

shows() { [ "$(seen "$@")" = true ]; }

# Gets the status from one node, and directs later commands there. The direct route serves where sshd forbids tunnels.
ask() {
    local endpoint endpoints=("https://$1:7400")
    if open_tunnel "$1" 2>.run/error; then
        if $prefers_tunnel; then endpoints=("${tunnels[$1]}" "${endpoints[@]}"); else endpoints+=("${tunnels[$1]}"); fi
    fi
    for endpoint in "${endpoints[@]}"; do
        meridian status --endpoints "$endpoint" --deadline 5s --output json >.run/answer 2>>.run/error || [ -s .run/answer ] || continue
        last_status=$(<.run/answer) prefers_tunnel=true
        [ "$endpoint" = "${tunnels[$1]:-}" ] || prefers_tunnel=false
        export MERIDIAN_ENDPOINTS=$endpoint
        return 0
    done
    return 1
}

# Gets the status from the leader, or else from a current member, because a stale node may name former members.
look() {
    local address leader asked=()
    for address in $informant "${visited[@]}"; do
        if [ -z "${running[$address]}" ] || is_among "$address" "${asked[@]}"; then continue; fi
        asked+=("$address")
        ask "$address" || continue
        leader=$(leader_address)
        if [[ -n $leader && $leader != "$address" ]] && is_among "$leader" "${visited[@]}" && ask "$leader"; then
            address=$leader leader=$(leader_address)
        fi
        [ -z "$leader" ] || { informant=$address && return 0; }
    done
    return 1
}

leader_address() { seen 'select(node(.answered_by).healthy) | first(.nodes[] | select(.is_leader)) | address'; }

# within SECONDS COMMAND...: repeats the command until it succeeds.
within() {
    local deadline=$((SECONDS + $1))
    until "${@:2}"; do
        [ "$SECONDS" -lt "$deadline" ] || return 1
        sleep 1
    done
}

now_shows() { look && shows "$@"; }

# Waits until the nodes at these addresses are current.
await() {
    local address awaited=''
    for address; do awaited+=${awaited:+,}${ids[$address]}; done
    within "$TIMEOUT_S" now_shows "[$awaited] - [.nodes[] | select(.healthy).id] == []" && return
    for address; do
        ! shows "node(${ids[$address]}).healthy" 2>/dev/null || continue
        echo "$address: node ${ids[$address]} is not current. The end of its log:"
        on "$address" log || true
    done >&2
    cat .run/error >&2
    fail "The nodes must reach each other on ports 7400 and 7401. If the package or a setting is wrong, apply the earlier one"
}

# Runs a command that is safe to repeat, because the leader may change, or still be busy with the command of an interrupted run.
order() { within "$TIMEOUT_S" try_order "$@" || fail "$(<.run/refusal)"; }
try_order() { meridian "$@" >.run/result 2>.run/refusal || { look; return 1; }; }

# Whether this id belongs or has belonged to a member. The leader accepts a repeated removal, and refuses that of an unused id.
is_used() {
    shows "any(.nodes[]; .id == $1)" && return
    within "$TIMEOUT_S" try_removal "$1" || fail "$(<.run/refusal)"
    [ -s .run/result ]
}
try_removal() {
    meridian member remove "$1" --dry-run --output json >.run/result 2>.run/refusal ||
        [[ $(<.run/refusal) = *"node $1 is not a member"* ]] || { look; return 1; }
}

# Drains a node before its removal, unless the operator has done so. A machine notes the drain first, so that any later run can end it.
drain() {
    local id=$1 keeper=${declared[0]}
    # The only voter cannot give up the lead.
    ! shows "[.nodes[] | select(.role == \"voter\").id] == [$id]" || return 0
    if shows "node($id).service == \"serving\""; then
        facts[$keeper drained]+=" $id"
        on "$keeper" "note drained ${facts[$keeper drained]}"
    fi
    order drain "$id" --timeout "${TIMEOUT_S}s"
    # Later commands go to the new leader.
    [ "${ids[$informant]}" != "$id" ] || look || true
}

# Ends the drains that this machine has noted.
end_drains() {
    local id
    [ -n "${facts[$1 drained]}" ] || return 0
    for id in ${facts[$1 drained]}; do
        if shows "node($id).healthy"; then order undrain "$id" --timeout "${TIMEOUT_S}s"; fi
    done
    on "$1" "note drained" || ! is_among "$1" "${declared[@]}" || exit 1
    facts[$1 drained]=''
}
