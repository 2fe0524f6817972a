#!/usr/bin/env bash
# Makes the machines and the cluster match what Terraform declares: apply.sh found|change. main.tf has the variables of the environment.
#
# Each run begins with what the machines and the cluster report, so any runner goes on wherever another has stopped. It needs only
# the secrets from DIRECTORY, and changes no node before all declared machines have passed their checks.
# It succeeds only if the members are exactly the declared ones, because Terraform then destroys the former machines.
# shellcheck source-path=SCRIPTDIR
set -euo pipefail
shopt -s inherit_errexit
umask 077

module=$(dirname "$0") verb=$1 root_module=$PWD

# Addresses: of the declared machines, of all machines that have reported, and of the declared members and new nodes.
declared=() visited=() staying=() joining=()
# By address: the id of the machine's node, and the fingerprint with which it runs. Each is empty if there is none.
declare -A ids running
# By "ADDRESS NAME": the rest of what `inspect` in machine.sh reports.
declare -A facts

source "$module/ssh.sh"
source "$module/steps/cluster.sh"
source "$module/steps/survey.sh"
source "$module/steps/secrets.sh"
source "$module/steps/edges.sh"
source "$module/steps/nodes.sh"
source "$module/steps/members.sh"
source "$module/steps/roll.sh"

apply() {
    prepare
    use_secrets
    survey
    if [ -z "$(holders "${visited[@]}")" ]; then
        check_founding
        check_machines
        found_cluster
    else
        check_secrets
        check_machines
        replace_secrets
        regain_leader
        check_succession
        check_edges
    fi
    identify_nodes
    # Before the members change, because the old and the new nodes must admit each other.
    refresh_nodes
    write_command
    mend_members
    add_nodes
    move_votes
    remove_nodes
    # After the members have changed, because a cluster with a lost voter cannot spare another one.
    roll
    confirm_members
    settle_nodes

    write_command
    meridian status
    [ "$PROGRAM" = bin/meridian ] || mv "$PROGRAM" bin/meridian
}

step() { doing=$*; echo "$doing"; }
fail() { echo "$*" >&2; exit 1; }
wanted() { jq --raw-output "$@" <<<"$WANTED"; }
write() { cat >"$1.new" && mv "$1.new" "$1"; }
digest() { sha256sum | cut -d ' ' -f 1; }
is_among() { [[ " ${*:2} " = *" $1 "* ]]; }
meridian() { "$PROGRAM" "$@"; }

prepare() {
    local tool
    step "prepare $DIRECTORY"
    for tool in base64 flock jq sha256sum ssh tar timeout; do command -v "$tool" >/dev/null || fail "$tool is not installed"; done
    mkdir -p "$DIRECTORY"
    cd "$DIRECTORY"
    [ -e .gitignore ] || [ "$PWD" = "$root_module" ] || echo '*' >.gitignore
    exec 9<.
    flock --wait "$TIMEOUT_S" 9 || fail "another apply still uses this directory"
    rm -rf .run .finished
    mkdir -p .run bin
    mapfile -t declared < <(wanted '.machines[].address')
    cluster_id=$(wanted .configuration.cluster_id) generation=$(wanted .secrets_generation) package_sha256=$(wanted .package_sha256)

    # ssh gets fixed names, because it would expand % and split at spaces.
    plain_text <<<"$KNOWN_HOSTS" >bin/known_hosts
    # shellcheck disable=SC2034 # ssh.sh reads it
    control_path=.run/%C
    rm -f bin/key
    [ -z "$LOGIN_KEY" ] || ln -s "$LOGIN_KEY" bin/key
    ! grep -qs $'\r' bin/key || fail "$LOGIN_KEY has the line ends of Windows, which ssh refuses"
    ln -s "$PACKAGE" .run/meridian.deb
    write_service_files

    unset "${!MERIDIAN_@}"
    choose_program
}

# Drops what an editor on Windows adds.
plain_text() { sed 's/^\xef\xbb\xbf//; s/\r$//'; }

# The package's program replaces the operator's only after a successful run, because the package may be a wrong one.
choose_program() {
    PROGRAM=.run/package/usr/bin/meridian
    if { dpkg-deb --extract .run/meridian.deb .run/package && meridian --version; } >/dev/null 2>&1; then
        [ -x bin/meridian ] || install "$PROGRAM" bin/meridian
        return
    fi
    PROGRAM=bin/meridian
    [ ! -x "$PROGRAM" ] || return 0
    type -P meridian >/dev/null ||
        fail "$PACKAGE has no program that runs here: name Meridian's package, and if it is for another system, install meridian here"
    ln -sf "$(type -P meridian)" "$PROGRAM"
}

# The operator's command also names the nodes that are about to join, so that it works after a failed apply.
write_command() {
    local addresses needs_tunnel=false
    mapfile -t addresses < <(seen '[.nodes[] | select(.service) | address] | . + ($ARGS.positional - .) | .[]' --args "${declared[@]}")
    printf 'https://%s:7400\n' "${addresses[@]}" | paste -sd , | write endpoints
    # shellcheck disable=SC2034 # command.sh reads it
    meridian whoami --endpoints "$(<endpoints)" --deadline 3s >/dev/null 2>&1 || needs_tunnel=true
    { cat "$module/ssh.sh" && declare -p addresses needs_tunnel LOGIN_USER LOGIN_PORT BASTION; } | write bin/ssh.sh
    cp "$module/command.sh" meridian.new
    chmod 700 meridian.new
    mv meridian.new meridian
}

run=$(digest <<<"$INTENT_ID $PLANNED_AT")
! grep -qsxF "$run" "$DIRECTORY/.finished" || exit 0
trap '[ $? = 0 ] || echo "FAILED: $doing. Mend the cause and apply again, which goes on from here." >&2' EXIT
trap 'exit 130' INT TERM
apply
rm -rf .run
echo "$run" >.finished
