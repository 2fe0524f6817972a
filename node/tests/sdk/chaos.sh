#!/usr/bin/env bash
# Runs the scenario `full` with the applications of chaos.toml: chaos.sh PATH_TO_MERIDIAN PATH_TO_MERIDIAN_CHAOS [OPTIONS of its `run`]
#
# The shipped scenario has no applications, because it must run without Go, Java and this checkout.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"

# As for a scenario, exit code 2 says that nothing is proved.
reason=$(MERIDIAN_REQUIRE_SDK=1 "$here/run.sh" - --install flagd-go flagd-java statsig-python) || { echo "$reason"; exit 2; }

scenarios=$here/../../../chaos/scenarios
cat "$scenarios/full.toml" "$here/chaos.toml" >"$work/full.toml"
ln --symbolic "$scenarios/sdks" "$here/chaos_application.py" "$work"
"${2:?name meridian-chaos}" run --binary "$binary" --scenario "$work/full.toml" "${@:3}"
