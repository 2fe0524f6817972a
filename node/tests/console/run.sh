#!/usr/bin/env bash
# The console in a real browser, against `meridian dev`: node/tests/console/run.sh PATH_TO_MERIDIAN [DIRECTORY_FOR_SCREENSHOTS | --measure]
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"

script=console.mjs screenshots=
if [ "${2:-}" = --measure ]; then script=measure.mjs; else screenshots=${2:+$(mkdir -p "$2" && realpath "$2")}; fi
for name in chromium chromium-browser google-chrome; do
    browser=$(command -v "$name") && break
done
[ -n "${browser:-}" ] || skip "there is no chromium"
driver=$target/console-driver
reason=$(install_packages npm "$driver" playwright-core@1.66.0 axe-core@4.14.1) || skip "$reason"

# SDKs, where their own test has installed them.
sdk=
if [ -e "$target/sdk-statsig-python/installed" ]; then sdk=$target/sdk-statsig-python/bin/python; fi

# Statsig's SDKs report errors to statsig.com, so the test gets a network that has loopback only.
isolated=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh)
[ "$(id -u)" = 0 ] || isolated=(unshare --map-root-user "${isolated[@]:1}")
if ! "${isolated[@]}" true 2>"$work/unshare"; then
    echo "SKIPPED isolating the SDKs from the network: $(cat "$work/unshare")" >&2
    isolated=()
fi

# Node looks for packages from the script upwards, and this one is elsewhere.
export DRIVER=$driver/node_modules/playwright-core/index.mjs AXE=$driver/node_modules/axe-core/axe.min.js
in_browser() { SDK_PYTHON=$sdk TARGET=$target WORK=$work "${isolated[@]}" node "$here/$script" "$binary" "$browser" "$screenshots"; }
in_browser
[ "$script" = console.mjs ] && [ -z "${PARTS:-}" ] || exit 0
# Each gets its own cluster: one begins without projects, and no other part needs an election.
PARTS=settings in_browser
PARTS=outage in_browser
"$here/../run.sh" "$binary" console "$browser"
