#!/usr/bin/env bash
# Fails unless install.sh and `meridian dev` serve a flag within a minute, for a user who is not root. The system has only BusyBox
# and the glibc 2.28 of portable.sh, and its network has only loopback.
# Usage: first_minute.sh path/to/ARCHIVE.tar.gz. Needs root, a Debian mirror, and the tools that portable.sh has installed.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../tests/harness.sh"
archive=$binary tools=$here/../../target/portable root=$work/root

mkdir -p "$root"/{bin,dev,home,proc,release,tmp}
(cd "$work" && apt-get download -qq busybox-static 2>/dev/null && dpkg-deb --extract busybox-static_*.deb busybox)
find "$work/busybox" -type f -path '*/bin/busybox' -exec cp {} "$root/bin" \;
chroot "$root" /bin/busybox --install -s /bin
mkdir "$root/lib64"
ln -s lib64 "$root/lib"
cp --archive "$tools"/*/sysroot/lib64/{ld-*,lib{c,dl,m,pthread,rt,util}[.-]*so*} "$root/lib64"
cp "$tools/lib/libgcc_s.so.1" "$root/lib64"
chroot "$root" /lib64/libc.so.6 | grep 'version 2\.28' || fail "the system has another glibc"

cp "$archive" "$here/../../install.sh" "$root/release"
(cd "$root/release" && sha256sum meridian-* >SHA256SUMS)
chown nobody "$root/home" "$root/tmp"
cat >"$root/user.sh" <<'SCRIPT'
set -e
sh /release/install.sh --from /release
meridian dev >/tmp/dev.log 2>&1 &
until grep -q 'export MERIDIAN_TOKEN' /tmp/dev.log; do
    kill -0 $! || { cat /tmp/dev.log && exit 1; }
    sleep 0.1
done
eval "$(grep '^ *export MERIDIAN_' /tmp/dev.log)"
meridian get demo/production | grep -q '"checkout"'
meridian-chaos list >/dev/null
SCRIPT

SECONDS=0
isolated unshare --mount --pid --fork --kill-child bash -ec 'mount -t proc proc "$1/proc"; mount --rbind /dev "$1/dev"
    timeout 60 chroot --userspec "$2" "$1" env -i HOME=/home PATH=/home/.local/bin:/bin sh /user.sh' \
    bash "$root" "$(id -u nobody):$(id -g nobody)" || fail "no flag within a minute"
echo "OK: installed and serving after $SECONDS s"
