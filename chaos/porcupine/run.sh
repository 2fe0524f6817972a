#!/usr/bin/env bash
# Lets Porcupine judge the history of a chaos run, and tries both checkers on a planted stale read. main.go has the exit codes.
# Usage: run.sh PATH_TO_MERIDIAN_CHAOS REPORT_DIR
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../../node/tests/harness.sh" "$0"

require go
program=$target/porcupine/porcupine
log=$(go_build "$here" "$program" 2>&1) || fail "porcupine: Go cannot build $here: $log"
# The harness removes the copy of the history even if the program is interrupted.
TMPDIR=$work "$program" "$@"
