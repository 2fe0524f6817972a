#!/usr/bin/env bash
# Rolls a version out to real SDKs that die on it, or do not: node/tests/sdk/guards.sh PATH_TO_MERIDIAN
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"

venv=$target/chaos-venv
mapfile -t sdks <"$here/../../../chaos/scenarios/sdks/requirements.txt"
reason=$(install_packages pip "$venv" "${sdks[@]}") || skip "$reason"

# Statsig's SDK reports errors to statsig.com, so the test gets a network that has loopback only.
isolated=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh)
[ "$(id -u)" = 0 ] || isolated=(unshare --map-root-user "${isolated[@]:1}")
reason=$("${isolated[@]}" true 2>&1) || skip "cannot isolate the SDKs from the network: $reason"
"${isolated[@]}" python3 "$here/guards.py" "$binary" "$venv/bin/python"
