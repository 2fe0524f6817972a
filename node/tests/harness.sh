# shellcheck shell=bash disable=SC2034
# Shared set-up of the test scripts that use third-party programs. Their first argument is the meridian binary.
set -euo pipefail

binary=$(realpath "${1:?usage: $0 PATH_TO_MERIDIAN}")
here=$(cd "$(dirname "$0")" && pwd)
target=$(realpath -m "${CARGO_TARGET_DIR:-$(dirname "${BASH_SOURCE[0]}")/../../target}")
work=$(mktemp -d)
# Scripts in Python start nodes with the package chaos/harness.
PYTHONPATH=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../../chaos")
export PYTHONPATH

cleanup() {
    for pid in $(jobs -pr); do kill "$pid" 2>/dev/null || true; done
    wait
    rm -rf "$work"
}
trap cleanup EXIT

skip() { echo "SKIPPED $(basename "$here"): $1"; exit 0; }
fail() { echo "FAILED $*" >&2; exit 1; }
or_skip() { "$@" >"$work/output" 2>&1 || skip "$(tail -n 20 "$work/output")"; }
require() { for program; do command -v "$program" >/dev/null || skip "$program is not installed"; done; }

# Retries a command, and shows all logs if it does not succeed.
until_ok() {
    for _ in $(seq 300); do "$@" >"$work/last.log" 2>&1 && return 0; sleep 0.2; done
    tail -n 50 "$work"/*.log >&2
    fail "not within a minute: $*"
}

# Runs a command in a network that has only loopback, because third-party programs call their vendors by themselves.
isolated() {
    local unshare=(unshare --net)
    [ "$(id -u)" = 0 ] || unshare+=(--map-root-user)
    "${unshare[@]}" ip link set lo up 2>"$work/unshare" || skip "this machine gives no network namespace: $(cat "$work/unshare")"
    "${unshare[@]}" sh -c 'ip link set lo up && exec "$@"' sh "$@"
}

# uv takes a tenth of pip's time. pip stays for machines without uv, and for mirrors that only pip's configuration names.
install_in_venv() {
    { uv venv --quiet --clear --python python3 "$1" && uv pip install --quiet --python "$@"; } 2>/dev/null ||
        { python3 -m venv --clear "$1" && "$1/bin/pip" install --quiet "${@:2}"; }
}

# install_packages pip|npm|micromamba DIRECTORY PACKAGE…: installs once, and prints the reason if that fails.
install_packages() (
    local tool=$1 directory=$2 output
    shift 2
    # Steps that run side by side share some packages.
    mkdir -p "$(dirname "$directory")" && exec 7>"$directory.lock" && flock 7
    [ "$(cat "$directory/installed" 2>/dev/null)" = "$*" ] && return
    case $tool in
        pip) output=$(install_in_venv "$directory" "$@" 2>&1) ;;
        npm) output=$(npm install --prefix "$directory" --no-audit --no-fund --loglevel error "$@" 2>&1) ;;
        micromamba) output=$(micromamba create --yes --quiet --prefix "$directory" --override-channels --channel conda-forge "$@" 2>&1) ;;
    esac || { echo "cannot install $*: $output"; return 1; }
    echo "$*" >"$directory/installed"
)

# Unoptimised code compiles faster. All builds use the same flags, because only then do they share Go's cache.
go_flags=(-gcflags='all=-N -l -dwarf=false' -ldflags='-s -w')

# go_build DIRECTORY OUTPUT [PACKAGE]
go_build() { CGO_ENABLED=0 go -C "$1" build "${go_flags[@]}" -o "$2" "${3:-.}"; }
