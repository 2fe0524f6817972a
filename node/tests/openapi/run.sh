#!/usr/bin/env bash
# Holds a node's answers to the OpenAPI description that it serves. Usage: run.sh path/to/meridian [OPTIONS OF schemathesis run]
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"
shift
require curl python3
said=$(install_packages pip "$target/schemathesis" schemathesis==4.32.5) || skip "$said"

configure_node
"$binary" bundle key "$work/bundle.pem" --new >/dev/null
# Streams and long polls end after a second, because schemathesis reads each response to its end.
start_node --set limits.stream_age_ms=1000 --set "bundle.key_file=$work/bundle.pem"
until_ok "$binary" project create shop
"$binary" env create shop/production
SDK_KEY=$("$binary" key create shop/production)
echo ada >"$work/ids"
"$binary" list set shop/production beta "$work/ids"
"$binary" publish shop/production "$here/../../src/commands/dev/sample.statsig.json" --format statsig

# schemathesis keeps its caches in the current directory.
cd "$work"
SDK_KEY=$SDK_KEY no_proxy=127.0.0.1 "$target/schemathesis/bin/schemathesis" --config-file "$here/schemathesis.toml" \
    run "http://$http/openapi.json" "$@" || fail "the node and its description differ"
