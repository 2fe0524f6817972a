#!/usr/bin/env bash
# Runs a command in which Cargo compiles and links against glibc 2.28, so that its programs start on RHEL 8, Debian 10 and all later
# systems. The C compiler and the library come from conda-forge, for x86-64 and arm64. Needs Linux and micromamba.
# Usage: portable.sh COMMAND…, as in `portable.sh cargo build`
set -euo pipefail

machine=$(uname -m)
subdir=linux-${machine/x86_64/64}
tools=$(realpath -m "$(dirname "$0")/../../target/portable")
prefix=$tools/bin/$machine-conda-linux-gnu
if [ ! -x "$prefix-gcc" ]; then
    micromamba create --yes --quiet --prefix "$tools" --override-channels --channel conda-forge \
        "gcc_impl_$subdir=14" "sysroot_$subdir=2.28" >&2
fi
# This file would make every program look for its libraries in the directory of these tools.
rm -f "$tools"/lib/gcc/*/*/specs

platform=${machine}_unknown_linux_gnu
exec env "CC_$platform=$prefix-gcc" "AR_$platform=$prefix-ar" "CARGO_TARGET_${platform^^}_LINKER=$prefix-gcc" "$@"
