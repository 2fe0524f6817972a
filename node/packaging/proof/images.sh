# shellcheck shell=bash
# Builds the Dockerfile without a registry. Its base images are made from a fresh Debian, and the `cargo` of the
# first one copies the finished program.
# shellcheck source=node/tests/harness.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../tests/harness.sh"

repository=$(realpath "$here/../../..")
debian=$work/debian
[ "$(id -u)" = 0 ] || skip "building an image takes root"
isolated true

# Isolation by chroot needs no control groups.
export BUILDAH_ISOLATION=chroot BUILDAH_FORMAT=docker CONTAINERS_STORAGE_CONF=$work/storage.conf TMPDIR=$work
cat >"$CONTAINERS_STORAGE_CONF" <<TOML
[storage]
driver = "vfs"
graphroot = "$work/images"
runroot = "$work/images-run"
TOML

install_debian_packages() {
    dpkg --status "$@" >/dev/null 2>&1 ||
        apt-get -o DPkg::Lock::Timeout=300 install --yes --no-install-recommends "$@" >"$work/apt.log" 2>&1 ||
        skip "cannot install $*: $(tail -n 1 "$work/apt.log")"
}

# check_out DIRECTORY: copies the files that git tracks or would add, with their uncommitted changes.
check_out() {
    mkdir -p "$1"
    git -C "$repository" ls-files -z --cached --others --exclude-standard |
        tar -C "$repository" --create --null --ignore-failed-read --files-from - | tar -C "$1" --extract
}

# copy_packages DIRECTORY PACKAGE…: copies the files of packages out of the fresh Debian.
copy_packages() {
    mkdir -p "$1"
    dpkg-query --admindir "$debian/var/lib/dpkg" --listfiles "${@:2}" | sed -n 's|^/|./|p' |
        chroot "$debian" tar --create --dereference --no-recursion --exclude ./usr/share --files-from - | tar -C "$1" --extract
}

# build NAME DIRECTORY: builds the Dockerfile on stdin.
build() { isolated buildah build --quiet --pull-never --tag "$1" --file - "$2" >/dev/null; }

make_base_images() {
    install_debian_packages buildah debootstrap
    local reason
    reason=$("$here/../bootstrap.sh" "$debian") || skip "$reason"
    # The other stages begin from an earlier one or from nothing, and so have no tag.
    { read -r build_base && read -r files_base && read -r runtime_base; } < <(awk '$1 == "FROM" && $2 ~ /:/ { print $2 }' "$here/../Dockerfile")

    copy_packages "$work/build-base" libc6 libacl1 libattr1 libpcre2-8-0 libselinux1 coreutils dash
    install -D "$here/stand-ins/cargo.sh" "$work/build-base/usr/bin/cargo"
    install -D "$binary" "$work/build-base/finished/meridian"
    build "$build_base" "$work/build-base" <<<$'FROM scratch\nCOPY . /\nENV FINISHED_PROGRAMS=/finished'
    buildah tag "$build_base" "$files_base"

    # Like distroless, it has libraries and certificates, and no shell.
    copy_packages "$work/runtime-base" libc6 libgcc-s1
    install -D --mode 644 {,"$work/runtime-base"}/etc/ssl/certs/ca-certificates.crt
    install --directory --mode 1777 "$work/runtime-base/tmp"
    build "$runtime_base" "$work/runtime-base" <<<$'FROM scratch\nCOPY . /\nUSER 65532'
}

# Builds the image `meridian`.
build_image() {
    make_base_images
    check_out "$work/checkout"
    isolated buildah build --quiet --pull-never --tag meridian --file "$work/checkout/node/packaging/Dockerfile" "$work/checkout"
}
