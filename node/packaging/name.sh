#!/usr/bin/env bash
# Writes the repository's name into install.sh, the chart and the manual, in place of the name that install.sh has now.
# The release workflow does this in its own checkouts. Usage: name.sh NAME, which is the repository's path on GitHub.
set -euo pipefail
cd "$(dirname "$0")/../.."

[[ ${1:-} =~ ^[[:alnum:]-]+/[[:alnum:]._-]+$ ]] || { echo "error: give the owner and the repository, as in: name.sh acme/meridian" >&2 && exit 2; }
OLD=$(sed -n 's/^repository=//p' install.sh)
# A registry takes only lowercase names, and GitHub takes any case.
NEW=$(tr '[:upper:]' '[:lower:]' <<<"$1")
export OLD NEW
grep -rlF "$OLD" install.sh README.md docs node/packaging/chart |
    xargs perl -pi -e 's/(^repository=|github\.com\/|ghcr\.io\/|uses: )\Q$ENV{OLD}\E\b/$1$ENV{NEW}/g'
