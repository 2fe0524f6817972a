# shellcheck shell=bash
# How .ci/run runs its steps. Each runs once, and the run exits with 0 only if every step has ended with 0 in its time.
# A line that begins with SKIPPED counts as one skip, and its step does not count as passed.
#
# No process id is kept, because the kernel gives it to another process once a step has ended. Instead, a step holds the lock
# of its status file while it runs, and writes its exit code there. A step that ends without one has failed.

# The caller sets it. The steps of one part have different names.
part=
declare -A commands running codes
table=()
skips=()
failures=()
passed=0
is_complete=false

# begin_run MINUTES COMMAND: the command repeats the run.
begin_run() {
    last_second=$(($1 * 60))
    run_command=$2
    # Each run has its own directory, so that no run replaces the evidence of a failure.
    kept=target/ci/$(date --utc +%Y%m%dT%H%M%S)-$$
    mkdir -p "$kept"
    rm -f target/ci/summary
    echo "$run_command; the logs are in $kept"
    trap summary EXIT
    trap 'exit 1' HUP INT TERM
}

end_run() { is_complete=true; }

# step NAME MINUTES COMMAND…
step() {
    beside "$@"
    finish "$1"
}

# beside NAME MINUTES COMMAND…: goes on while other steps run, until `finish NAME`.
beside() {
    local log
    log=$(log_of "$1")
    commands[$1]=$(printf ' %q' "${@:3}")
    : >"$log"
    # The step inherits the lock, so that it never seems to have ended before it has begun.
    {
        flock 9
        running[$1]=true
        timed "$@" >>"$log" 2>&1 &
    } 9>"$(status_of "$1")"
}

# until_prints NAME PATTERN: also returns when the step has ended.
until_prints() {
    until flock --nonblock "$(status_of "$1")" true || grep --quiet "$2" "$(log_of "$1")"; do sleep 0.2; done
}

# finish NAME: shows what the step prints until it ends.
finish() {
    printf '\n== %s: %s (%s s since the start)\n' "$part" "$1" "$SECONDS"
    # In the foreground, these would delay the traps.
    flock "$(status_of "$1")" true &
    tail --lines=+1 --follow --sleep-interval=0.05 --pid=$! "$(log_of "$1")" &
    wait $!
    record "$1"
}

finish_all() {
    local name
    for name in "${!running[@]}"; do finish "$name"; done
}

# need NAME…: ends the run if one of these steps fails, because the next ones would test the programs of an earlier build.
need() {
    local name
    for name; do
        [ -z "${running[$name]:-}" ] || finish "$name"
        [ "${codes[$name]}" = 0 ] || exit 1
    done
}

log_of() { echo "$kept/$part-${1//[^A-Za-z0-9]/-}.log"; }

status_of() { echo "$(log_of "$1").status"; }

# Signals only the children that this shell still has, and waits for them.
end_jobs() {
    local pid
    for pid in $(jobs -pr); do kill "$pid" 2>/dev/null || true; done
    wait
}

# timed NAME MINUTES COMMAND…: the last line of its output says how the command ended. Descriptor 9 is the status file.
timed() {
    local began=$SECONDS
    local left=$((last_second - SECONDS))
    local limit=$((left < $2 * 60 ? left : $2 * 60))
    local code=0
    if [ "$limit" -le 0 ]; then
        echo "the run has no time left (raise CI_MINUTES)"
        return 1
    fi
    trap 'end_jobs; printf "\nended with the run\n"; exit 1' TERM
    # A daemon that the command leaves behind must not keep the lock.
    timeout --kill-after=40 "$limit" "${@:3}" 9>&- &
    wait $! || code=$?
    case $code in
        0) printf '\n%s s\n' $((SECONDS - began)) ;;
        124) printf '\nout of time after %s s\n' $((SECONDS - began)) ;;
        *) printf '\nexit code %s after %s s\n' "$code" $((SECONDS - began)) ;;
    esac
    echo "$code" >&9
}

# record NAME: for a step that has ended.
record() {
    local log own_skips outcome ending
    log=$(log_of "$1")
    codes[$1]=$(<"$(status_of "$1")")
    unset 'running[$1]'
    ending=$(tail --lines=1 "$log")
    mapfile -t own_skips < <(grep --text '^SKIPPED' "$log")
    skips+=("${own_skips[@]}")
    if [ "${codes[$1]}" != 0 ]; then
        outcome=FAILED
        failures+=("$(
            echo "FAILED $part: $1: $ending; see $log"
            # A service may cut a long output, so the summary has the first causes.
            grep --text --max-count=10 --extended-regexp '^(BROKEN|FAILED|MISSED|NEVER|error|repeat it)|\.\.\. FAILED$' "$log" |
                cut --characters=-300 | sed 's/^/  /' || true
            echo "  repeat the step:${commands[$1]}"
        )")
    elif [ ${#own_skips[@]} != 0 ]; then
        outcome="${#own_skips[@]} skipped"
    else
        outcome=passed
        passed=$((passed + 1))
    fi
    table+=("$(printf '  %-11s %s: %s, %s' "$outcome" "$part" "$1" "$ending")")
}

# Ends what still runs, and decides the exit code.
summary() {
    local name
    trap '' HUP INT TERM
    end_jobs
    for name in "${!running[@]}"; do record "$name"; done
    $is_complete || failures+=("FAILED the remaining steps: the run ended before them")
    {
        printf '%s\n' "" "== $SECONDS s in all; the logs are in $kept" "${table[@]}" "${skips[@]}" "${failures[@]}"
        [ ${#failures[@]} = 0 ] || echo "repeat the run: $run_command"
        echo "$passed passed, ${#failures[@]} failed, ${#skips[@]} skipped"
    } | tee "$kept/summary" target/ci/summary
    exit $((${#failures[@]} > 0))
}
