#!/usr/bin/env bash
# Packs finished programs as a Debian package, with the man pages and the completions that `meridian` writes itself.
# Usage: deb.sh PACKAGE path/to/meridian path/to/meridian-chaos. Needs dpkg and binutils.
set -euo pipefail
: "${3:?usage: deb.sh PACKAGE path/to/meridian path/to/meridian-chaos}"
here=$(dirname "$0")
repository=$here/../..

umask 022
root=$(mktemp -d)
trap 'rm -r "$root"' EXIT
chmod 755 "$root"
# put MODE DIRECTORY FILE…
put() { install -D --mode "$1" --target-directory "$root/$2" "${@:3}"; }
put_input() { install -D --mode 644 /dev/stdin "$root/$1"; }

put 755 usr/bin "$2" "$3"
meridian=$root/usr/bin/meridian
put 755 usr/share/meridian "$repository/terraform/roll.sh"
put 644 usr/lib/systemd/system "$here"/systemd/*.service
put_input usr/lib/sysusers.d/meridian.conf <"$here/systemd/sysusers.conf"

"$meridian" completions bash | put_input usr/share/bash-completion/completions/meridian
"$meridian" completions zsh | put_input usr/share/zsh/vendor-completions/_meridian
"$meridian" completions fish | put_input usr/share/fish/vendor_completions.d/meridian.fish
mkdir -p "$root/usr/share/man/man1"
"$meridian" man "$root/usr/share/man/man1"
gzip --no-name "$root"/usr/share/man/man1/*

put 644 usr/share/doc/meridian "$repository/README.md"
put 644 usr/share/doc/meridian/examples "$here"/{sysctl.conf,prometheus.yml}
cat "$repository"/LICENSE-{MIT,APACHE} | put_input usr/share/doc/meridian/copyright
cp --recursive --no-preserve mode "$repository/docs" "$root/usr/share/doc/meridian"

read -r _ version _ < <("$meridian" --version)
# dpkg-shlibdeps would ask for the glibc of this machine, also for programs that portable.sh has linked against an older one.
glibc=$(objdump --private-headers "$2" "$3" | grep --only-matching 'GLIBC_[0-9.]\+' | sort --version-sort | tail -n 1)
put 755 DEBIAN "$here"/debian/*
(cd "$root" && find usr -type f -exec md5sum {} +) | put_input DEBIAN/md5sums
# roll.sh needs jq, and meridian-chaos needs the recommendations after it.
put_input DEBIAN/control <<CONTROL
Package: meridian
Version: $version-1
Architecture: $(dpkg --print-architecture)
Maintainer: The Meridian project
Section: net
Priority: optional
Installed-Size: $(du --summarize --block-size 1K "$root/usr" | cut -f 1)
Depends: libc6 (>= ${glibc#GLIBC_}), libgcc-s1 | libgcc1
Recommends: ca-certificates, jq, e2fsprogs, iproute2, libfaketime, strace
Description: feature flags and configs, replicated across regions
 Nodes agree through Raft, serve SDKs from memory, and go on serving when a
 region is lost. This package has the node, the operator's commands, chaos runs,
 systemd units and the manual.
CONTROL
mkdir -p "$(dirname "$1")"
# Ubuntu's default is zstd, which Debian 11 cannot unpack.
dpkg-deb --root-owner-group -Zgzip --build "$root" "$1" >&2
