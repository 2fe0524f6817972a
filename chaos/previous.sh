#!/usr/bin/env bash
# Builds the daemon of an earlier release, and prints where it is.
#
#   chaos/previous.sh [RELEASE|REVISION]
#
# The default is the newest release before HEAD. Releases come from the table in the upgrade guide, because a clone
# may have no tags. Exits with 2 if this checkout lacks the release, and with 64 for an unknown name.
set -euo pipefail
cd "$(dirname "$0")/.."

guide=docs/operations/upgrading.md

fail() {
    echo "error: $2" >&2
    exit "$1"
}

# Prints "NUMBER COMMIT" for each release that has a commit, oldest first.
releases() {
    sed -nE 's/^\| ([0-9]+\.[0-9]+\.[0-9]+) \| `([0-9a-f]{7,40})` \|.*/\1 \2/p' "$guide"
}

head=$(git rev-parse --verify --quiet HEAD 2>/dev/null) ||
    fail 2 "earlier releases are built from git, and $PWD is not a git checkout: run this in a clone"

name=${1:-}
listed=
while read -r number commit; do
    if [ -z "$name" ]; then
        [[ $head != "$commit"* ]] || break
        listed=$commit
    elif [ "${name#v}" = "$number" ]; then
        listed=$commit
    fi
done < <(releases)

revision=${listed:-$name}
[ -n "$revision" ] || fail 2 "$guide lists no release before this commit: name a revision"

if ! commit=$(git rev-parse --verify --quiet --short --end-of-options "$revision^{commit}"); then
    if [ "$(git rev-parse --is-shallow-repository)" = true ]; then
        fail 2 "this clone is shallow and lacks $revision: run \`git fetch --unshallow\`, or let CI fetch the whole history"
    fi
    [ -z "$listed" ] || fail 2 "this repository lacks the commit $listed from $guide: fetch it, or name a revision"
    numbers=$(releases | cut -d ' ' -f 1 | paste -s -d , - | sed 's/,/, /g')
    fail 64 "$name is not a release or a revision: name a commit, a tag, or one of $numbers"
fi

binary=$PWD/target/previous/meridian-$commit
if [ ! -f "$binary" ]; then
    echo "building the daemon of $commit" >&2
    source=$PWD/target/previous/source
    rm -rf "$source"
    mkdir -p "$source"
    # The files get the present time, because cargo would otherwise reuse its build of another revision.
    git archive "$commit" | tar --extract --touch --directory "$source"
    # The ceiling hides this checkout, because the daemon would report its commit as its own.
    GIT_CEILING_DIRECTORIES=$PWD/target/previous \
        cargo build --release --locked -p meridian --manifest-path "$source/Cargo.toml" --target-dir target/previous/build >&2
    mv target/previous/build/release/meridian "$binary"
fi
echo "$binary"
