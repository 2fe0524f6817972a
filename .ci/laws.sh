#!/usr/bin/env bash
# Runs the generated tests of docs/INVARIANTS.md for longer than the suite does. CI_SEED repeats a run.
set -euo pipefail
cd "$(dirname "$0")/.."

export CI_SEED=${CI_SEED:-$(date +%s)}
export PROPTEST_RNG_SEED=$CI_SEED
echo "repeat the run: CI_SEED=$CI_SEED just laws"
log=$(mktemp)
trap 'rm "$log"' EXIT
status=0

# law TEST [VARIABLE=VALUE]
law() {
    # Cargo also succeeds if no test has the name.
    if env "${@:2}" cargo test --workspace --tests --locked "$1" >"$log" 2>&1 && grep --quiet "$1 \.\.\. ok" "$log"; then
        echo "passed $*"
    else
        tail --lines 60 "$log"
        echo "FAILED $*"
        status=1
    fi
}

cargo test --workspace --tests --locked --no-run
law pause_is_borne_and_loss_is_reported_in_time PROPTEST_CASES=10000
law held_values_follow_what_is_served_within_the_budget
law running_store_has_the_figures_of_a_reopened_one PROPTEST_CASES=100
law reused_index_equals_a_fresh_one PROPTEST_CASES=100
law resume_gives_what_the_writes_alone_would_have_made MERIDIAN_TEST_SEQUENCES=20000
law stop_hides_no_pin_from_an_old_file MERIDIAN_TEST_SEQUENCES=5000
law connection_lives_while_bytes_arrive_and_ends_in_silence PROPTEST_CASES=1000
law text_has_no_objects_and_each_of_its_bytes_counts PROPTEST_CASES=5000
law unleash_sdks_that_miss_events_converge_without_a_publish
law events_of_other_tenants_arrive_whatever_one_sends MERIDIAN_EVENT_SEEDS=50
law share_rises_only_after_a_passed_check MERIDIAN_RAMP_SEEDS=10000
law stalled_client_harms_no_light_client MERIDIAN_TEST_SEQUENCES=50
law count_says_all_only_if_no_client_lacks_the_version_and_soon_after_that COUNT_SEEDS=300
law follow_saves_each_edit_and_takes_none_for_a_version MERIDIAN_TEST_SEQUENCES=1000
exit $status
