#!/usr/bin/env bash
# Runs the step of action.yml with the example application, as a runner would, from a release on this machine.
# Usage: action_test.sh PATH_TO_MERIDIAN
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../node/tests/harness.sh"
[ "$(id -u)" = 0 ] || skip "the action: a chaos run needs root"

venv=$target/chaos-venv
mapfile -t sdks <"$here/scenarios/sdks/requirements.txt"
reason=$(install_packages pip "$venv" "${sdks[@]}") || skip "the action: $reason"
export PATH=$venv/bin:$PATH GITHUB_ACTION_PATH=$here GITHUB_STEP_SUMMARY=$work/summary RUNNER_TEMP=$work
export SCENARIO=kill-switch.toml PACKAGE='' REPORT=chaos-report RELEASES=file://$work/releases
cd "$work"

! "$here/action.sh" 2>refusal || fail "the action passes without a scenario"
grep --quiet 'meridian-chaos copy kill-switch' refusal || fail "$(<refusal)"
"$binary-chaos" copy kill-switch

! "$here/action.sh" 2>refusal || fail "the action passes without a release"
grep --quiet 'at the tag of a release' refusal || fail "$(<refusal)"
read -r _ version _ < <("$binary" --version)
"$here/../node/packaging/archive.sh" "releases/download/v$version" "$binary" "$binary-chaos"
(cd "releases/download/v$version" && sha256sum meridian-* >SHA256SUMS)
"$here/action.sh"
cmp summary chaos-report/summary.md || fail "the job has not got the summary"
echo "OK: the action"
