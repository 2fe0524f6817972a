#!/usr/bin/env bash
# Lets cargo-mutants break the rules that changed since REVISION, or in the last four weeks: mutants.sh flags|writes [REVISION]
#
# It tries the mutants in a random order for an hour, in a copy of the checkout.
# Exit codes: 0 the tests noticed each one that was tried; 1 they missed one, or the run failed; 2 no verdict; 64 wrong command.
set -euo pipefail
cd "$(dirname "$0")/.."

# The modules of node/tests/services and node/tests/e2e that test writes. With all tests, an hour would try only a few mutants.
TESTS_OF_WRITES=(writes authored flag_rollback flags history id_lists launches mirrors mitigations objects pins publish_checks queue resumes stops)

case ${1:-} in
    flags) rules=node/flags/src tests=() ;;
    writes)
        rules=node/control/src/writes
        # Unlike --test-workspace, these also choose the tests of the run without a mutant, which shows that they pass.
        tests=(--cargo-arg={--workspace,--lib,--test=services,--test=e2e} -- -- "${TESTS_OF_WRITES[@]/%/::}")
        ;;
    *) echo "usage: $0 flags|writes [REVISION]" >&2 && exit 64 ;;
esac
fail() { echo "FAILED $1" && exit 1; }

[ -d "$rules" ] || fail "$rules does not exist: name the rules' new directory in $0"
base=${2:-$(git rev-list --max-count=1 --first-parent --before='4 weeks ago' HEAD)}
# In a younger history, all lines are new.
: "${base:=$(git hash-object -t tree /dev/null)}"
report=target/mutants/$1
rm -rf "$report"
mkdir -p "$report"
git diff --no-renames "$base" -- "$rules" "$rules.rs" >"$report/changes.diff" || fail "git cannot compare the checkout with $base"

PATH=$PWD/target/cargo-mutants/bin:$PATH
cargo install cargo-mutants --version 27.1.0 --locked --root target/cargo-mutants || fail "cannot install cargo-mutants"
mutants=(cargo mutants --workspace --in-diff "$report/changes.diff")
count=$("${mutants[@]}" --list | wc -l) || fail "cargo-mutants cannot list the mutants"
[ "$count" != 0 ] || { echo "no rule in $rules has changed since $base" && exit; }

code=0
timeout --foreground 60m "${mutants[@]}" --shuffle --output "$report" "${tests[@]}" || code=$?
# 2 is for a missed mutant, 3 for one that makes the tests hang, and 124 for the end of the hour.
[[ $code = @(0|2|3|124) ]] || fail "cargo-mutants exits with $code: see $report"
results=$report/mutants.out
missed=$(wc -l <"$results/missed.txt")
noticed=$(cat "$results"/{caught,timeout}.txt | wc -l)
echo "of $count mutants, the tests noticed $noticed and missed $missed; the others do not compile, or were not tried"
[ "$missed" = 0 ] || fail "the tests miss the mutants in $results/missed.txt"
[ "$noticed" != 0 ] || { echo "INCONCLUSIVE no mutant was tested" && exit 2; }
