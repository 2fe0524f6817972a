#!/usr/bin/env bash
# Validates the units, completions, man pages, release notes, install.sh, Dockerfile, chart and Compose file, and starts clusters from the last two.
# Parts that lack PyPI or root print SKIPPED. `just deb packaging-install` tests the Debian package, and `just image` the image.
# Usage: check.sh path/to/meridian
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../tests/harness.sh"

echo "== completions and manual"
completed=$(bash -c 'source <("$1" completions bash); COMP_WORDS=(meridian member pro); COMP_CWORD=2; _meridian meridian pro member
    echo "${COMPREPLY[*]}"' bash "$binary")
[ "$completed" = promote ] || fail "bash completes 'member pro' to '$completed'"
mkdir "$work/man"
"$binary" man "$work/man"
if command -v man >/dev/null 2>&1; then
    for page in meridian meridian-serve meridian-member-promote; do
        said=$(MANWIDTH=100 man --warnings --local-file "$work/man/$page.1" 2>&1 >"$work/page")
        [ -z "$said" ] || fail "$page.1: $said"
        grep --quiet SYNOPSIS "$work/page" || fail "$page.1 is empty"
    done
else
    echo "SKIPPED showing the manual: there is no man"
fi

echo "== release notes"
"$here/notes.sh" >/dev/null

echo "== install.sh"
"$here/install_test.sh"

echo "== systemd units"
if command -v systemd-analyze >/dev/null 2>&1; then
    root=$work/root
    mkdir -p "$root/usr/bin" "$root/usr/lib/systemd"
    cp -r /lib/systemd/system "$root/usr/lib/systemd/"
    cp "$here"/systemd/*.service "$root/usr/lib/systemd/system/"
    cp "$binary" "$root/usr/bin/meridian"
    install -D /bin/sh "$root/bin/sh"
    for unit in meridian{,-edge}.service meridian-{agent,mirror}@shop.service; do
        # It exits with 0 even when it finds problems.
        said=$(systemd-analyze verify --man=no --root="$root" $unit 2>&1) || true
        [ -z "$said" ] || fail "systemd-analyze verify: $said"
        systemd-analyze security --offline=true --threshold=20 --root="$root" $unit | tail -1
    done
    mkdir "$root/etc"
    systemd-sysusers --dry-run --root="$root" - <"$here/systemd/sysusers.conf" 2>&1 | grep 'UID 740 and GID 740' ||
        fail "the user has no fixed id"
else
    echo "SKIPPED the units: there is no systemd-analyze"
fi

venv=$target/packaging-venv
tools=('helm-python-sdk==0.2.2' 'kubernetes-validate==1.37.*' 'check-jsonschema==0.40.*'
    'cloudcoil.models.prometheus-operator==0.80.*')
reason=$(install_packages pip "$venv" "${tools[@]}") || skip "Dockerfile, chart and Compose file: $reason"

echo "== Dockerfile"
"$here/lint.sh"

echo "== the Dockerfile's step that makes the package"
mkdir "$work/src" "$work/stand-in"
tar --create --directory "$here/../.." Cargo.lock LICENSE-{APACHE,MIT} README.md docs node/packaging terraform/roll.sh |
    tar --extract --directory "$work/src"
# The programs are built already, and the files that the step has in / are in the work directory.
ln -s "$here/proof/stand-ins/cargo.sh" "$work/stand-in/cargo"
ln -s "$binary" "$work/meridian"
step=$(sed -n "/ AS build-package\$/,/^\$/{s| /meridian| $work/meridian|g; /^    /p}" "$here/Dockerfile")
(cd "$work/src" && DPKG_DEB_COMPRESSOR_LEVEL=1 FINISHED_PROGRAMS=${binary%/*} PATH=$work/stand-in:$PATH sh -ec "$step")
dpkg-deb --contents "$work/meridian.deb" | grep meridian-edge.service >/dev/null || fail "the package lacks the unit of edges"

echo "== the manual's job for GitLab"
sed -n '/^```yaml$/,/^```$/{/^```/!p}' "$here/../../docs/guide/kill-switch-in-ci.md" >"$work/gitlab-ci.yml"
"$venv/bin/check-jsonschema" --builtin-schema vendor.gitlab-ci "$work/gitlab-ci.yml"

echo "== the action for GitHub"
"$venv/bin/check-jsonschema" --builtin-schema vendor.github-actions "$here/../../chaos/action.yml"

echo "== chart and Compose file"
"$venv/bin/check-jsonschema" --builtin-schema vendor.compose-spec "$here/compose.yaml"
"$venv/bin/python" "$here/manifests.py"
# Namespaces isolate addresses and mounts, and end all processes afterwards.
apart=(unshare --mount --net --pid --fork --kill-child --mount-proc)
if [ "$(id -u)" = 0 ] && "${apart[@]}" true 2>"$work/unshare.log"; then
    TMPDIR=$work "${apart[@]}" "$venv/bin/python" -B "$here/clusters.py" "$binary"
else
    echo "SKIPPED running what is in them: that takes root and namespaces $(cat "$work/unshare.log" 2>/dev/null)"
fi
echo "OK: packaging"
