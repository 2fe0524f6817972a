#!/usr/bin/env bash
# Boots the machine with this address: its own network, and its own /etc, /run and /var. Only the first call does anything.
set -euo pipefail
home=$MACHINES/$1
if [ $# = 1 ]; then
    mkdir "$home" 2>/dev/null || exit 0
    # The machine outlives the apply, so it must not keep the pipes of its tunnels.
    for descriptor in {3..63}; do eval "exec $descriptor>&-"; done
    exec unshare --net --mount "$0" "$1" inside
fi

mkdir "$home"/{etc,overlay,data}
mount -t overlay overlay -o "lowerdir=/etc,upperdir=$home/etc,workdir=$home/overlay" /etc
rm -rf /etc/meridian
echo meridian:x:0:0::/:/bin/false >>/etc/passwd
for directory in /run /var/lib /var/cache; do mount -t tmpfs tmpfs "$directory"; done
mkdir -p /run/systemd/system /var/lib/meridian
mount --bind "$home/data" /var/lib/meridian
ln -s "$home/log" /run/log

# A machine that is installed again keeps its hardware address, which its neighbours remember.
IFS=. read -ra bytes <<<"$1"
nsenter --net --target 1 ip link add "port-$$" up master wan type veth peer name eth0 netns $$
ip link set lo up
ip link set eth0 address "$(printf 02:00:%02x:%02x:%02x:%02x "${bytes[@]}")" up
ip address add "$1/8" dev eth0
echo $$ >"$home/pid.new"
mv "$home/pid.new" "$home/pid"
exec sleep infinity
