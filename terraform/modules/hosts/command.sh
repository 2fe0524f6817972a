#!/usr/bin/env bash
# Runs the operator's commands against the cluster of this directory. Each apply writes this file again.
# shellcheck disable=SC1091,SC2154 # apply.sh writes bin/ssh.sh, with the variables
set -eu
directory=$(dirname -- "$(realpath -- "$0")")
source "$directory/bin/ssh.sh"

refuse() {
    echo "error: $1, but this command belongs to the cluster of $directory" >&2
    echo "hint: $2. $directory/bin/meridian reaches any cluster" >&2
    exit 2
}

# Whether each of these endpoints, separated by commas, is a node of this cluster.
are_own() {
    local endpoint endpoints
    IFS=', ' read -ra endpoints <<<"$1"
    for endpoint in "${endpoints[@]#*=}"; do
        [[ ,$(<"$directory/endpoints"), = *",https://${endpoint#https://},"* ]] || return 1
    done
}

# On PATH this file looks like the program, so a stop that is meant for another cluster must not arrive here.
# A variable or a selected context may also be left over, so it cannot decide between the two.
respect_other_cluster() {
    local argument selected name names_endpoints=${MERIDIAN_ENDPOINTS:+yes}
    [[ ${1:-} != context || ${2:-} = set ]] || exec "$directory/bin/meridian" "$@"
    for argument; do
        [ "$argument" != -- ] || break
        [ "${argument%%=*}" != --context ] || exec "$directory/bin/meridian" "$@"
        [ "${argument%%=*}" != --endpoints ] || names_endpoints=yes
    done
    [ -z "${MERIDIAN_CONTEXT:-}" ] || refuse "MERIDIAN_CONTEXT names $MERIDIAN_CONTEXT" "unset it, or use --context"
    are_own "${MERIDIAN_ENDPOINTS:-}" || refuse "MERIDIAN_ENDPOINTS names $MERIDIAN_ENDPOINTS" "unset it"
    # Named endpoints turn off the selected context, as they do for the program.
    [ -z "$names_endpoints" ] || return 0
    selected=$("$directory/bin/meridian" context list --output json 2>/dev/null | jq '.contexts[] | select(.selected)')
    [ -n "$selected" ] || return 0
    if ! $needs_tunnel && are_own "$(jq -r '.endpoints | join(",")' <<<"$selected")"; then
        exec "$directory/bin/meridian" "$@"
    fi
    name=$(jq -r .name <<<"$selected")
    refuse "context $name is selected" "add \`--context $name\` to use it, or run \`$0 context use --none\`"
}

# Only this cluster's authority proves that another address, such as a balancer's, leads to this cluster.
protect_token() {
    local argument previous='' named='' has_own_authority=true
    for argument; do
        [ "$previous" != --endpoints ] || argument=--endpoints=$argument
        case $argument in
        --) break ;;
        --token | --token=* | --token-file | --token-file=*) return 0 ;;
        --ca | --ca=*) has_own_authority=false ;;
        --endpoints=*) named+=${named:+,}${argument#*=} ;;
        esac
        previous=$argument
    done
    [[ $named != *http://* ]] || has_own_authority=false
    $has_own_authority || are_own "$named" || refuse "--endpoints names $named" "set MERIDIAN_TOKEN to send a token there"
}

respect_other_cluster "$@"
[ -n "${MERIDIAN_TOKEN:-}" ] || protect_token "$@"
MERIDIAN_ENDPOINTS=$(<"$directory/endpoints")
MERIDIAN_TOKEN=${MERIDIAN_TOKEN:-$(tr -d '[:space:]' <"$directory/operator-token")}
export MERIDIAN_ENDPOINTS MERIDIAN_TOKEN
export MERIDIAN_CA=$directory/ca.pem MERIDIAN_CLIENT_CERTIFICATE=$directory/client.pem MERIDIAN_CLIENT_KEY=$directory/client-key.pem

# One current node is enough, because it forwards a change to the leader.
if $needs_tunnel; then
    cd "$directory"
    for address in "${addresses[@]}"; do
        open_tunnel "$address" || continue
        MERIDIAN_ENDPOINTS=$(IFS=, && echo "${tunnels[*]}")
        ! bin/meridian health fresh --endpoints "${tunnels[$address]}" --deadline 2s >/dev/null 2>&1 || break
    done
    cd "$OLDPWD"
fi
exec "$directory/bin/meridian" "$@"
