#!/usr/bin/env bash
# Runs a command on a loopback without TCP pacing: chaos/bench/loopback.sh COMMAND [ARGUMENTS]
#
# BBR paces loopback traffic too, which adds up to 40 ms to a response. A new network namespace changes the congestion
# control for this command only. Without BBR or without root, the command runs unchanged.
set -euo pipefail

paced=$(cat /proc/sys/net/ipv4/tcp_congestion_control 2>/dev/null || true)
if [ "$paced" != bbr ]; then exec "$@"; fi
if ! unshare --net true 2>/dev/null || ! command -v ip >/dev/null; then
    echo "$0: TCP is paced here ($paced), and without root and iproute2 it stays so: times will be longer" >&2
    exec "$@"
fi
exec unshare --net bash -euc '
    ip link set lo up
    # Some kernels allow only reno in a namespace.
    for control in cubic reno; do
        if echo "$control" 2>/dev/null >/proc/sys/net/ipv4/tcp_congestion_control; then break; fi
    done
    exec "$@"
' "$0" "$@"
