#!/usr/bin/env bash
# Compares the libraries meridian, meridian-client and meridian-proto with the record of the last release.
#
#   .ci/api.sh            exits with 1 if a released item is gone or differs, or if `meridian` has a new one
#   .ci/api.sh --record   writes the record anew, for a release
set -euo pipefail
cd "$(dirname "$0")/.."

case "$*" in
"" | --record) ;;
*)
    echo "usage: .ci/api.sh [--record]" >&2
    exit 64
    ;;
esac

skip() {
    echo "SKIPPED the API of the libraries: $1"
    exit 0
}

command -v python3 >/dev/null || skip "python3 is not installed"
# The JSON of rustdoc is unstable, so only the pinned compiler may write it.
pinned=$(<.ci/rust-version)
if [[ $(rustc --version) != "rustc $pinned "* ]]; then
    rustup toolchain install "$pinned" --profile minimal --no-self-update || skip "rustup cannot install Rust $pinned"
    export RUSTUP_TOOLCHAIN=$pinned
fi
export RUSTC_BOOTSTRAP=1 PYTHONDONTWRITEBYTECODE=1

python3 -m unittest discover --start-directory .ci/api
# A directory of its own, because these variables would make cargo compile the tests again. No C code of it ever runs.
target=${CARGO_TARGET_DIR:-target}/api
CFLAGS=-O0 RUSTDOCFLAGS="-Z unstable-options --output-format json --cap-lints allow" \
    cargo doc --locked --no-deps --lib --target-dir "$target" --package=meridian{,-serve,-control,-client,-proto}
python3 .ci/api/compare.py "$target/doc" node/tests/released/api.txt "$@"
