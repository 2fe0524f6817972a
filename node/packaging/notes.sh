#!/usr/bin/env bash
# Prints the notes of a release: its section of docs/releases.md. Usage: notes.sh [VERSION]
# Fails if the workspace or the chart has another version, because a published file cannot be taken back.
set -euo pipefail
cd "$(dirname "$0")/../.."

fail() { echo "error: $1" >&2; exit 1; }
built=$(sed -n 's/^version = "\(.*\)"$/\1/p' Cargo.toml)
version=${1:-$built}
[ "$built" = "$version" ] || fail "Cargo.toml has version $built, not $version: change the version or the tag"
chart=node/packaging/chart/Chart.yaml
for field in version appVersion; do
    grep --quiet --line-regexp --fixed-strings "$field: $version" "$chart" || fail "set $field to $version in $chart"
done

page=docs/releases.md
notes=$(awk -v heading="## $version" '/^(#|##) / { inside = $0 == heading; next } inside' "$page")
[ -n "$notes" ] || fail "$page has no notes for $version: write them under the heading \"## $version\""
# The page of a release is outside the repository, so a relative link would lead nowhere.
docs=https://github.com/$(sed -n 's/^repository=//p' install.sh)/blob/v$version/docs
sed -E "s|\]\(([^):#][^):]*)\)|]($docs/\1)|g" <<<"$notes"
