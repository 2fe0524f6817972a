#!/usr/bin/env bash
# Installs the package in a fresh Debian container, and runs it there under systemd.
# Usage: deb_test.sh path/to/meridian.deb. Needs root and a Debian mirror: SKIPPED without.
set -euo pipefail

package=$(realpath "${1:?say which package}")
here=$(cd "$(dirname "$0")" && pwd)
skip() { echo "SKIPPED installing the package: $1"; exit 0; }
[ "$(id -u)" = 0 ] || skip "that takes root"
if ! hash debootstrap systemd-nspawn 2>/dev/null; then
    said=$(apt-get -o DPkg::Lock::Timeout=300 install --yes --no-install-recommends debootstrap systemd-container 2>&1) ||
        skip "cannot install debootstrap and systemd-container: ${said##*$'\n'}"
fi

work=$(mktemp -d)
groups=()
cleanup() {
    rm -rf --one-file-system "$work"
    for group in "${groups[@]}"; do
        echo $$ >"$group/../cgroup.procs"
        # Control groups must be removed innermost first.
        find "$group" -depth -type d -exec rmdir {} +
    done
}
trap cleanup EXIT

echo "== a clean Debian"
root=$work/root
reason=$("$here/bootstrap.sh" "$root") || skip "$reason"
cp "$package" "$root/meridian.deb"
chroot "$root" dpkg --install /meridian.deb
chroot "$root" meridian --version
chroot "$root" meridian-chaos list

echo "== under systemd"
cp /etc/ssl/certs/ca-certificates.crt "$root"
install "$here/deb_test_inside.sh" "$root/inside.sh"
sed -n 's/.*ssh "$ADDRESS" "\(.*\)".*/\1/p' "$here/../../docs/operations/upgrading.md" >"$root/upgrade.sh"
cat >"$root/etc/systemd/system/inside.service" <<'UNIT'
[Unit]
After=multi-user.target
SuccessAction=exit
FailureAction=exit
[Service]
Type=oneshot
ExecStart=/inside.sh
StandardOutput=file:/inside.log
StandardError=inherit
TimeoutStartSec=5min
UNIT
ln -s ../inside.service "$root/etc/systemd/system/multi-user.target.wants/"
run=(systemd-nspawn --quiet --directory "$root" --private-network --boot --console=pipe)
if [ ! -d /run/systemd/system ]; then
    # This machine has no systemd to allocate control groups. systemd-nspawn makes its own in each of these hierarchies.
    for hierarchy in /sys/fs/cgroup{,/systemd,/unified}; do
        [ -e "$hierarchy/cgroup.procs" ] || continue
        group=$hierarchy/meridian-install
        mkdir -p "$group" 2>/dev/null || skip "no control group can be made for it"
        groups+=("$group")
        echo $$ >"$group/cgroup.procs"
    done
    run+=(--register=no --keep-unit)
fi
status=0
timeout 400 "${run[@]}" </dev/null >"$work/boot.log" 2>&1 || status=$?
[ -e "$root/inside.log" ] || skip "systemd does not start in a container here: $(tail -1 "$work/boot.log")"
cat "$root/inside.log"
[ "$status" = 0 ] || { echo "FAILED under systemd ($status)" >&2; exit 1; }
echo "OK: installed, and run by systemd"
