#!/usr/bin/env bash
# Builds a vendor's program below target/: install.sh flagd-core, or install.sh unleash-edge VERSION
# Checks the daemon whose path FLAGD holds: install.sh flagd VERSION
#
# Exit code 3 says that this machine lacks a tool or a package.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../../harness.sh" "$0"

skip() { echo "$1"; exit 3; }

case $1 in
    flagd-core)
        require go
        or_skip go -C "$here/../drivers/go/flagdcore" list -deps .
        go_build "$here/../drivers/go/flagdcore" "$target/flagd-core/flagd"
        ;;
    unleash-edge)
        require cargo
        CARGO_PROFILE_DEV_DEBUG=0 or_skip cargo install "unleash-edge@$2" --locked --debug --no-default-features \
            --root "$target/unleash-edge" --target-dir "$work/build"
        ;;
    flagd)
        [ -n "${FLAGD:-}" ] || skip "set FLAGD to the absolute path of flagd $2"
        said=$(isolated "$FLAGD" version) || skip "$FLAGD does not run: $said"
        [[ $said == *"$2"* ]] || skip "$FLAGD is not version $2: $said"
        ;;
    *) fail "unknown program $1" ;;
esac
