#!/usr/bin/env bash
# The step of action.yml, which has the variables: finds or downloads the programs, runs the scenario, and shows its summary.
set -euo pipefail

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }
install_packages() { as_root apt-get update && as_root apt-get install --yes "$@"; }

[ -f "$SCENARIO" ] || { echo "there is no $SCENARIO: write it with \`meridian-chaos copy kill-switch\`, and commit it" >&2 && exit 2; }

if [ -n "$PACKAGE" ]; then
    if [[ $PACKAGE = *://* ]]; then
        curl --fail --location --output "$RUNNER_TEMP/meridian.deb" "$PACKAGE"
        PACKAGE=$RUNNER_TEMP/meridian.deb
    fi
    install_packages "$(realpath "$PACKAGE")"
elif ! command -v meridian >/dev/null || ! command -v meridian-chaos >/dev/null; then
    # The action's own sources give the version, because a workflow may name the action by a commit.
    version=$(sed -n 's/^version = "\(.*\)"$/\1/p' "$GITHUB_ACTION_PATH/../Cargo.toml")
    PATH=$RUNNER_TEMP/meridian:$PATH
    "$GITHUB_ACTION_PATH/../install.sh" --from "$RELEASES/download/v$version" --to "$RUNNER_TEMP/meridian" ||
        { echo "cannot install Meridian $version: use the action at the tag of a release, or give it a \`package\`" >&2 && exit 2; }
fi
tools=(e2fsprogs haproxy iproute2 libfaketime strace)
dpkg --status "${tools[@]}" >/dev/null 2>&1 || install_packages "${tools[@]}"

status=0
as_root "$(command -v meridian-chaos)" run --binary "$(command -v meridian)" --scenario "$SCENARIO" --report "$REPORT" || status=$?
if [ -d "$REPORT" ]; then
    # The upload does not run as root.
    as_root chown --recursive "$(id -u)" "$REPORT"
    [ ! -e "$REPORT/summary.md" ] || cat "$REPORT/summary.md" >>"$GITHUB_STEP_SUMMARY"
fi
exit "$status"
