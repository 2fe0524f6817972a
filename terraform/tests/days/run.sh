#!/usr/bin/env bash
# Starts days.py in namespaces that have no route out and end with it. Usage: run.sh MERIDIAN KEEP_READING [DAY...], from check.sh.
# With LOST_REGION, it starts lost_region.py instead.
set -euo pipefail
cd "$(dirname "$0")"

skip() { echo "SKIPPED the days of a region: $1"; exit 0; }
[ "$(id -u)" = 0 ] || skip "containers need root"
for tool in systemd-nspawn nft ip curl openssl mkfs.ext4 pgrep /usr/bin/python3; do
    command -v "$tool" >/dev/null || skip "$tool is not installed"
done
losetup --find >/dev/null || skip "there is no loop device"
unshare --net --mount nft add table ip probe || skip "this kernel has no namespaces or no nftables"
groups=$(findmnt --first-only --noheadings --types cgroup2 --output TARGET) || skip "cgroup2 is not mounted"
own=$(sed -n 's/^0:://p' /proc/self/cgroup)/meridian-days-$$
mkdir "$groups$own" || skip "control groups cannot be created"
work=$(mktemp -d)

cleanup() {
    # The first process of a namespace ignores other signals.
    pkill --signal KILL --parent $$ || true
    # A control group stays busy until its processes have ended.
    for _ in $(seq 100); do find "$groups$own" -depth -type d -delete 2>/dev/null && break; sleep 0.1; done
    rm -rf "$work"
}
trap cleanup EXIT
# Without a handler, a second signal would end the cleanup.
trap 'trap "" TERM; exit 143' TERM

# Terraform checks that the shared provider's process exists, but cannot see it from the new process namespace.
TF_REATTACH_PROVIDERS=$(jq --compact-output '.[].Pid = 1' <<<"$TF_REATTACH_PROVIDERS")
script=${LOST_REGION:+lost_region.py}
export PYTHONPATH=$PYTHONPATH:..
# A machine may change the kernel's settings for its own network.
export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
CONTROL_GROUP=/sys/fs/cgroup$own SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 no_proxy='*' unshare --net --pid --mount-proc --kill-child bash -ec '
    mount --bind "$0" /sys/fs/cgroup
    mount -t tmpfs tmpfs /run
    python3 -B "$@"' "$groups" "${script:-days.py}" "$work" "$@" &
wait $!
