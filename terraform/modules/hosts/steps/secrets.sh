# shellcheck shell=bash disable=SC2034,SC2154 # apply.sh has the shared variables
# The authority and the first token, which the operator supplies. They reach a cluster only at its founding, or under a higher secrets_generation.

certificate_days=365
how_to_get_secrets="Copy the cluster's ca.pem, ca-key.pem and operator-token from your secret store into $DIRECTORY. If they are lost or have leaked, follow \"Replace the secrets\" in docs/operations/hosts.md"
is_replacing=false

# A machine that left `regions` may have been stolen, so it gets no key unless the operator names it.
is_trusted() { is_among "$1" "${declared[@]}" "${named[@]}"; }

use_secrets() {
    step "read the secrets"
    # A saved plan may be applied on another runner.
    [[ -s ca.pem && -s ca-key.pem && -s operator-token ]] || fail "$DIRECTORY lacks the secrets. $how_to_get_secrets"
    mkdir .run/client
    ln -s ../../ca.pem ../../ca-key.pem .run/client
    meridian cert renew --dir .run/client --cluster-id "$cluster_id" --days "$certificate_days" --node 1=localhost >/dev/null ||
        fail "Each cluster needs a directory of its own. $how_to_get_secrets"
    mv .run/client/client{-key,}.pem .
    MERIDIAN_TOKEN=$(tr -d '[:space:]' <operator-token)
    [ ${#MERIDIAN_TOKEN} -ge 32 ] || fail "$DIRECTORY/operator-token is too short to be one of Meridian's tokens. $how_to_get_secrets"
    token_hash=$(printf %s "$MERIDIAN_TOKEN" | digest)
    export MERIDIAN_TOKEN MERIDIAN_CA=ca.pem MERIDIAN_CLIENT_CERTIFICATE=client.pem MERIDIAN_CLIENT_KEY=client-key.pem
}

# Every run renews the certificates, because a node takes them without a restart.
issue_certificates() {
    meridian cert renew --dir . --cluster-id "$cluster_id" --days "$certificate_days" \
        --node "${ids[$1]}=$1,$(wanted '["localhost", "127.0.0.1"] + .public_names | join(",")')" >/dev/null
}

secret_hash() { tr -d '[:space:]' <"$1" | digest; }

# Prints the hashes of a machine's authority and tokens. During a replacement, they are those from before it.
secrets_of() {
    [ -z "${facts[$1 replacing]}" ] || { echo "${facts[$1 replacing]}" && return; }
    { secret_hash ".run/at/$1/ca.pem" && grep -oE '[0-9a-f]{64}' ".run/at/$1/node.toml"; } | paste -sd . || true
}

has_our_secrets() { [[ $(secrets_of "$1") = "$(secret_hash ca.pem)".*"$token_hash"* ]]; }

check_secrets() {
    local address witnesses=() others=() kept=() is_raised=true
    step "compare the secrets with those of the machines"
    for address in $(holders "${visited[@]}"); do
        # A machine that has lost these files gets them again.
        [[ -n ${facts[$address ca]} && -n ${facts[$address file]} ]] || continue
        if is_trusted "$address"; then witnesses+=("$address"); else others+=("$address"); fi
    done
    for address in "${witnesses[@]}"; do
        [ "${facts[$address generation]}" -le "$generation" ] ||
            fail "$address has newer secrets: set secrets_generation = ${facts[$address generation]}, and use the secrets of that generation"
        [ -z "${facts[$address replacing]}" ] || is_replacing=true
        if [ "${facts[$address generation]}" = "$generation" ]; then
            is_raised=false
            has_our_secrets "$address" || fail "$address has a cluster whose secrets this runner lacks. $how_to_get_secrets"
        else
            is_replacing=true
        fi
    done
    if $is_replacing && $is_raised; then
        ! has_our_secrets "${witnesses[0]}" ||
            fail "secrets_generation is raised, but $DIRECTORY has the secrets that ${witnesses[0]} had before: put the new ones there"
        [ ${#witnesses[@]} -gt ${#others[@]} ] ||
            fail "The cluster may need ${others[*]}, which are not declared: name them in former_addresses, so that they get the new secrets"
        refuse_replaced_secrets "${witnesses[@]}"
    fi

    # An undeclared machine with other secrets is left alone.
    for address in "${visited[@]}"; do
        if is_trusted "$address" || has_our_secrets "$address"; then kept+=("$address"); fi
    done
    visited=("${kept[@]}")
    if [ -z "$(holders "${visited[@]}")" ]; then
        fail "The cluster on ${others[*]:-${declared[*]}} has secrets that this runner lacks. $how_to_get_secrets." \
            "New secrets reach an undeclared machine only if former_addresses names it"
    fi
    if [ ${#witnesses[@]} = 0 ]; then
        address=$(holders "${visited[@]}" | sed -n 1p)
        is_trusted "$address" || [ "${facts[$address generation]}" = "$generation" ] ||
            fail "$address has the secrets of $DIRECTORY as secrets_generation = ${facts[$address generation]}: move the cluster with that value first"
    fi
    replaced_secrets | sort -u | paste -sd . >.run/replaced
}

# An old copy of the directory may hold a secret that has leaked.
refuse_replaced_secrets() {
    local address name
    for address; do
        for name in ca.pem operator-token; do
            [[ ${facts[$address replaced]} != *"$(secret_hash "$name")"* ]] ||
                fail "$address has given up $DIRECTORY/$name before, so it may have leaked." \
                    "Copy the present one from your secret store, or make a new one, as \"Replace the secrets\" in docs/operations/hosts.md says"
        done
    done
}

# Prints the hashes that the machines have or have had, and that this apply does not give them.
replaced_secrets() {
    local address hash valid
    valid="$(secret_hash ca.pem) $token_hash $WANTED"
    for address in $(holders "${visited[@]}"); do
        for hash in $(tr . ' ' <<<"${facts[$address replaced]} $(secrets_of "$address")"); do
            [[ $valid = *"$hash"* ]] || echo "$hash"
        done
    done
}

# Needs only SSH, because the former secrets may be lost. Each round ends on all nodes before the next begins, so they keep their trust.
replace_secrets() {
    local address nodes=()
    $is_replacing || return 0
    for address in "${visited[@]}"; do
        if [ -n "${ids[$address]}" ] && is_trusted "$address"; then nodes+=("$address"); fi
    done
    for address in "${nodes[@]}"; do awk 1 ca.pem ".run/at/$address/ca.pem"; done |
        awk '{ block = block $0 "\n" } /END CERTIFICATE/ { if (!known[block]++) printf "%s", block; block = "" }' >.run/ca.pem
    for address in "${nodes[@]}"; do
        step "$address: trust the former and the new authority"
        on "$address" "note replacing $(secrets_of "$address")"
        send "$address" refresh .run/ca.pem
    done
    for address in "${nodes[@]}"; do
        step "$address: take certificates of the new authority"
        issue_certificates "$address"
        send "$address" refresh "node-${ids[$address]}"/{peer,public}{-key,}.pem
    done
    for address in "${nodes[@]}"; do
        step "$address: restart with only the new secrets"
        write_interim "$address" '(. // $final) | .auth.operator_token_sha256 = $final.auth.operator_token_sha256'
        send "$address" refresh ca.pem .run/replaced "node-${ids[$address]}/node.toml"
        [ -n "${running[$address]}" ] || continue
        on "$address" resume
        within "$TIMEOUT_S" ask "$address" || fail "$(<.run/error)"
        # The majority may need the next node's restart, so this wait may end without success.
        within "$election_s" is_current "$address" || true
    done
    for address in "${nodes[@]}"; do on "$address" "accept $generation"; done
    informant=''
}

is_current() { ask "$1" && shows "node(${ids[$1]}).healthy"; }
