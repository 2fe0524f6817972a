# shellcheck shell=bash disable=SC2154 # the test sets here, work, terraform and python
# The set-up and the checks that the tests on real machines share.

[ $$ = 1 ] || { echo "this script mounts over /run: start it with terraform/check.sh" >&2; exit 2; }
page=$here/../../../docs/operations/hosts.md
# shellcheck source=terraform/tests/hosts/machines.sh
source "$here/machines.sh"
trap discard_all EXIT
unset TF_DATA_DIR

# Says how long a step took; if it failed, all that it said. The step has no `set -e`, so it chains its checks with &&.
step() {
    local what=$1 began=$SECONDS
    shift
    "$@" >"$work/log" 2>&1 || { echo "FAILED: $what" >&2; tail -n 60 "$work/log" >&2; exit 1; }
    printf '%4d s  %s\n' $((SECONDS - began)) "$what"
}

# Fails, and says something that matches this. Terraform wraps its errors, so line ends count as spaces.
fails() {
    local says=$1
    shift
    ! "$@" >"$work/said" 2>&1 && tr -s '\n ' ' ' <"$work/said" | grep -E "$says" >/dev/null && return
    cat "$work/said"
    return 1
}

eventually() { for _ in $(seq 300); do "$@" >/dev/null 2>&1 && return; sleep 0.2; done; "$@"; }
is() { [ "$("${@:2}")" = "$1" ] || { echo "expected $1, got $("${@:2}")"; return 1; }; }
block() { awk -v fence="\`\`\`$1" '$0 == "```" && inside { exit } inside; $0 == fence { inside = 1 }' "$page"; }
make_secrets() { XDG_CONFIG_HOME=$work/config "$binary" init "$1" --cluster-id acme --node 1=any/a@localhost; }
unchanged() { terraform plan -input=false -detailed-exitcode; }
logged_in() { ssh-agent bash -c 'ssh-add -q "$0" && "$@"' "$work/key" "$@"; }

# Starts the network, and leaves the shell in a directory with the example's main.tf and the package.
enter_example() {
    mount -t tmpfs tmpfs /run
    mkdir -p "$work"/{bin,examples/hosts}
    ln -s "$terraform" "$work/bin/terraform"
    export PATH=$work/bin:${python%/*}:$PATH
    cp --recursive "$here/../../modules" "$work"
    ssh-keygen -q -N '' -t ed25519 -f "$work/key"
    start_network
    terraform version | sed -n 1p
    cd "$work/examples/hosts" || return
    cp --recursive "$here"/../../examples/hosts/{main.tf,configs} .
    if [ -n "${PACKAGE:-}" ]; then cp "$PACKAGE" meridian.deb; else package meridian.deb "$binary"; fi
    for machine in 1 2 3; do step "boot machine $machine" boot "$machine"; done
    known_hosts >known_hosts
}
