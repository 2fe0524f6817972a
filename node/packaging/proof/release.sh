#!/usr/bin/env bash
# Runs the shell steps of .github/workflows/release.yml, or of the named jobs, for the workspace's version. It publishes nothing.
# Stand-ins take the place of rustup, `cargo build`, pgo.sh, Docker, the registry and GitHub. The job for macOS does not run.
# Usage: release.sh path/to/meridian [JOB…], with meridian-chaos in the same directory, both built through portable.sh.
# Needs root, micromamba and a Debian mirror.
# shellcheck source=node/packaging/proof/images.sh
source "$(dirname "$0")/images.sh"
require micromamba

install_debian_packages binutils curl jq python3-yaml sudo
reason=$(install_packages micromamba "$target/helm" kubernetes-helm=4.2.0) || skip "$reason"
make_base_images
check_out "$work/checkout"
install "$here/stand-ins/pgo.sh" "$work/checkout/node/packaging"
"$here/../portable.sh" true
mkdir "$work/checkout/target"
ln --symbolic "$repository/target/portable" "$work/checkout/target"
for program in cargo docker gh helm; do install -D "$here/stand-ins/$program.sh" "$work/bin/$program"; done
ln --symbolic /bin/true "$work/bin/rustup"

read -r _ version _ < <("$binary" --version)
env --unset CARGO_TARGET_DIR PATH="$work/bin:$PATH" REAL_HELM="$target/helm/bin/helm" FINISHED_PROGRAMS="$(dirname "$binary")" \
    PUBLISHED="$work/published" GITHUB_REF_NAME="v$version" /usr/bin/python3 "$here/workflow.py" "$work" "${@:2}"

if [[ $# = 1 || $* = *" publish"* ]]; then
    echo "== what a user downloads"
    cd "$work/published/v$version"
    sha256sum --check SHA256SUMS
    grep "^Image: ghcr.io/acme/meridian:$version@sha256:" notes
    "$target/helm/bin/helm" template "../ghcr.io/acme/meridian/charts/meridian-$version.tgz" --set-json 'regions=[{"name": "a", "nodes": [1]}]' |
        grep "image: \"ghcr.io/acme/meridian:$version\""
    grep --line-regexp repository=acme/meridian install.sh
    grep "^from=.*/releases/download/v$version$" install.sh
    sh install.sh --from . --to "$work/installed"
    architecture=$(dpkg --print-architecture)
    dpkg-deb --field "meridian-$architecture.deb" Depends | grep 'libc6 (>= 2.28)'
    dpkg-deb --extract "meridian-$architecture.deb" "$work/package"
    image=$(buildah mount "$(buildah from --pull-never "ghcr.io/acme/meridian:$version-$architecture")")
    for copy in "$work/installed" "$work/package/usr/bin" "$image/usr/bin"; do cmp "$binary" "$copy/meridian"; done
fi
echo "OK: the steps of a release"
