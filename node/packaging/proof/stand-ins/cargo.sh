#!/bin/sh
# Answers `cargo build` with the programs in $FINISHED_PROGRAMS.
set -eu
[ "$1" = build ]

shift
profile=debug
packages=
while [ $# -gt 0 ]; do
    case $1 in
        --profile) profile=$2 && shift ;;
        --package) packages="$packages $2" && shift ;;
        --locked) [ -f Cargo.lock ] ;;
        *) echo "the stand-in for cargo does not know $1: add it" >&2 && exit 2 ;;
    esac
    shift
done
for package in $packages; do install -D "$FINISHED_PROGRAMS/$package" "target/$profile/$package"; done
