#!/usr/bin/env bash
# Real SDKs from PyPI and npm against real clusters: node/tests/sdk/run.sh PATH_TO_MERIDIAN [statsig|flagd …]
#
# An SDK that cannot be installed is SKIPPED, or fails the test if MERIDIAN_REQUIRE_SDK=1.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"
shift

install() {
    case $1 in
        statsig-python) install_packages pip "$target/sdk-$1" statsig-python-core==0.24.0 ;;
        statsig-node) install_packages npm "$target/sdk-$1" @statsig/statsig-node-core@0.23.2 ;;
        flagd-python) install_packages pip "$target/sdk-$1" openfeature-provider-flagd==0.6.1 openfeature-sdk==0.10.0 ;;
        flagd-node)
            install_packages npm "$target/sdk-$1" \
                @openfeature/flagd-provider@0.16.1 @openfeature/server-sdk@1.23.0 @grpc/grpc-js@1.14.7
            ;;
    esac
}

[ $# -gt 0 ] || set -- statsig flagd
sdks=()
for kind in "$@"; do
    case $kind in
        statsig | flagd) sdks+=("$kind-python" "$kind-node") ;;
        *) fail "unknown SDK $kind: use statsig or flagd" ;;
    esac
done

for sdk in "${sdks[@]}"; do
    { install "$sdk" || touch "$work/$sdk.failed"; } >"$work/$sdk" &
done
wait

status=0 installed=()
for sdk in "${sdks[@]}"; do
    if [ -e "$work/$sdk.failed" ]; then
        echo "SKIPPED $sdk: the real SDK was not tried: $(cat "$work/$sdk")" >&2
        [ "${MERIDIAN_REQUIRE_SDK:-0}" = 0 ] || status=1
        continue
    fi
    case $sdk in
        *-python) installed+=("$sdk=$target/sdk-$sdk/bin/python") ;;
        *-node) installed+=("$sdk=$target/sdk-$sdk/node_modules") ;;
    esac
done
[ ${#installed[@]} = 0 ] || python3 "$here/e2e.py" "$binary" "${installed[@]}" || status=1
exit "$status"
