#!/usr/bin/env bash
# What apply.sh does on one machine, as root. It arrives on the standard input of `bash -s VERB`. No verb deletes a node's data.
#
# Beside the node's files, /etc/meridian has notes for later runs:
#
#   fingerprint     of the package and the settings with which the node was started
#   package-hash    of the installed package
#   machine-id      the hash of its entry in machine_ids at the last successful apply
#   generation      secrets_generation of the node's secrets
#   replacing       the hashes of the former secrets, while an apply replaces them
#   replaced        the hashes of all secrets that the cluster has given up
#   drained         the nodes that an apply has drained in order to remove them
#   unproven        the routes by which the node has yet to answer after its restart
set -euo pipefail
umask 022

etc=/etc/meridian
data=/var/lib/meridian
# apply.sh uploads the files for a verb here.
staged=/var/cache/meridian/staged
# A package that has passed its check, until it is installed.
package=/var/cache/meridian/meridian.deb

fail() { echo "$*" >&2; exit 1; }
identity() { [ ! -e "$data/identity" ] || sed -n "s/^$1 = //p" "$data/identity"; }
noted() { cat "$etc/$1" 2>/dev/null || echo "${2:-}"; }
is_running() { systemctl is-active --quiet meridian; }

# note NAME [WORD...]: without words, it removes the note.
note() {
    [ $# -gt 1 ] || { rm -f "$etc/$1" && return; }
    echo "${*:2}" >"$etc/$1.new"
    sync "$etc/$1.new"
    mv "$etc/$1.new" "$etc/$1"
}

inspect() {
    local name
    { command -v apt-get && [ -d /run/systemd/system ]; } >/dev/null || fail "the machine needs apt-get and systemd"
    if [ -e "$data/identity" ]; then
        [[ $(identity node) =~ ^[0-9]+$ ]] || fail "$data/identity is damaged: move the contents of $data away, and the machine gets a new node"
    elif [[ $(systemctl is-system-running 2>/dev/null) =~ initializing|starting ]]; then
        # Its data disk may not be mounted yet.
        echo "the machine is still booting: \`systemctl list-jobs\` shows what it waits for" >&2
        exit 75
    fi
    echo
    for name in cluster node initialized; do echo "fact $name $(identity "$name")"; done
    for name in machine-id replacing replaced drained unproven; do echo "fact $name $(noted "$name")"; done
    echo "fact generation $(noted generation 1)"
    echo "fact package $(noted package-hash)"
    echo "fact running $(! is_running || noted fingerprint unknown)"
    echo "fact ca $(base64 --wrap 0 "$etc/ca.pem" 2>/dev/null)"
    echo "fact file $(base64 --wrap 0 "$etc/node.toml" 2>/dev/null)"
}

# Lets the package's own program judge the configuration, without installing it.
check() {
    local name architecture backups program=meridian
    cd "$staged"
    rm -f "$package"
    if [ -e meridian.deb ]; then
        name=$(dpkg-deb --field meridian.deb Package) architecture=$(dpkg-deb --field meridian.deb Architecture)
        [ "$name" = meridian ] || fail "the package is $name, not meridian"
        [ "$architecture" = "$(dpkg --print-architecture)" ] ||
            fail "the package is for $architecture, and the machine is $(dpkg --print-architecture)"
        dpkg-deb --extract meridian.deb unpacked
        program=unpacked/usr/bin/meridian
    fi
    PATH=/usr/bin:$PATH "$program" check-config node.toml >/dev/null
    if grep -q '^backup = .*"s3://' node.toml && is_unused /etc/ssl/certs; then
        fail "backups to S3 need the system's authorities: install the package ca-certificates"
    fi
    backups=$(<backups)
    [ -z "$backups" ] || is_unused "$backups" || [ -n "$(find "$backups" -maxdepth 1 -name '*.meridian')" ] ||
        runuser --user meridian -- test -w "$backups" ||
        fail "$backups has other files, and the user meridian cannot write there: name a new directory in backup.url"
    [ ! -e meridian.deb ] || mv meridian.deb "$package"
    rm -rf unpacked
}

is_unused() { [ -z "$(ls --almost-all --ignore lost+found "$1" 2>/dev/null)" ]; }

# Puts the uploaded files of the node in place. Each appears whole, because a running node reads its certificates at any time.
place() {
    local file files=()
    mkdir -p "$etc"
    for file in ca.pem peer-key.pem peer.pem public-key.pem public.pem node.toml generation replaced; do
        [ -e "$staged/$file" ] || continue
        install --owner meridian --mode 600 "$staged/$file" "$etc/$file.new"
        files+=("$etc/$file")
    done
    sync "${files[@]/%/.new}"
    for file in "${files[@]}"; do mv "$file.new" "$file"; done
}

refresh() {
    place
    systemctl reload meridian 2>/dev/null || ! is_running || fail "the node does not reload its files"
}

restart() {
    note fingerprint
    [ ! -e "$package" ] || install_package
    place
    configure_service
    systemctl enable --quiet meridian
    resume
    note fingerprint "$(<"$staged/fingerprint")"
}

install_package() {
    local log=$staged/apt.log
    note package-hash
    # apt-get writes to a file, because a lost connection must not end it halfway. dpkg first finishes what a power cut has left.
    export DEBIAN_FRONTEND=noninteractive
    dpkg --configure --pending >"$log" 2>&1 || true
    apt-get install --yes --reinstall --allow-downgrades --no-install-recommends --no-remove \
        --option DPkg::Lock::Timeout=300 "$package" >"$log" 2>&1 || fail "$(tail -n 10 "$log")"
    mkdir -p "$etc"
    note package-hash "$(<"$staged/package-hash")"
    rm "$package"
}

# Gives the service its variables and its directory for backups. The node starts without that directory too.
configure_service() {
    local backups unit=/etc/systemd/system/meridian.service.d/terraform.conf
    backups=$(<"$staged/backups")
    [ ! -e "$staged/variables" ] || install --mode 600 "$staged/variables" "$etc/variables"
    if [ -n "$backups" ] && is_unused "$backups"; then install --directory --owner meridian --mode 700 "$backups"; fi
    mkdir -p "${unit%/*}"
    printf '%s\n' '[Service]' "EnvironmentFile=-$etc/variables" ${backups:+"ReadWritePaths=-$backups"} >"$unit"
    systemctl daemon-reload
}

# Starts the node again with the package and the files that it has.
resume() { systemctl restart meridian || { log >&2 && exit 1; }; }

stop() { systemctl stop meridian; }

# Ends a replacement of the secrets. A run that stops in between finds the new secrets under the former generation.
accept() {
    note replacing
    note generation "$1"
}

# Empties the data directory, which may be a mount point, into a new one beside it. The identity goes last, so a later run goes on.
set_aside() {
    local aside
    aside=$data-removed-$(identity node)-$(identity incarnation)
    # A removed node stops by itself within seconds. One that runs on has a majority of its own, as beside a recovered copy.
    while [ "$(identity initialized)" = true ] && is_running; do
        [ "$SECONDS" -lt 15 ] || fail "the removed node still runs: stop it, unless it belongs to a second history (docs/operations/quorum-lost.md)"
        sleep 1
    done
    stop
    install --directory --mode 700 "$aside"
    find "$data/" -mindepth 1 -maxdepth 1 ! -name identity ! -name lost+found -exec mv --backup=numbered --target-directory "$aside" {} +
    mv "$data/identity" "$aside"
    echo "its data are now in $aside"
}

log() { journalctl --unit meridian --lines 10 --output cat --no-pager; }

# The step of an interrupted apply may still run.
exec 9>/run/meridian-apply.lock
flock 9
"$@" </dev/null
