# shellcheck shell=bash disable=SC2034,SC2154 # apply.sh has the shared variables
# Makes the declared machines the members.
#
# The changes are forced, because they pass through layouts that the leader would refuse. The plan has checked the result, and each
# step begins when all declared members are current.

highest_id() { printf '%s\n' 0 "${ids[@]}" "$@" | sort -n | tail -n 1; }

found_cluster() {
    local address voters founders=''
    visited=("${declared[@]}")
    mapfile -t voters < <(wanted '.machines[] | select(.role == "voter").address')
    for address in "${voters[@]}"; do
        [ -n "${ids[$address]}" ] || ids[$address]=$(($(highest_id) + 1))
        founders+=${founders:+,}$(final "$address" | jq --compact-output '{node_id, region, zone} + .advertise')
        # It has the founders of an interrupted run, which may differ.
        [ -z "${running[$address]}" ] || on "$address" stop
    done
    for address in "${voters[@]}"; do start "$address" ".founders = [$founders]"; done
    step "wait for the founders"
    await "${voters[@]}"
    refreshed=${visited[*]}
}

# Tells members from new nodes.
identify_nodes() {
    local address id member
    for address in "${declared[@]}"; do
        id=${ids[$address]:-0} doing="$address: compare the machine with the members"
        if shows "node($id) | address == \$at and .region == (\$wanted.machines[] | select(.address == \$at).region)" --arg at "$address"; then
            staying+=("$address")
            continue
        fi
        joining+=("$address")
        [ -n "$(holders "$address")" ] || continue
        member=$(seen "node($id) | \"a \(.role) in \(.region) at \(address)\"")
        [ -z "$member" ] ||
            fail "$address has node $id, which is $member. A node keeps its region and its address, so declare it as before." \
                "To rename a region, replace its machines with new ones under the new name." \
                "If this machine is a clone, stop the service meridian there, and move the contents of /var/lib/meridian away"
        is_used "$id" ||
            fail "$address and $informant have two clusters with this name. Stop a copy from a rehearsal, and declare only the machines of the live one. To use a machine of the copy, first move its data away"
    done
}

# Brings back the members that an earlier run or a fault has left stopped, broken or drained.
mend_members() {
    local address
    for address in "${staying[@]}"; do [ -n "${running[$address]}" ] || start "$address"; done
    # Such a node may need the change to get well, and the leader has a majority without it.
    for address in "${staying[@]}"; do
        if ! shows "node(${ids[$address]}).healthy" && is_outdated "$address" &&
            ! within "$election_s" now_shows "node(${ids[$address]}).healthy" && look; then start "$address"; fi
    done
    step "wait for the members"
    await "${staying[@]}"
    for address in "${visited[@]}"; do end_drains "$address"; done
}

# Sets the regions of the placement, if the cluster has one. The filter gets its regions, and the declared ones as $declared.
change_placement() {
    local regions
    regions=$(seen "([\$wanted.machines[].region] | unique) as \$declared | .placement.regions as \$old
        | \$old | select(length > 0) | $1 | select(. != \$old) | join(\",\")")
    [ -z "$regions" ] || order placement set "$regions" --force
}

add_nodes() {
    local address id
    [ ${#joining[@]} -gt 0 ] || return 0
    # A placement admits no node of another region. A new region comes last, so that the leader stays.
    step "add new regions to the placement"
    change_placement '. + ($declared - .)'
    for address in "${joining[@]}"; do
        for id in $(seen '.nodes[] | select(address == $at).id' --arg at "$address"); do
            step "$address: remove node $id, which has lost its data"
            order member remove "$id" --force
        done
        give_id "$address"
        # As a learner, because the leader would otherwise promote it at a time of its own choice.
        start "$address" '.role = "learner"'
        step "$address: add node ${ids[$address]} to the cluster"
        order member add "$address:7401"
    done
    step "wait for the new nodes"
    await "${declared[@]}"
}

# An id is never used again. So a removed node makes room for a new one, as after a move that the operator has taken back.
give_id() {
    local address=$1 id=${ids[$1]}
    if [ -n "$id" ]; then
        is_used "$id" || return 0
        step "$address: move the data of the removed node $id aside"
        on "$address" set_aside
    fi
    id=$(($(highest_id "$(seen '.nodes[].id')") + 1))
    while is_used "$id"; do id=$((id + 1)); done
    ids[$address]=$id
}

# Prints the ids of the members that have the first role, and are declared with the second. Lost ones come first, and the leader last.
to_change() { seen "[.nodes[] | select(.role == \"$1\" and (declared_role // \"none\") == \"$2\")] | sort_by(.healthy, .is_leader)[].id"; }

# An undeclared voter hands its vote to a successor in one step. Further votes are added before any is taken away.
move_votes() {
    local id successor nodes
    for id in $(to_change voter none); do
        successor=$(seen "node($id).region as \$region | [.nodes[] | select(.role == \"learner\" and declared_role == \"voter\")]
            | sort_by(.region != \$region)[0].id // empty")
        [ -n "$successor" ] || break
        dismiss "$id" "give the vote of node $id to node $successor" replace "$id" "$successor"
    done
    mapfile -t nodes < <(to_change learner voter)
    if [ ${#nodes[@]} -gt 0 ]; then
        step "give a vote to node ${nodes[*]}"
        order member promote "${nodes[@]}" --force
    fi
}

# Declared voters lose their votes last, because the undeclared ones may be lost.
remove_nodes() {
    local id nodes
    for id in $(to_change voter none) $(to_change learner none); do dismiss "$id" "remove node $id from the cluster" remove "$id"; done
    mapfile -t nodes < <(to_change voter learner)
    if [ ${#nodes[@]} -gt 0 ]; then
        step "take the vote from node ${nodes[*]}"
        order member demote "${nodes[@]}" --force
    fi
    step "take removed regions out of the placement"
    change_placement '. - (. - $declared)'
}

# dismiss ID STEP COMMAND...: drains a node, and removes it by this command. The node stops when it hears of that.
dismiss() {
    local id=$1 address
    address=$(seen "node($id) | address")
    if shows "node($id).healthy"; then
        step "$address: drain node $id"
        drain "$id"
    fi
    step "$address: $2"
    order member "${@:3}" --force
    running[$address]=''
    await "${declared[@]}"
}

confirm_members() {
    step "confirm that the members are the declared ones"
    within "$TIMEOUT_S" now_shows "(.nodes | length) == ${#declared[@]} and all(.nodes[]; .healthy and .role == declared_role)" ||
        { meridian status >&2 || true; fail "These members are not the declared ones, or not current, so Terraform keeps the former machines"; }
}
