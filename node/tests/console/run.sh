#!/usr/bin/env bash
# The console in a real browser, against `meridian dev`: node/tests/console/run.sh PATH_TO_MERIDIAN [DIRECTORY_FOR_SCREENSHOTS]
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"

screenshots=${2:+$(mkdir -p "$2" && realpath "$2")}
for name in chromium chromium-browser google-chrome; do
    browser=$(command -v "$name") && break
done
[ -n "${browser:-}" ] || skip "there is no chromium"
driver=$target/console-driver
reason=$(install_packages npm "$driver" playwright-core@1.66.0) || skip "$reason"

# SDKs, where their own test has installed them.
sdk=
if [ -e "$target/sdk-statsig-python/installed" ]; then sdk=$target/sdk-statsig-python/bin/python; fi
if [ -e "$target/sdk-flagd-node/installed" ]; then export FLAGD_MODULES=$target/sdk-flagd-node/node_modules; fi

# Node looks for packages from the script upwards, and this one is elsewhere.
DRIVER=$driver/node_modules/playwright-core/index.mjs SDK_PYTHON=$sdk node "$here/console.mjs" "$binary" "$browser" "$screenshots"

provider=$target/console-provider
reason=$(install_packages npm "$provider" oidc-provider@9.16.1) || skip "$reason"
configure_node
console=127.0.0.1:$(free_port)
start_node --set "listen.console=$console"
DRIVER=$driver/node_modules/playwright-core/index.mjs PROVIDER=$provider/node_modules/oidc-provider/lib/index.js \
    node "$here/sign-in.mjs" "$binary" "$browser" "$console" "$work"
