#!/usr/bin/env bash
# Runs the step of action.yml with the example application, as a runner would that has the programs. Usage: action_test.sh PATH_TO_MERIDIAN
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../node/tests/harness.sh"
[ "$(id -u)" = 0 ] || skip "the action: a chaos run needs root"

venv=$target/chaos-venv
mapfile -t sdks <"$here/scenarios/sdks/requirements.txt"
reason=$(install_packages pip "$venv" "${sdks[@]}") || skip "the action: $reason"
export PATH=${binary%/*}:$venv/bin:$PATH GITHUB_ACTION_PATH=$here GITHUB_STEP_SUMMARY=$work/summary RUNNER_TEMP=$work
export SCENARIO=kill-switch.toml PACKAGE='' REPORT=chaos-report
cd "$work"

! "$here/action.sh" 2>refusal || fail "the action passes without a scenario"
grep --quiet 'meridian-chaos copy kill-switch' refusal || fail "$(<refusal)"
meridian-chaos copy kill-switch
"$here/action.sh"
cmp summary chaos-report/summary.md || fail "the job has not got the summary"
echo "OK: the action"
