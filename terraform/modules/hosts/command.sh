#!/usr/bin/env bash
# Runs the operator's commands against the cluster of this directory. Each apply writes this file again.
# shellcheck disable=SC1091,SC2154 # apply.sh writes bin/ssh.sh, with the variables
set -eu
directory=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd)
source "$directory/bin/ssh.sh"

MERIDIAN_ENDPOINTS=$(<"$directory/endpoints") MERIDIAN_TOKEN=$(tr -d '[:space:]' <"$directory/operator-token")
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
