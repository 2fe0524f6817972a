# shellcheck shell=bash disable=SC2034,SC2154 # apply.sh has the shared variables
# Gives nodes their files, and starts them. None of this needs a leader.
#
# Until the roll, a node has an interim configuration. Its address lists admit what the present or the declared lists admit, and its
# seeds name all machines. So a wider list arrives at once, and a narrower one reaches one node at a time.

# Longer than an election under the slowest profile.
election_s=10
# The machines that this run has refreshed, as they were at that time.
refreshed=''

settings() { jq -L "$module" "include \"settings\"; $1" "${@:2}"; }
present() { settings "${@:2}" <".run/at/$1/present.json"; }

# final ADDRESS [ID]: prints the configuration that the node has after this apply. An undeclared one keeps its region.
final() {
    present "$1" '. as $present | $wanted
        | configuration(first((.machines[] | select(.address == $address)), ($present | {region, role, address: $address})); $id; $hash)' \
        --argjson wanted "$WANTED" --arg address "$1" --argjson id "${2:-${ids[$1]}}" --arg hash "$token_hash"
}

# Writes the configuration from the standard input, and takes it as that machine's present one.
write_configuration() {
    mkdir -p "node-${ids[$1]}"
    write ".run/at/$1/present.json"
    present "$1" to_toml --raw-output >"node-${ids[$1]}/node.toml"
}

# write_interim ADDRESS FILTER: the filter makes the configuration from the present one and $final.
write_interim() {
    local address files=(/dev/null)
    for address in $(holders "${visited[@]}"); do files+=(".run/at/$address/present.json"); done
    present "$1" "$2"' | widen($all + [$final]) | .join.seeds = ([($all[], $final).join.seeds[]?] + ($ARGS.positional | map(. + ":7401")) | unique)' \
        --argjson final "$(final "$1")" --slurpfile all <(cat "${files[@]}") --args "${visited[@]}" | write_configuration "$1"
}

# The service can write only where its unit allows it.
write_service_files() {
    wanted '.configuration.backup.url // "" | select(startswith("file://")) | .[7:]' >.run/backups
    plain_text <"${ENVIRONMENT_FILE:-/dev/null}" >.run/variables
    echo "$package_sha256" >.run/package-hash
    echo "$generation" >.run/generation
    : >.run/replaced
}

# The fingerprint of the package and the settings, with the configuration from the standard input.
fingerprint() { { echo "$package_sha256" && settings lasting && cat .run/{backups,variables}; } | digest; }

# Whether the node needs a restart: it has started with other settings, or its file has been changed since.
is_outdated() {
    local expected
    expected=$(final "$1" | fingerprint)
    [[ ${running[$1]} != "$expected" || $(fingerprint <".run/at/$1/present.json") != "$expected" ]]
}

# send ADDRESS VERB FILE...: uploads the files beside those in use, and runs the verb of machine.sh on them.
send() {
    tar --create --dereference --transform 's|.*/||' --file - "${@:3}" |
        as_root "$1" "sh -ec 'd=/var/cache/meridian/staged; rm -rf \$d; mkdir -p -m 700 \$d; tar -x --no-same-owner -C \$d'" && on "$1" "$2"
}

# send_node ADDRESS VERB [FILE...]: sends the node's configuration too, and new certificates.
send_node() {
    local files=("node-${ids[$1]}/node.toml")
    if is_trusted "$1"; then
        issue_certificates "$1" || return
        files+=("node-${ids[$1]}"/{ca,peer-key,peer,public-key,public}.pem .run/{generation,replaced})
    fi
    send "$@" "${files[@]}"
}

check_machines() {
    local address
    for address in "${declared[@]}"; do check_machine "$address"; done
}

# The trial has an authority of its own, because the machine may have no id yet.
check_machine() {
    local trial=.run/at/$1/trial package=()
    step "$1: upload and check the package and the settings"
    meridian cert create --dir "$trial" --cluster-id "$cluster_id" --node "1=$1" >/dev/null
    final "$1" 1 | settings to_toml --raw-output >"$trial/node-1/node.toml"
    [[ -n ${running[$1]} && ${facts[$1 package]} = "$package_sha256" ]] || package=(.run/meridian.deb)
    send "$1" check "$trial"/node-1/* .run/backups "${package[@]}"
}

# Starts or restarts a node with the declared package, and the configuration that was written last.
install_node() {
    local files=(.run/{fingerprint,package-hash,backups})
    ! is_trusted "$1" || files+=(.run/variables)
    fingerprint <".run/at/$1/present.json" >.run/fingerprint
    running[$1]=''
    send_node "$1" restart "${files[@]}" && running[$1]=$(<.run/fingerprint)
}

# start ADDRESS [FILTER]
start() {
    step "$1: install the package and start node ${ids[$1]}"
    write_interim "$1" "\$final | ${2:-.}" && install_node "$1"
}

# Gives the running nodes new certificates, and the interim lists and seeds. Their other settings wait for the roll.
refresh_nodes() {
    local address
    [ "$refreshed" != "${visited[*]}" ] || return 0
    for address in "${visited[@]}"; do
        [[ -n ${running[$address]} && -n ${ids[$address]} ]] || continue
        step "$address: renew the certificates and the address lists"
        if [ "$(<".run/at/$address/present.json")" = null ]; then
            is_among "$address" "${declared[@]}" || continue
            # The node may have started with the edited file.
            on "$address" "note fingerprint"
            running[$address]=unknown
        fi
        write_interim "$address" '. // $final'
        # The operator may be replacing this machine because its disk fails.
        send_node "$address" refresh || ! is_among "$address" "${declared[@]}" || exit 1
    done
    refreshed=${visited[*]}
}

# Takes the former machines out of the seeds, and the founders out of the file, so that emptied disks never found a cluster.
settle_nodes() {
    local address
    for address in "${declared[@]}"; do
        [ "${facts[$address machine-id]}" = "$(machine_id "$address")" ] || on "$address" "note machine-id $(machine_id "$address")"
        final "$address" >.run/final.json
        [ "$(<.run/final.json)" != "$(<".run/at/$address/present.json")" ] || continue
        step "$address: write the final configuration"
        write_configuration "$address" <.run/final.json
        send "$address" refresh "node-${ids[$address]}/node.toml"
    done
}

# Tries the mildest cure first, and ends as soon as a leader answers.
regain_leader() {
    local address
    step "ask for the leader"
    if [ -n "$informant" ] || look; then
        visit_members
        return
    fi
    visit_former
    refresh_nodes
    # A start may fail, because only a leader knows whether the node is still a member.
    for address in "${visited[@]}"; do
        [[ -n ${ids[$address]} && -z ${running[$address]} ]] || continue
        if is_among "$address" "${declared[@]}"; then
            start "$address" || true
        elif on "$address" resume; then
            running[$address]=unknown refreshed=''
        fi
    done
    refresh_nodes
    for address in $(holders "${visited[@]}"); do
        step "wait for a leader"
        is_outdated "$address" || continue
        ! within "$election_s" look || break
        if ! is_among "$address" "${declared[@]}"; then
            { check_machine "$address" && start "$address"; } || true
        elif [ -n "${running[$address]}" ]; then
            # The next node keeps its package and settings unless they work on this one.
            start "$address"
            within "$TIMEOUT_S" ask "$address" ||
                fail "$(<.run/error)"$'\n'"Allow TCP forwarding in sshd, or open port 7400 to this machine. If a setting is wrong, apply the earlier one"
        fi
    done
    step "wait for a leader among $(holders "${visited[@]}" | paste -sd ' ')"
    within "$TIMEOUT_S" look ||
        fail "$(<.run/error)"$'\n'"No majority of the voters answers. They must reach each other on ports 7400 and 7401, and sshd must allow TCP" \
            "forwarding. Name undeclared voters in former_addresses. If a majority is lost, follow \"Lost disks\" in docs/operations/hosts.md"
    visit_members
}
