#!/usr/bin/env bash
# Installs the SDKs of the shipped scenarios, and runs one. Usage: sdks.sh PATH_TO_MERIDIAN PATH_TO_MERIDIAN_CHAOS [SCENARIO [OPTIONS]]
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../node/tests/harness.sh"

venv=$target/chaos-venv
mapfile -t sdks <"$here/scenarios/sdks/requirements.txt"
reason=$(install_packages pip "$venv" "${sdks[@]}") || skip "$reason"
"${2:?name meridian-chaos}" run --binary "$binary" --scenario "${3:-sdks}" --python "$venv/bin/python" "${@:4}"
