# shellcheck shell=bash disable=SC2154 # run.sh sets here, work and image
# Machines with Debian, systemd and sshd, in containers on one bridge. Machine N has the address 10.N.0.5, and the operator 10.0.0.1.
# Machine 5 also has the name machine.5.test.

declare -A containers
cgroup=meridian-hosts-$(basename "$(dirname "$work")")

start_network() {
    ip link set lo up
    ip link add wan up type bridge
    ip address add 10.0.0.1/8 dev wan
    printf '127.0.0.1 localhost machine\n10.5.0.5 machine.5.test\n' >"$work/names"
    mount --bind "$work/names" /etc/hosts
}

# Makes the network namespace machine-N.
connect() {
    ip netns add "machine-$1"
    ip link add "port-$1" up master wan type veth peer name eth0 netns "machine-$1"
    ip -n "machine-$1" link set lo up
    ip -n "machine-$1" link set eth0 up
    ip -n "machine-$1" address add "10.$1.0.5/8" dev eth0
}

# Boots a machine from the bare image, with a new host key. The operator's key opens root, and admin, who has sudo.
boot() {
    local root=$work/machine-$1/root
    [ -e "/run/netns/machine-$1" ] || connect "$1"
    mkdir -p "$root"{,.upper,.work}
    mount -t overlay overlay -o "lowerdir=$image,upperdir=$root.upper,workdir=$root.work" "$root"
    rm -f "$root"/etc/ssh/ssh_host_*
    ssh-keygen -q -N '' -t ed25519 -f "$root/etc/ssh/ssh_host_ed25519_key"
    chroot "$root" useradd --create-home admin
    echo 'admin ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/admin"
    for home in root home/admin; do install -D --mode 644 "$work/key.pub" "$root/$home/.ssh/authorized_keys"; done
    printf 'Port 22\nPort 2222\n' >"$root/etc/ssh/sshd_config.d/ports.conf"
    cp /etc/hosts "$root/etc/hosts"
    echo machine >"$root/etc/hostname"
    (
        # systemd-nspawn makes its control groups below those that it is in.
        for hierarchy in /sys/fs/cgroup{,/systemd,/unified}; do
            [ -e "$hierarchy/cgroup.procs" ] || continue
            mkdir -p "$hierarchy/$cgroup/$1"
            echo "$BASHPID" >"$hierarchy/$cgroup/$1/cgroup.procs"
        done
        # A machine may change the kernel's settings for its own network.
        export SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
        exec systemd-nspawn --quiet --boot --console=pipe --register=no --keep-unit --machine "machine-$1" --directory "$root" \
            --network-namespace-path "/run/netns/machine-$1" --resolv-conf=off --link-journal=no
    ) </dev/null >"$work/machine-$1/boot.log" 2>&1 &
    containers[$1]=$!
    eventually ip netns exec "machine-$1" ssh-keyscan -T 1 "10.$1.0.5" || { cat "$work/machine-$1/boot.log"; return 1; }
}

# Cuts the power, and discards the disk.
discard() {
    pkill -KILL --parent "${containers[$1]}" || true
    wait "${containers[$1]}" || true
    unset "containers[$1]"
    umount "$work/machine-$1/root"
    rm -rf "$work/machine-$1"
    for hierarchy in /sys/fs/cgroup{,/systemd,/unified}; do
        [ ! -d "$hierarchy/$cgroup/$1" ] || find "$hierarchy/$cgroup/$1" -depth -type d -exec rmdir {} +
        rmdir "$hierarchy/$cgroup" 2>/dev/null || true
    done
}

discard_all() { for machine in "${!containers[@]}"; do discard "$machine"; done; }

known_hosts() {
    for machine in "${!containers[@]}"; do
        echo "10.$machine.0.5,[10.$machine.0.5]:2222,[machine.$machine.test]:2222 $(<"$work/machine-$machine/root/etc/ssh/ssh_host_ed25519_key.pub")"
    done | sort
}

# Runs a command on a machine, without the network.
inside() { nsenter --all --target "$(pgrep --parent "${containers[$1]}")" env -i PATH=/usr/bin "${@:2}"; }

# package FILE PROGRAM [NAME [ARCHITECTURE]]: a package with the real one's unit and scripts around this program.
package() {
    local tree=$work/tree packaging=$here/../../../node/packaging version
    read -r _ version < <("$2" --version)
    rm -rf "$tree"
    install -D "$2" "$tree/usr/bin/meridian"
    strip "$tree/usr/bin/meridian" 2>/dev/null || true
    install -D --mode 644 --target-directory "$tree/usr/lib/systemd/system" "$packaging"/systemd/*.service
    install -D --mode 644 "$packaging/systemd/sysusers.conf" "$tree/usr/lib/sysusers.d/meridian.conf"
    install -D --target-directory "$tree/DEBIAN" "$packaging"/debian/*
    printf '%s\n' "Package: ${3:-meridian}" "Version: $version-1" "Architecture: ${4:-$(dpkg --print-architecture)}" \
        "Maintainer: The Meridian project" "Description: Meridian" >"$tree/DEBIAN/control"
    dpkg-deb -Zgzip -z1 --root-owner-group --build "$tree" "$1" >/dev/null
}
