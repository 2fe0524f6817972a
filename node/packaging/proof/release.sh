#!/usr/bin/env bash
# Runs the shell steps of .github/workflows/release.yml, or of the named jobs, for the workspace's version. It publishes nothing.
# Stand-ins take the place of `cargo build`, pgo.sh, Docker and GitHub. The job for macOS does not run.
# Usage: release.sh path/to/meridian [JOB…], with meridian-chaos in the same directory. Needs root, crates.io and a Debian mirror.
# shellcheck source=node/packaging/proof/images.sh
source "$(dirname "$0")/images.sh"
require cargo

install_debian_packages dpkg-dev jq python3-yaml sudo
make_base_images
check_out "$work/checkout"
install "$here/stand-ins/pgo.sh" "$work/checkout/node/packaging"
# cargo-deb reads the manifests of all dependencies, and has no network.
cargo fetch --quiet --locked --manifest-path "$work/checkout/Cargo.toml"
for program in cargo docker gh; do install -D "$here/stand-ins/$program.sh" "$work/bin/$program"; done

read -r _ version < <("$binary" --version)
env --unset CARGO_TARGET_DIR PATH="$work/bin:$target/cargo-deb/bin:$PATH" CARGO_INSTALL_ROOT="$target/cargo-deb" \
    REAL_CARGO="$(command -v cargo)" FINISHED_PROGRAMS="$(dirname "$binary")" PUBLISHED="$work/published" \
    GITHUB_REF_NAME="v$version" /usr/bin/python3 "$here/workflow.py" "$work" "${@:2}"

if [[ $# = 1 || $* = *" publish"* ]]; then
    echo "== what a user downloads"
    cd "$work/published/v$version"
    sha256sum --check SHA256SUMS
    grep "^Image: ghcr.io/acme/meridian:$version@sha256:" notes
    tar --extract --strip-components 1 --file "meridian-$version-"*.tar.gz
    ./meridian --version
    dpkg-deb --field "meridian_${version}_$(dpkg --print-architecture).deb" Version Depends
fi
echo "OK: the steps of a release"
