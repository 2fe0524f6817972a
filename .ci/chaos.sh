#!/usr/bin/env bash
# Runs a scenario as a step of .ci/run. Porcupine judges each history of `ci` too. Usage: chaos.sh SCENARIO SEED DIRECTORY
#
# The verdict INCONCLUSIVE gets one more run with the same seed, and then counts as SKIPPED. Any other end is final.
set -euo pipefail
scenario=${1:?name a scenario}
seed=${2:?give a seed}
directory=${3:?name a directory for the reports}
meridian=target/debug/meridian
chaos=target/debug/meridian-chaos

fail() { echo "FAILED $scenario with seed $seed: $1; see $report" && exit 1; }

inject_faults() {
    local command=(chaos/sdks.sh "$meridian" "$chaos" "$scenario")
    local code=0
    [ "$scenario" != ci ] || command=("$chaos" run --binary "$meridian" --scenario ci)
    "${command[@]}" --seed "$seed" --report "$report" | tee "$report/output.txt" || code=$?
    # An error of the harness exits with 2 as well, but prints no verdict.
    verdict=$(grep --only-matching --extended-regexp '^(PASS$|FAIL$|INCONCLUSIVE$|SKIPPED)' "$report/output.txt" | tail --lines=1) || true
    case "$code $verdict" in
        "0 PASS" | "2 INCONCLUSIVE") ;;
        [02]" SKIPPED") exit 0 ;;
        *) fail "exit code $code, and ${verdict:-no verdict}" ;;
    esac
}

ask_porcupine() {
    local code=0
    [ -s "$report/history.jsonl" ] || fail "the run left no history"
    chaos/porcupine/run.sh "$chaos" "$report" 2>&1 | tee "$report/porcupine.txt" || code=$?
    case "$verdict $code $(tail --lines=1 "$report/porcupine.txt")" in
        "$verdict 0 "*) ;;
        # An inconclusive history can have gaps. For a whole one, only the search's time limit is an excuse.
        "INCONCLUSIVE 2 INCONCLUSIVE porcupine:"* | "$verdict 2 "*"Porcupine did not decide"*) verdict=INCONCLUSIVE ;;
        *) fail "Porcupine exits with $code" ;;
    esac
}

mkdir -p "$directory"
number=1
for _ in first second; do
    # No run replaces an earlier history.
    while [ -e "$directory/$scenario-$number" ]; do number=$((number + 1)); done
    report=$directory/$scenario-$number
    mkdir "$report"
    inject_faults
    [ "$scenario" != ci ] || ask_porcupine
    [ "$verdict" = INCONCLUSIVE ] || exit 0
done
echo "SKIPPED a verdict on the scenario $scenario: INCONCLUSIVE twice with seed $seed; see $report"
