# shellcheck shell=bash
# Starts Kubernetes in the namespaces that kubernetes.sh makes, in its mode for user namespaces.
# It has no control groups, so it enforces no limits of resources. Its network has no way out, and enforces no policies.
if [ "$(awk '{ print $2; exit }' /proc/self/uid_map)" = 0 ]; then
    echo "a kubelet would change the settings of this host: run kubernetes.sh" >&2
    exit 1
fi
export HOME=$PWD TMPDIR=$PWD PATH=$PWD/tools/bin:$PWD/tools/usr/bin:$PWD/tools/usr/sbin:$PATH
# shellcheck source=node/tests/harness.sh
source "$(dirname "${BASH_SOURCE[0]}")/../../tests/harness.sh"

machine=10.244.0.1
read -r _ version < <("$binary" --version)
export KUBECONFIG=$work/kubeconfig

daemon() { "$@" >"$work/$1.log" 2>&1 & }

# Retries a command. The deadline is longer than that of until_ok, because a kubelet retries slowly.
eventually() {
    local deadline=$((SECONDS + 240))
    until "$@" >"$work/last.log" 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "not within four minutes: $*"
        sleep 2
    done
}

describe_failure() {
    tail -n 8 "$work"/*.log /var/log/pods/*/*/*.log | cut -c -400 || true
    kubectl get events --field-selector type=Warning | tail -n 20 || true
    kubectl get pods
}
trap 'echo "FAILED at line $LINENO: $BASH_COMMAND" >&2' ERR
# The daemons end with the namespaces.
trap '[ $? = 0 ] || describe_failure >&2' EXIT

prepare_namespaces() {
    for directory in /run /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs "$directory"; done
    # Only the settings below /proc/sys/net belong to these namespaces.
    mount --bind /proc/sys/net /proc/sys/net
    mount --rbind /proc/sys /proc/sys
    for directory in /proc/sys $(findmnt --list --noheadings --submounts --output TARGET /sys); do
        mount -o remount,bind,ro "$directory"
    done
    printf 'nameserver %s\nsearch cluster.local\noptions ndots:5\n' "$machine" >"$work/resolv.conf"
    mount --bind "$work/resolv.conf" /etc/resolv.conf
    mount --make-rshared /
    hostname machine
    ip link set lo up
    ip link add pods address 02:00:00:00:00:01 up type bridge
    ip address add "$machine/24" dev pods
    ip route add default dev pods
}

start_control_plane() {
    local token
    token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >"$work/tokens.csv"
    openssl req -x509 -newkey rsa:2048 -noenc -subj /CN=kubernetes -addext "subjectAltName=IP:$machine" \
        -keyout "$work/api-key.pem" -out "$work/api.pem" 2>/dev/null
    install --mode 600 /dev/stdin "$KUBECONFIG" <<YAML
clusters: [{ name: test, cluster: { server: "https://$machine:6443", certificate-authority: $work/api.pem } }]
users: [{ name: admin, user: { token: "$token" } }]
contexts: [{ name: test, context: { cluster: test, user: admin, namespace: config } }]
current-context: test
YAML
    daemon etcd --data-dir /var/lib/etcd
    daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address "$machine" \
        --tls-cert-file "$work/api.pem" --tls-private-key-file "$work/api-key.pem" --token-auth-file "$work/tokens.csv" \
        --service-account-key-file "$work/api-key.pem" --service-account-signing-key-file "$work/api-key.pem" \
        --service-account-issuer test --service-cluster-ip-range 10.96.0.0/24 --kubelet-preferred-address-types InternalIP
    eventually kubectl get --raw /readyz
    daemon kube-controller-manager --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0 --flex-volume-plugin-dir /run/flex
    daemon kube-scheduler --kubeconfig "$KUBECONFIG" --leader-elect=false --secure-port 0
}

start_containerd() {
    install -D /dev/stdin "$work/cni/pods.conf" <<JSON
{"cniVersion": "1.0.0", "name": "pods", "type": "bridge", "bridge": "pods", "isDefaultGateway": true,
 "ipam": {"type": "host-local", "subnet": "${machine%.*}.0/24"}}
JSON
    cat >"$work/containerd.toml" <<TOML
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "localhost/pause:$version"
disable_apparmor = true
disable_cgroup = true
restrict_oom_score_adj = true
cni = { bin_dir = "$PWD/tools/usr/lib/cni", conf_dir = "$work/cni" }
TOML
    daemon containerd --config "$work/containerd.toml"
    for image in ./*.tar; do eventually ctr --namespace k8s.io images import "$image"; done
}

start_kubelet() {
    cat >"$work/kubelet.yaml" <<YAML
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: { KubeletInUserNamespace: true }
authentication: { anonymous: { enabled: true }, webhook: { enabled: false } }
authorization: { mode: AlwaysAllow }
cgroupsPerQOS: false
enforceNodeAllocatable: []
oomScoreAdj: 0
failSwapOn: false
allowedUnsafeSysctls: [net.ipv4.tcp_slow_start_after_idle]
makeIPTablesUtilChains: false
volumePluginDir: /run/flex
clusterDNS: [$machine]
clusterDomain: cluster.local
YAML
    daemon kubelet --config "$work/kubelet.yaml" --kubeconfig "$KUBECONFIG" --node-ip "$machine"
    eventually kubectl wait --for condition=Ready node/machine
}

start_services() {
    daemon kube-proxy --kubeconfig "$KUBECONFIG" --proxy-mode nftables --oom-score-adj 0 \
        --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
    # Names are cached for 30 seconds, as in most clusters, so a replaced pod's name leads to its old address for a while.
    cat >"$work/Corefile" <<COREFILE
. {
    kubernetes cluster.local {
        kubeconfig $KUBECONFIG test
        ttl 30
    }
    cache 30
}
example.com {
    hosts /etc/hosts
}
COREFILE
    daemon coredns -conf "$work/Corefile"
    eventually getent hosts kubernetes.default.svc
}

# Volumes are in memory, because slow syncs on a busy disk prevent elections.
create_volume() {
    mkdir "/var/lib/$1"
    kubectl create --filename - <<YAML
apiVersion: v1
kind: PersistentVolume
metadata: { name: $1 }
spec:
  accessModes: [ReadWriteOnce]
  capacity: { storage: 10Gi }
  local: { path: /var/lib/$1 }
  nodeAffinity: { required: { nodeSelectorTerms: [{ matchExpressions: [{ key: kubernetes.io/hostname, operator: Exists }] }] } }
YAML
}

start_kubernetes() {
    prepare_namespaces
    start_containerd
    start_control_plane
    start_kubelet
    start_services
    kubectl create namespace config
    kubectl label namespace config pod-security.kubernetes.io/enforce=restricted
    kubectl get nodes --output wide
}
