#!/usr/bin/env bash
# Runs the chart and the image in real Kubernetes clusters of one machine, and fails if a setting of this host has changed afterwards.
# Usage: kubernetes.sh path/to/meridian [chart | spanning], by default both parts. Needs root, micromamba and Debian 12.
# shellcheck source=node/packaging/proof/images.sh
source "$(dirname "$0")/images.sh"
require micromamba
parts=${2:-chart spanning}
[[ ${2:-chart} =~ ^(chart|spanning)$ ]] || fail "there is no part $2: name chart or spanning"

install_kubernetes() {
    local from_conda=(kubernetes-{client,node,server}"=1.34.3" kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4)
    local from_debian=(containerd containernetworking-plugins runc)
    local wanted="${from_conda[*]} ${from_debian[*]}"
    install_debian_packages curl jq nftables openssl procps python3 python3-venv python3-yaml
    [ "$(cat "$target/kubernetes/installed" 2>/dev/null)" = "$wanted" ] && return
    micromamba create --yes --quiet --prefix "$target/kubernetes" --override-channels --channel conda-forge "${from_conda[@]}" ||
        skip "cannot install ${from_conda[*]}"
    # These are only unpacked, because installing containerd would start it on the host.
    (cd "$work" && apt-get download -qq "${from_debian[@]}") || skip "cannot download ${from_debian[*]}"
    for package in "$work"/*.deb; do dpkg-deb --extract "$package" "$target/kubernetes"; done
    echo "$wanted" >"$target/kubernetes/installed"
}

# What a kubelet, kube-proxy and containerd change on a host where they may. The kernel itself counts in the excluded settings.
host_settings() {
    find /proc/sys -type f -perm -600 ! -name ns_last_pid -exec grep --no-messages '' {} + || true
    grep --no-messages '' /sys/module/nf_conntrack/parameters/hashsize || true
    find /sys/fs/cgroup -maxdepth 2 -type d
    ls /sys/module
    nft --stateless list ruleset
}

echo "== programs and images"
install_kubernetes
# It takes Debian's Python, because the user of the namespaces may be unable to read another.
reason=$(PATH=/usr/bin:$PATH install_packages pip "$target/kubernetes-sdk" openfeature-provider-flagd==0.6.1) || skip "$reason"
build_image
copy_packages "$work/shell" coreutils dash
build pause "$work/shell" <<<"FROM $runtime_base"$'\nCOPY bin/sleep /bin/\nCMD ["/bin/sleep", "infinity"]'
# The application ends at its first failed read, so Kubernetes counts the failures as restarts.
build shop "$work/shell" <<'DOCKERFILE'
FROM meridian
COPY bin/sh bin/sleep /bin/
ENTRYPOINT while meridian get shop/live --token "$MERIDIAN_SDK_KEY" 2>/dev/null; do sleep 1; done
DOCKERFILE
read -r _ version < <("$binary" --version)
for image in meridian pause shop; do
    isolated buildah push --quiet "$image" "docker-archive:$work/checkout/$image.tar:localhost/$image:$version"
done
cp --recursive "$target/kubernetes" "$work/checkout/tools"
cp --recursive "$target/kubernetes-sdk" "$work/checkout/sdk"
cp "$binary" "$work/checkout/tools/bin/meridian"
# The manual takes these two from a release.
cp "$repository/terraform/roll.sh" "$work/checkout"
mkdir "$work/checkout/charts"
ln --symbolic ../node/packaging/chart "$work/checkout/charts/meridian"

# Root of these namespaces is a user without rights on the host. The end of their first process ends all others.
first_id=1000000000
chown --recursive "$first_id:$first_id" "$work/checkout"
chmod 711 "$work"
host_settings >"$work/settings"
namespaces=(--user --mount --net --uts --ipc --pid --fork --kill-child)
unshare "${namespaces[@]}" true 2>"$work/unshare" || skip "this machine gives no user namespace: $(cat "$work/unshare")"

for part in $parts; do
    cp --archive --link "$work/checkout" "$work/$part"
    # A shell is the first process, because it collects the orphans that containerd leaves.
    unshare "${namespaces[@]}" --mount-proc bash -c 'sleep infinity & wait' 2>/dev/null &
    until_ok pgrep --parent $!
    machine=$(pgrep --parent $!)
    trap 'kill -KILL "$machine"; cleanup' EXIT
    for map in uid_map gid_map; do echo "0 $first_id 65536" >"/proc/$machine/$map"; done

    status=0
    nsenter --target "$machine" --user --mount --net --uts --ipc --pid env --ignore-environment --chdir "$work/$part" \
        PATH=/usr/sbin:/usr/bin timeout --foreground 30m "node/packaging/proof/$part.sh" tools/bin/meridian || status=$?
    host_settings | diff "$work/settings" - || fail "settings of the host have changed"
    echo "$(wc -l <"$work/settings") settings of the host are unchanged"
    [ "$status" = 0 ] || fail "$part.sh in Kubernetes ($status)"
    kill -KILL "$machine"
    trap cleanup EXIT
    wait
done
echo "OK: the chart runs in Kubernetes"
