#!/usr/bin/env bash
# Tests install.sh against a release on this machine, whose program only prints a version. first_minute.sh runs the real one.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../tests/harness.sh" "$0"
require curl
repository=$(realpath "$here/../..")
export HOME="$work/a home"
installed=$HOME/.local/bin
cd "$work"

# release SCRIPT: makes a release with that program.
release() {
    printf '#!/bin/sh\n%s\n' "$1" | tee meridian >meridian-chaos
    "$here/archive.sh" release meridian meridian-chaos
    (cd release && sha256sum meridian-* >SHA256SUMS)
}
has() { [ "$("$installed/meridian") $("$installed/meridian-chaos") $(find "$installed" -mindepth 1 | wc -l)" = "$1 $1 2" ] || fail "$2"; }
# refuses MESSAGE ARGUMENT…
refuses() {
    ! "$repository/install.sh" "${@:2}" 2>said || fail "install.sh takes ${*:2}"
    grep --quiet "$1" said || fail "$(<said)"
    has two "a refusal has changed the installation: $1"
}

release 'echo one'
"$repository/install.sh" --from release >said
has one "nothing is installed from a directory"
grep --quiet "export PATH=\"$installed:" said || fail "$(<said)"
release 'echo two'
sh -s -- --from "file://$work/release" <"$repository/install.sh" >/dev/null
has two "a pipe does not replace the programs from a URL"

refuses usage --from
refuses "cannot get" --from "file://$work/missing"
"$repository/install.sh" --help | grep --quiet "^usage: " || fail "--help does not print the usage"
refuses "cannot write" --from release --to meridian/bin
release 'exit 127'
refuses "glibc 2.28" --from release
release 'echo three'
echo >>"$(echo release/meridian-*)"
refuses checksum --from release
: >release/SHA256SUMS
refuses checksum --from release

mkdir checkout
tar --create --directory "$repository" install.sh README.md docs node/packaging | tar --extract --directory checkout
for name in Acme/First Acme/Flags; do checkout/node/packaging/name.sh $name; done
! grep --recursive --extended-regexp 'OWNER/[A-Za-z]|acme/first' checkout/{install.sh,README.md,docs,node/packaging/chart} || fail "name.sh has missed these"
grep --quiet 'repository: ghcr.io/acme/flags$' checkout/node/packaging/chart/values.yaml || fail "the chart lacks its image"
# This curl answers only for the address of that repository's latest release.
release 'echo four'
install -D /dev/stdin bin/curl <<SCRIPT
#!/bin/bash
exec $(command -v curl) --proto =file "\${@/#https:\/\/github.com\/acme\/flags\/releases\/latest\/download/file://$work/release}"
SCRIPT
PATH=$work/bin:$PATH checkout/install.sh >/dev/null
has four "the named script does not install the latest release"
sed --in-place 's|^repository=.*|repository=OWNER/REPOSITORY|' checkout/install.sh
[[ $(PATH=$work/bin:$PATH checkout/install.sh 2>&1) = *"belongs to no release"* ]] || fail "a script without a repository downloads"
echo "OK: install.sh"
