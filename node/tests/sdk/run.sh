#!/usr/bin/env bash
# Real SDKs from PyPI and npm against real clusters: node/tests/sdk/run.sh PATH_TO_MERIDIAN [statsig|flagd|unleash|words|DOCUMENT.json …]
#
# With documents it only compares what SDKs evaluate from them, with and without Meridian, and from payloads.
# With `words` it runs only words.py.
# An SDK that cannot be installed is SKIPPED, or fails the test if MERIDIAN_REQUIRE_SDK=1.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"
shift

CHROMIUM=$(command -v chromium chromium-browser google-chrome | head -n 1) || true
export CHROMIUM

install_for_browser() {
    [ -n "$CHROMIUM" ] || { echo "there is no chromium"; return 1; }
    install_packages npm "$target/sdk-$1" playwright-core@1.66.0 "${@:2}"
}

install() {
    case $1 in
        statsig-python) install_packages pip "$target/sdk-$1" statsig-python-core==0.24.2 ;;
        statsig-node) install_packages npm "$target/sdk-$1" @statsig/statsig-node-core@0.23.2 ;;
        statsig-legacy-python) install_packages pip "$target/sdk-$1" statsig==0.72.1 ;;
        statsig-legacy-node) install_packages npm "$target/sdk-$1" statsig-node@6.5.2 ;;
        statsig-device-node) install_packages npm "$target/sdk-$1" @statsig/js-on-device-eval-client@3.33.5 ;;
        flagd-python) install_packages pip "$target/sdk-$1" openfeature-provider-flagd==0.6.1 openfeature-sdk==0.11.0 ;;
        flagd-node)
            install_packages npm "$target/sdk-$1" \
                @openfeature/flagd-provider@0.16.1 @openfeature/server-sdk@1.23.0 @grpc/grpc-js@1.14.7
            ;;
        unleash-python) install_packages pip "$target/sdk-$1" UnleashClient==6.9.1 ;;
        unleash-node) install_packages npm "$target/sdk-$1" unleash-client@6.12.2 ;;
        unleash-browser) install_for_browser "$1" unleash-proxy-client@3.8.2 ;;
        ofrep-python) install_packages pip "$target/sdk-$1" openfeature-provider-ofrep==0.3.0 ;;
        ofrep-node) install_packages npm "$target/sdk-$1" @openfeature/ofrep-provider@0.1.3 @openfeature/server-sdk@1.23.0 ;;
        ofrep-browser) install_for_browser "$1" @openfeature/ofrep-web-provider@0.4.3 @openfeature/web-sdk@1.10.0 ;;
    esac
}

statsig=(statsig{,-legacy}-{python,node} statsig-device-node)
flagd=(flagd-{python,node} ofrep-{python,node,browser})
unleash=(unleash-{python,node,browser})
sdks=() documents=() only_words=
for word in "$@"; do
    case $word in
        statsig) sdks+=("${statsig[@]}") ;;
        flagd) sdks+=("${flagd[@]}") ;;
        unleash) sdks+=("${unleash[@]}") ;;
        words) only_words=1 ;;
        *.json) documents+=("$word") ;;
        *) fail "unknown SDK $word: use statsig, flagd or unleash" ;;
    esac
done
[ ${#sdks[@]} -gt 0 ] || sdks=("${statsig[@]}" "${flagd[@]}" "${unleash[@]}")

for sdk in "${sdks[@]}"; do
    { install "$sdk" || touch "$work/$sdk.failed"; } >"$work/$sdk" &
done
wait

status=0 installed=() of_unleash=() of_ofrep=()
for sdk in "${sdks[@]}"; do
    if [ -e "$work/$sdk.failed" ]; then
        echo "SKIPPED $sdk: the real SDK was not tried: $(cat "$work/$sdk")" >&2
        [ "${MERIDIAN_REQUIRE_SDK:-0}" = 0 ] || status=1
        continue
    fi
    case $sdk in
        *-python) place=$target/sdk-$sdk/bin/python ;;
        *-node | *-browser) place=$target/sdk-$sdk/node_modules ;;
    esac
    case $sdk in
        unleash-*) of_unleash+=("$sdk=$place") ;;
        ofrep-*) of_ofrep+=("$sdk=$place") ;;
        *) installed+=("$sdk=$place") ;;
    esac
done

# Statsig's SDKs report errors to statsig.com, so the tests get a network that has loopback only.
isolated=(unshare --net sh -c 'ip link set lo up && exec "$@"' sh)
[ "$(id -u)" = 0 ] || isolated=(unshare --map-root-user "${isolated[@]:1}")
if ! "${isolated[@]}" true 2>"$work/unshare"; then
    echo "SKIPPED isolating the SDKs from the network: $(cat "$work/unshare")" >&2
    isolated=()
fi
trials=$target/debug/examples/trials
if [ ! -x "$trials" ]; then
    echo "SKIPPED words and stops: $trials is missing (cargo build --workspace --example trials)" >&2
    [ "${MERIDIAN_REQUIRE_SDK:-0}" = 0 ] || status=1
elif [ ${#documents[@]} = 0 ] && [ $((${#installed[@]} + ${#of_unleash[@]})) -gt 0 ]; then
    "${isolated[@]}" python3 "$here/words.py" "$binary" "$trials" "${installed[@]}" "${of_unleash[@]}" || status=1
    [ -n "$only_words" ] || "${isolated[@]}" python3 "$here/stops.py" "$binary" "$trials" "${installed[@]}" "${of_unleash[@]}" || status=1
fi
[ -z "$only_words" ] || exit "$status"
if [ ${#of_unleash[@]} -gt 0 ] && [ ${#documents[@]} = 0 ]; then
    "${isolated[@]}" python3 "$here/unleash.py" "$binary" "${of_unleash[@]}" || status=1
fi
if [ ${#of_ofrep[@]} -gt 0 ] && [ ${#documents[@]} = 0 ]; then
    "${isolated[@]}" python3 "$here/ofrep.py" "$binary" "${of_ofrep[@]}" "${installed[@]}" || status=1
fi
[ ${#installed[@]} -gt 0 ] || exit "$status"
run() { "${isolated[@]}" python3 "$here/$1" "$binary" "${installed[@]}" "${@:2}" || status=1; }

run equivalence.py "${documents[@]}"
run targets.py "${documents[@]}"
[ ${#documents[@]} = 0 ] || exit "$status"
run e2e.py
run id_lists.py
run client_keys.py
exit "$status"
