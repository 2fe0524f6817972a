#!/usr/bin/env bash
# Checks the types, the lints and the layout of the console, and tests its pure modules: node/tests/console/lint.sh [--write]
mode=${1:---check}
set -- "$0"
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"

require node npm
tools=$target/console-lint
reason=$(install_packages npm "$tools" typescript@7.1.2 eslint@10.17.0 @eslint/js@10.0.1 prettier@3.10.3) || skip "$reason"
PATH=$tools/node_modules/.bin:$PATH

cd "$here/../../control/page"
# The other modules are older than these checks.
mapfile -t modules < <(grep -L @ts-nocheck ./*.js ./*/*.js | grep -v signed-in.js)
prettier --print-width 140 --object-wrap collapse --log-level warn "$mode" "${modules[@]}"
tsc --checkJs --noEmit --strict --target esnext --module preserve --lib esnext,dom --types '' "${modules[@]}"
NODE_PATH=$tools/node_modules eslint --config "$here/eslint.config.cjs" --max-warnings 0 "${modules[@]}"
node --test --test-reporter dot "$here"/*.test.mjs
echo "OK: the modules of the console"
