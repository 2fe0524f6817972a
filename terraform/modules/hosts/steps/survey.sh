# shellcheck shell=bash disable=SC2034,SC2154 # apply.sh has the shared variables
# Finds the machines that have the cluster, declared or not, and changes nothing.

# The addresses that earlier applies have declared, those of `former_addresses`, and the undeclared ones that were tried.
former=() named=() tried=()
# Whether the state is unread, unreadable or read.
state=unread

# Runs a command as root. Only fixed words and numbers reach the machine's shell.
as_root() {
    local login status=0
    set_login "$1"
    timeout --foreground "$TIMEOUT_S" "${login[@]}" -o ControlMaster=no -- "$1" \
        "\$([ \"\$(id -u)\" = 0 ] || echo sudo -n) $2" 9<&- || status=$?
    [ "$status" != 124 ] || echo "$1 has not finished within timeout_s, which is $TIMEOUT_S" >&2
    return "$status"
}

on() { as_root "$1" "bash -s $2" <"$module/machine.sh"; }

# Prints those of these machines that have data of the cluster.
holders() { local address; for address; do [ "${facts[$address initialized]}" != true ] || echo "$address"; done; }

survey() {
    local address
    mapfile -t named < <(jq --raw-output '.[]' <<<"$FORMER_ADDRESSES")
    for address in "${declared[@]}"; do visit_declared "$address"; done
    step "look for the cluster"
    if [ -n "$(holders "${declared[@]}")" ] && look; then visit_members; else visit_former; fi
}

# Reads a machine's report. Its values go into commands and filters, so each must have its form.
inspect() {
    local address=$1 report mark name value
    report=$(on "$address" inspect) || return
    # The login shell may have printed lines of its own.
    while read -r mark name value; do
        [ "$mark" = fact ] || continue
        [[ "$name $value" =~ ^((node|generation|drained|unproven)\ [0-9\ ]*|(cluster|machine-id|initialized|running|package|replacing|replaced|ca|file)\ [[:alnum:]+/=_.-]*)$ ]] ||
            { echo "$address reports an invalid $name: check its files in /etc/meridian" >&2 && return 1; }
        facts[$address $name]=$value
    done <<<"$report"
    ids[$address]=${facts[$address node]} running[$address]=${facts[$address running]}
    open_tunnel "$address" || true
    mkdir -p ".run/at/$address"
    base64 --decode <<<"${facts[$address ca]}" >".run/at/$address/ca.pem"
    base64 --decode <<<"${facts[$address file]}" | tee ".run/at/$address/node.toml" |
        settings from_toml --raw-input --slurp >".run/at/$address/present.json"
}

visit_declared() {
    local address=$1 status pause=0 deadline=$((SECONDS + TIMEOUT_S))
    step "$address: log in"
    until inspect "$address" 2>.run/error; do
        status=$?
        # ssh exits with 255, and machine.sh with 75 during a boot.
        [[ $status = @(75|255) ]] || fail "$(<.run/error)"
        if [ "$SECONDS" -ge "$deadline" ] || grep -q 'Host key verification failed' .run/error; then
            fail "$(<.run/error)"$'\n'"SSH to $address failed: check ssh and known_hosts. If the machine is lost, take it out of regions"
        fi
        [ "$pause" != 0 ] || echo "$address: wait up to $TIMEOUT_S s for its boot: $(<.run/error)"
        sleep $((pause < 10 ? ++pause : pause))
    done
    [[ -z ${ids[$address]} || ${facts[$address cluster]} = "$cluster_id" ]] ||
        fail "$address has the data of cluster ${facts[$address cluster]}, whose name is permanent: correct cluster_id or the address." \
            "If that cluster is gone for good, stop the service meridian there, and move the contents of /var/lib/meridian away"
    # Terraform would destroy the former machine after this run, while it still has the node.
    [[ -z ${ids[$address]} || -z ${facts[$address machine-id]} || ${facts[$address machine-id]} = "$(machine_id "$address")" ]] ||
        fail "machine_ids names a new machine for $address, but the address still leads to the former one: move the address first." \
            "If only the text of the id has changed, delete /etc/meridian/machine-id there"
    visited+=("$address")
}

machine_id() { wanted --arg address "$1" '.machine_ids[$address]'; }

# An undeclared machine gets one attempt, because it may be lost. The host key with which it was declared still holds.
visit_undeclared() {
    local address=$1
    if is_among "$address" "${declared[@]}" "${tried[@]}" || ! [[ $address =~ ^[a-z0-9][a-z0-9.-]*$ ]]; then return 0; fi
    tried+=("$address")
    read_state
    host_keys[$address]=.run/former_hosts
    echo "$address: log in to this former machine"
    if inspect "$address" && [ "${facts[$address cluster]}" = "$cluster_id" ]; then visited+=("$address"); fi
}

# Leaves out the members that the leader does not reach, so that a lost machine costs no time.
visit_members() {
    local address
    for address in $(seen '.nodes[] | select(.service) | address'); do visit_undeclared "$address"; done
}

# Also follows each node's seeds, which name the machines of an apply that never reached the state.
visit_former() {
    local address index
    read_state
    for address in "${former[@]}" "${named[@]}"; do visit_undeclared "$address"; done
    for ((index = 0; index < ${#visited[@]}; index++)); do
        for address in $(present "${visited[index]}" '.join.seeds[]? | rtrimstr(":7401")' --raw-output); do visit_undeclared "$address"; done
    done
}

# No expression of Terraform gives a resource's earlier values. So this asks the program that runs the script, which takes no lock for it.
read_state() {
    [ "$state" = unread ] || return 0
    cp bin/known_hosts .run/former_hosts
    state=unreadable
    # `state pull` would not read the file of this option.
    ! grep -qazE -e '^--?state(=|$)' -e '^TF_CLI_ARGS.*-state[= ]' "/proc/$PPID/cmdline" "/proc/$$/environ" || return 0
    within 3 pull_state 2>.run/error || { cat .run/error >&2 && return 0; }
    state='read'
    mapfile -t former < <(recorded '[.records[].addresses[]] | unique[]')
    recorded '.records[].known_hosts' | plain_text >>.run/former_hosts
}

recorded() { jq --raw-output "$1" .run/records; }

# A local state is empty for a moment while Terraform writes it, so an empty answer has to come twice.
pull_state() {
    for _ in 1 2; do
        (cd "$root_module" && TF_CLI_ARGS='' TF_LOG='' timeout --foreground "$TIMEOUT_S" "/proc/$PPID/exe" state pull) |
            jq --slurp --arg cluster_id "$cluster_id" --from-file "$module/records.jq" >.run/records || return 1
        [ "$(recorded .is_empty)" = true ] || break
    done
}

# No machine that has answered has data. That means "new" only if nothing points to an earlier cluster.
check_founding() {
    local address is_doubtful=false
    local how_to_find="If its machines exist, let SSH reach them, keep their keys in known_hosts, and name them in former_addresses"
    step "make sure that no cluster exists"
    [ "$verb" = found ] ||
        fail "The cluster $cluster_id was founded, and none of these machines answers with its data: ${declared[*]} ${tried[*]}." \
            "$how_to_find. If all disks are lost, follow \"Lost disks\" in docs/operations/hosts.md"
    [ ! -e endpoints ] || fail "$DIRECTORY belongs to the cluster at $(<endpoints). $how_to_find. For a new cluster, name another directory"
    [ "$state" = read ] ||
        fail "The state may name an earlier cluster, and the module cannot read it. Apply again when \`terraform state pull\` works" \
            "in $root_module. In place of the option -state, give the backend \"local\" a path"
    refuse_renamed_block "$how_to_find"
    # A cluster forms only with all its founders, so one of them without data shows that an earlier attempt has failed.
    for address in "${former[@]}" "${named[@]}"; do
        [ ! -d ".run/at/$address" ] || return 0
        is_doubtful=true
    done
    ! $is_doubtful || fail "An earlier apply may have founded a cluster on ${tried[*]}. $how_to_find. If it has not, run: $(how_to_forget)"
}

# Terraform forgets a renamed block during this apply. From then on, only its former machines point to its cluster.
refuse_renamed_block() {
    local how_to_find=$1
    [ "$(recorded '.namesakes | length')" = 0 ] ||
        fail "$(recorded '.namesakes[0]') has the cluster $cluster_id. $how_to_find. A second cluster needs a cluster_id of its own"
    [ "$(recorded '.replaced | length')" = 0 ] ||
        fail "Terraform replaces machines that this module does not know, so they may have a cluster. $how_to_find." \
            "If they have none, let Terraform destroy them: terraform apply $(recorded '.replaced | map("-target=\(.)" | @sh) | join(" ")')"
    # The state does not say whether Terraform is about to destroy an instance, so the module has to look at such machines.
    [ "$(recorded '.strangers | length')" -le "$(named_that_answered | sort -u | wc -l)" ] ||
        fail "This module does not know $(recorded '.strangers | join(", ")'), which may have a cluster. For one apply, let SSH reach" \
            "these machines, keep their keys in known_hosts, and name them in former_addresses. The module changes none that has no node"
}

named_that_answered() {
    local address
    for address in "${named[@]}"; do
        if [ -d ".run/at/$address" ] && ! is_among "$address" "${declared[@]}"; then echo "$address"; fi
    done
}

# The command after which the state knows no earlier machines.
how_to_forget() { recorded '"terraform state rm \(.modules | @sh)"'; }

# A rehearsal or a copied directory makes a second cluster with the same name and secrets. Terraform must not give up the first for it.
# Only the last finished apply counts, because a refused one may have named the second cluster.
check_succession() {
    local address members
    step "make sure that no cluster is left behind"
    read_state
    [ "$state" = read ] || return 0
    mapfile -t members < <(seen '.nodes[] | address')
    for address in $(recorded '.records[] | select(.is_finished).addresses[]'); do
        is_among "$address" "${declared[@]}" "${members[@]}" || has_left "$address" "${members[@]}" ||
            fail "$address has the cluster of the last apply, and $informant has another one with this name: correct the addresses." \
                "To give up the cluster on $address with its data, run: $(how_to_forget)"
    done
}

# has_left ADDRESS MEMBER...: whether the machine is lost, is empty, or has a removed node. The subshell keeps it out of later steps.
has_left() (
    visit_undeclared "$1"
    [[ ${facts[$1 cluster]:-} = "$cluster_id" && -n $(holders "$1") ]] || return 0
    if shows "any(.nodes[]; .id == ${ids[$1]})" || ! is_used "${ids[$1]}"; then return 1; fi
    # A restored copy counts all nodes of the original as removed.
    [ -z "${running[$1]}" ] || within "$election_s" has_no_other_leader "$@"
)

has_no_other_leader() { ! ask "$1" || [ -z "$(leader_address)" ] || is_among "$(leader_address)" "${@:2}"; }
