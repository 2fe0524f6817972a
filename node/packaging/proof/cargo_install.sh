#!/usr/bin/env bash
# Installs the last commit from a git URL, as docs/operations/installing.md advises, and uses the program outside the checkout.
# Needs crates.io.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../../tests/harness.sh" "$0"
require cargo jq

repository=$(git -C "$here" rev-parse --show-toplevel)
commit=$(git -C "$repository" rev-parse HEAD)
cd "$work"
# The directory keeps the compiled dependencies for the next run. Cargo would also take our own crates from there,
# although they are those of another commit.
rm -rf "$target"/cargo-install/dist/.fingerprint/meridian-*
cargo install --git "file://$repository" --rev "$commit" meridian --locked --profile dist \
    --root "$work/root" --target-dir "$target/cargo-install"
binary=$work/root/bin/meridian

version=$("$binary" --version)
echo "$version"
[[ $version = *"${commit:0:7}"* ]] || fail "the version does not name the commit $commit"

page=$("$binary" help quorum-lost)
[[ $page = *"meridian recover"* ]] || fail "the program lacks the pages of the manual"

"$binary" dev --base-port 0 --output json >"$work/cluster.json" 2>"$work/dev.log" &
until_ok jq --exit-status --slurp '.[0].operator_token' "$work/cluster.json"
MERIDIAN_TOKEN=$(jq --raw-output --slurp '.[0].operator_token' "$work/cluster.json")
MERIDIAN_ENDPOINTS=$(jq --raw-output --slurp '[.[0].grpc[]] | join(",")' "$work/cluster.json")
export MERIDIAN_TOKEN MERIDIAN_ENDPOINTS
"$binary" get demo/production | jq --exit-status .feature_gates.checkout.enabled >/dev/null ||
    fail "the cluster does not serve the sample flags"
echo "OK: installed from a git URL, and serving"
