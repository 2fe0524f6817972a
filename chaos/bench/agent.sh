#!/usr/bin/env bash
# Installs flagd's provider, and measures an agent with it. Usage: agent.sh PATH_TO_MERIDIAN [OPTIONS of agent.py]
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../../node/tests/harness.sh"

venv=$target/chaos-venv
mapfile -t sdks <"$here/../scenarios/sdks/requirements.txt"
reason=$(install_packages pip "$venv" "${sdks[@]}") || skip "$reason"
"$here/loopback.sh" python3 "$here/agent.py" "$binary" --python "$venv/bin/python" "${@:2}"
