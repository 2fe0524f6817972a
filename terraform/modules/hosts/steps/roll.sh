# shellcheck shell=bash disable=SC2154 # apply.sh has the shared variables
# Restarts the outdated nodes one at a time. Each must answer again by every route that worked before, or the roll stops.
# A node hands over the lead and its clients when systemd stops it. So the roll drains none, and an interruption leaves all in service.
#
# A route is named by its port, and 22 is the tunnel. A machine notes its routes as `unproven` until they have answered, so that a
# repeated apply stops at the same node.

roll() {
    local address first=() rest=()
    for address in $(seen '.nodes | sort_by(.is_leader)[] | select(declared_role) | address'); do
        if [ -n "${facts[$address unproven]}" ]; then first+=("$address"); elif is_outdated "$address"; then rest+=("$address"); fi
    done
    for address in "${first[@]}" "${rest[@]}"; do roll_node "$address"; done
}

roll_node() {
    local address=$1 id=${ids[$1]} routes port
    step "$address: find the routes to node $id"
    await "${declared[@]}"
    open_tunnel "$address" || true
    routes=$(expected_routes "$address" | sort -u | paste -sd ' ')
    if is_outdated "$address"; then
        on "$address" "note unproven $routes"
        step "$address: install the package and restart node $id"
        final "$address" | write_configuration "$address"
        install_node "$address" || fail "The roll has stopped here, and the other nodes serve. Apply the earlier package or settings"
    fi

    step "$address: wait for node $id"
    await "${declared[@]}"
    # A node counts as current for some seconds after it is cut off, so it has to apply a new entry.
    within "$TIMEOUT_S" now_shows "node($id).applied_index > $(seen '[.nodes[].applied_index] | max')" ||
        fail "The leader does not reach node $id on port 7401. The roll has stopped here. Apply the earlier settings"
    for port in $routes; do
        step "$address: ask node $id on port $port"
        within "$election_s" answers "$address" "$port" ||
            fail "Node $id answered this machine on port $port before, and does not now. The roll has stopped here." \
                "Apply the earlier settings. If you mean to close port 7400, 7402 or 7403 to this machine, add it to closed_ports"
    done
    on "$address" "note unproven"
}

# Asks side by side, because a firewall lets each question wait.
expected_routes() {
    local port
    for port in 22 7400 7402 7403; do
        is_among "$port" "$CLOSED_PORTS" || { ! is_expected "$1" "$port" || echo "$port"; } &
    done
}

# A noted route counts only if it leads from here to another node, because another runner may have noted it.
is_expected() {
    local address
    # The question on this port shows no certificate.
    [[ $2 != 7402 || $(wanted .configuration.tls.client_certificates) != required ]] || return 1
    answers "$1" "$2" && return
    is_among "$2" "${facts[$1 unproven]}" || return 1
    for address in "${declared[@]}"; do answers "$address" "$2" && return; done
    return 1
}

answers() {
    case $2 in
    22) open_tunnel "$1" && meridian whoami --endpoints "${tunnels[$1]}" --deadline 3s ;;
    7400) meridian whoami --endpoints "https://$1:7400" --deadline 3s ;;
    # A drained node answers "not ready".
    7402) [[ $(meridian health ready --admin "$1:7402" --deadline 3s 2>&1) =~ (is|:\ not)\ ready$ ]] ;;
    7403) meridian health live --admin "$1:7403" --deadline 3s ;;
    esac >/dev/null 2>&1
}
