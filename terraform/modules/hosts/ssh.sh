# shellcheck shell=bash
# Logins and tunnels, for apply.sh and the operator's command. Both call them in the cluster's directory.

# By address: the local end of the tunnel to the node's gRPC port, and the process that keeps it open.
declare -A tunnels tunnel_pids
# By address: the file with the machine's host key, if that is not bin/known_hosts.
declare -A host_keys
# Where a tunnel offers its connection to later logins, which then need no handshake.
control_path=none

# Sets the array `login` to the ssh command for this address, up to the destination.
set_login() {
    local common=(ssh -T -o BatchMode=yes -o LogLevel=ERROR -o ForwardAgent=no -o ControlPersist=no
        -o StrictHostKeyChecking=yes -o GlobalKnownHostsFile=/dev/null -o UpdateHostKeys=no
        -o ConnectTimeout=10 -o ServerAliveInterval=5 -o ServerAliveCountMax=3)
    [ ! -e bin/key ] || common+=(-i bin/key -o IdentitiesOnly=yes)
    login=("${common[@]}" -o "UserKnownHostsFile=${host_keys[$1]:-bin/known_hosts}" ${LOGIN_USER:+-l "$LOGIN_USER"} ${LOGIN_PORT:+-p "$LOGIN_PORT"})
    login+=(-o "ControlPath=$control_path")
    # ProxyJump would not pass these options on.
    [ -z "$BASTION" ] || login+=(-o "ProxyCommand=${common[*]} -o ControlPath=none -o UserKnownHostsFile=bin/known_hosts -W %h:%p ssh://$BASTION")
}

# Opens a tunnel to the node at this address, unless one is open. TLS runs through it, so the token is not visible to sshd.
# The tunnel reads a pipe from this shell, so it ends with the shell, even after SIGKILL.
# shellcheck disable=SC2034 # the callers read tunnels, and the pipe only has to stay open
open_tunnel() {
    local login port pipe said deadline=$((SECONDS + 30))
    ! kill -0 "${tunnel_pids[$1]:-none}" 2>/dev/null || return 0
    set_login "$1"
    said=$(mktemp)
    while [ "$SECONDS" -lt "$deadline" ]; do
        # ssh cannot choose a free port. These lie below the range of outgoing connections.
        port=$((10000 + RANDOM % 20000))
        : >"$said"
        exec {pipe}> >(exec "${login[@]}" -o ControlMaster=auto -o ExitOnForwardFailure=yes -L "127.0.0.1:$port:127.0.0.1:7400" -- "$1" \
            'echo tunnel-is-open; exec cat' >>"$said" 2>&1 9<&-)
        while [[ $(<"$said") != *tunnel-is-open* && $SECONDS -lt $deadline ]] && kill -0 $! 2>/dev/null; do sleep 0.1; done
        if [[ $(<"$said") = *tunnel-is-open* ]]; then
            tunnels[$1]=https://127.0.0.1:$port tunnel_pids[$1]=$!
            rm "$said"
            return 0
        fi
        exec {pipe}>&-
        grep -q "cannot listen to port: $port" "$said" || break
    done
    cat "$said" >&2
    rm "$said"
    return 1
}
