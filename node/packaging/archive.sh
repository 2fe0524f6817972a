#!/usr/bin/env bash
# Packs finished programs of this machine's platform with their licences, under the name that install.sh asks for.
# Usage: archive.sh DIRECTORY PROGRAM…, which writes into DIRECTORY. It also runs on macOS, whose tools have no long options.
set -euo pipefail
: "${2:?usage: archive.sh DIRECTORY PROGRAM…}"
repository=$(dirname "$0")/../..

platform=$(uname -sm | sed 's/Linux /linux-/; s/Darwin /macos-/; s/x86_64/amd64/; s/aarch64/arm64/')
files=$(mktemp -d)
trap 'rm -r "$files"' EXIT
install "${@:2}" "$files"
cp "$repository"/{LICENSE-APACHE,LICENSE-MIT,README.md} "$files"
mkdir -p "$1"
(cd "$files" && tar -czf - -- *) >"$1/meridian-$platform.tar.gz"
