#!/usr/bin/env bash
# Packs the fully optimised programs of this machine's platform with their licences, and prints where the archive is.
# Usage: archive.sh [PROGRAM], where PROGRAM is a finished `meridian`, such as that of pgo.sh on Linux.
# It also runs on macOS, whose tools have no long options.
set -euo pipefail
finished=${1:+$(realpath "$1")}
cd "$(dirname "$0")/../.."

platform=$(rustc --print host-tuple)
programs=(meridian)
# Chaos runs need Linux's namespaces.
if [[ $platform = *linux* ]]; then programs+=(meridian-chaos); fi
if [ -n "$finished" ]; then
    cargo build --profile dist --locked --package meridian-chaos
    install "$finished" target/dist/meridian
else
    cargo build --profile dist --locked "${programs[@]/#/--package=}"
fi

read -r _ version _ < <(target/dist/meridian --version)
name=meridian-$version-$platform
rm -rf "target/packaging/$name"
mkdir -p "target/packaging/$name"
cp "${programs[@]/#/target/dist/}" LICENSE-APACHE LICENSE-MIT README.md "target/packaging/$name"
tar -czf "target/packaging/$name.tar.gz" -C target/packaging "$name"
echo "target/packaging/$name.tar.gz"
