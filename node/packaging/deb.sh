#!/usr/bin/env bash
# Makes the Debian package of the fully optimised programs, with the manual and the completions that `meridian` writes itself.
# Prints where it is. Needs cargo-deb.
# Usage: deb.sh [PROGRAM], where PROGRAM is a finished `meridian`, such as that of pgo.sh.
set -euo pipefail
finished=${1:+$(realpath "$1")}
cd "$(dirname "$0")/../.."

if [ -n "$finished" ]; then
    cargo build --profile dist --locked --package meridian-chaos
    install "$finished" target/dist/meridian
else
    cargo build --profile dist --locked --package meridian --package meridian-chaos
fi
binary=target/dist/meridian
made=target/packaging
rm -rf "$made/man" "$made/completions"
mkdir -p "$made/man" "$made/completions"
"$binary" man "$made/man"
for shell in bash zsh fish; do "$binary" completions "$shell" >"$made/completions/meridian.$shell"; done
# Some versions of cargo-deb print the path too.
cargo deb --quiet --no-build --profile dist --package meridian --output "$made/meridian.deb" >/dev/null
echo "$made/meridian.deb"
