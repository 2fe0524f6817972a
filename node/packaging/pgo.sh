#!/usr/bin/env bash
# Builds target/pgo/meridian with profile-guided optimisation: an instrumented program, its training, and then the real one.
# Needs Linux, Python 3.11 and rustup. It takes twice as long as a plain `dist` build.
set -euo pipefail
cd "$(dirname "$0")/../.."

platform=$(rustc --print host-tuple)
work=$PWD/target/pgo
built=$work/$platform/dist/meridian
# Only the tool of the compiler's own LLVM can read the counters.
profdata=$(rustc --print sysroot)/lib/rustlib/$platform/bin/llvm-profdata
[ -x "$profdata" ] || rustup component add llvm-tools

# With --target, the flag does not reach build scripts, whose counters would go into the profile.
build() {
    CARGO_ENCODED_RUSTFLAGS=$1 cargo build --profile dist --locked --package meridian --target "$platform" --target-dir "$work"
}

rm -rf "$work/counters" "$work/meridian"
build "-Cprofile-generate=$work/counters"
python3 chaos/bench/training.py "$built"
"$profdata" merge --output "$work/merged" "$work"/counters/*.profraw
# Cargo compiles the dependencies again only if the flag differs, so the profile is named after its content.
profile=$work/$(sha256sum <"$work/merged" | cut -c 1-16).profdata
mv "$work/merged" "$profile"
build "-Cprofile-use=$profile"
cp "$built" "$work/meridian"
echo target/pgo/meridian
