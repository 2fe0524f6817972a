#!/usr/bin/env bash
# Fuzzes all targets, or the named ones, for SECONDS each: chaos/fuzz/run.sh SECONDS [TARGET …]
#
# Starts from the seeds and from the corpus of earlier runs (libfuzzer/corpus). A failing input is left in
# libfuzzer/artifacts/TARGET: move it to seeds/TARGET, where the tests replay it. Without a nightly compiler, or
# if cargo-fuzz cannot be installed, the script prints SKIPPED and succeeds, unless MERIDIAN_REQUIRE_FUZZ=1.
set -euo pipefail

seconds=${1:?usage: $0 SECONDS [TARGET …]}
shift
cd "$(dirname "$0")"
fuzz() { cargo +nightly fuzz "$1" --fuzz-dir libfuzzer "${@:2}"; }
# See libfuzzer/Cargo.toml. `build` and `run` need the same flags, because both compile.
cheaply=(-Z profile-hint-mostly-unused)

skip() {
    echo "SKIPPED fuzz: $1" >&2
    [ "${MERIDIAN_REQUIRE_FUZZ:-0}" = 1 ] && exit 1
    exit 0
}

tools=$(realpath -m ../../target/cargo-fuzz)
export PATH=$PATH:$tools/bin
cargo +nightly --version >/dev/null 2>&1 || skip "there is no nightly compiler (rustup toolchain install nightly)"
cargo fuzz --version >/dev/null 2>&1 || cargo install cargo-fuzz --locked --root "$tools" || skip "cannot install cargo-fuzz"

fuzz build "${cheaply[@]}"
if [ $# = 0 ]; then targets=(seeds/*); set -- "${targets[@]#seeds/}"; fi
for target; do
    [ -d "seeds/$target" ] || { echo "unknown target $target: name a directory of $PWD/seeds" >&2; exit 2; }
    echo "== $target"
    mkdir -p libfuzzer/{corpus,artifacts}/"$target"
    export MERIDIAN_FUZZ_TARGET=$target
    # No input may take seconds or gigabytes.
    fuzz run "${cheaply[@]}" parsers "libfuzzer/corpus/$target" "seeds/$target" -- \
        -artifact_prefix="libfuzzer/artifacts/$target/" \
        -max_total_time="$seconds" -max_len=65536 -timeout=5 -rss_limit_mb=1024 -verbosity=0 -print_final_stats=1 2>&1 |
        grep --line-buffered -v '^INFO:\|^stat::new_units\|^stat::average\|^stat::slowest'
done
