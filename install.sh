#!/bin/sh
# Installs Meridian from a release, after it has verified the checksum. It needs no root.
# Usage: install.sh [--from URL_OR_DIRECTORY] [--to DIRECTORY]
set -eu

# The release workflow fills in the repository, and pins its copy of this script to its own release.
repository=OWNER/REPOSITORY
from=https://github.com/$repository/releases/latest/download
to=${HOME:-}/.local/bin

usage="usage: install.sh [--from URL_OR_DIRECTORY] [--to DIRECTORY]"
fail() { echo "error: $1" >&2 && exit 1; }

fetch() {
    case $from in
        *://*) curl --fail --silent --show-error --location --retry 3 --output "$work/$1" "$from/$1" ;;
        *) cp "$from/$1" "$work" ;;
    esac || fail "cannot get $from/$1: --from needs a URL or a directory that has a release's $archive and SHA256SUMS"
}

# This is a function, so that a download which breaks off runs nothing.
main() {
    while [ $# -gt 0 ]; do
        case $1:${2:-} in
            --from:?*) from=$2 ;;
            --to:?*) to=$2 ;;
            -h:* | --help:*) echo "$usage" && exit ;;
            *) fail "$usage" ;;
        esac
        shift 2
    done
    case $from in
        */OWNER/*) fail "this copy belongs to no release: name the URL or the directory of a release's files with --from" ;;
    esac
    case $(uname -sm) in
        "Linux x86_64") archive=meridian-linux-amd64.tar.gz ;;
        "Linux aarch64") archive=meridian-linux-arm64.tar.gz ;;
        "Darwin x86_64") archive=meridian-macos-amd64.tar.gz ;;
        "Darwin arm64") archive=meridian-macos-arm64.tar.gz ;;
        *) fail "there is no program for $(uname -sm): build it in a checkout with \`cargo install --path node --locked\`" ;;
    esac

    # In the destination, a rename replaces even a running program at once. /tmp may also forbid running programs.
    mkdir -p "$to" && work=$(mktemp -d "$to/.meridian.XXXXXX") || fail "cannot write to $to: name another directory with --to"
    trap 'rm -rf "$work"' EXIT
    trap 'exit 130' INT TERM
    fetch SHA256SUMS
    fetch "$archive"
    sum=$(if command -v sha256sum >/dev/null; then sha256sum; else shasum -a 256; fi <"$work/$archive")
    grep -qxF "${sum%% *}  $archive" "$work/SHA256SUMS" ||
        fail "$archive does not have the checksum in SHA256SUMS, so nothing was installed: download both again"

    tar -xzof "$work/$archive" -C "$work"
    version=$("$work/meridian" --version) ||
        fail "the program does not start here, so nothing was installed: Linux needs glibc 2.28 or later, or else use the image"
    for program in meridian meridian-chaos; do
        [ ! -e "$work/$program" ] || mv -f "$work/$program" "$to/"
    done
    echo "installed $(echo "$version" | head -n 1) in $to"
    case :$PATH: in
        *:"$to":*) ;;
        *) echo "add it to your PATH: export PATH=\"$(cd "$to" && pwd):\$PATH\"" ;;
    esac
    echo "try it: meridian dev"
}

main "$@"
