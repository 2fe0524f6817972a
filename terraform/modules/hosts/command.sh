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

# On PATH this file looks like the program, so a stop that is meant for another cluster must not arrive here.
# A variable or a selected context may also be left over, so it cannot decide between the two.
respect_other_cluster() {
    local argument endpoint endpoints selected names_endpoints=${MERIDIAN_ENDPOINTS:+yes}
    [[ ${1:-} != context || ${2:-} = set ]] || exec "$directory/bin/meridian" "$@"
    for argument; do
        [ "$argument" != -- ] || break
        [ "${argument%%=*}" != --context ] || exec "$directory/bin/meridian" "$@"
        [ "${argument%%=*}" != --endpoints ] || names_endpoints=yes
    done
    [ -z "${MERIDIAN_CONTEXT:-}" ] || refuse "MERIDIAN_CONTEXT names $MERIDIAN_CONTEXT" "unset it, or use --context"
    IFS=', ' read -ra endpoints <<<"${MERIDIAN_ENDPOINTS:-}"
    for endpoint in "${endpoints[@]#*=}"; do
        [[ ,$(<"$directory/endpoints"), = *",https://${endpoint#https://},"* ]] || refuse "MERIDIAN_ENDPOINTS names $endpoint" "unset it"
    done
    # Named endpoints turn off the selected context, as they do for the program.
    [ -z "$names_endpoints" ] || return 0
    selected=$("$directory/bin/meridian" context list --output json 2>/dev/null | jq -r '.contexts[] | select(.selected).name')
    [ -z "$selected" ] ||
        refuse "context $selected is selected" "add \`--context $selected\` to use it, or run \`$0 context use --none\`"
}

respect_other_cluster "$@"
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
