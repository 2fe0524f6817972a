#!/usr/bin/env bash
# Installs what a benchmark needs and this machine lacks: install.sh BENCHMARK. The peers go into target/peers/bin.
# The benchmark prints SKIPPED for what is still missing. The flagd daemon is in no registry.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
peers=$PWD/target/peers

# `command -v` would also find a function of that name.
lacks() { ! PATH=$peers/bin:$PATH type -P "$1" >/dev/null; }

from_debian() { if lacks "$1"; then apt-get install --quiet --yes --no-install-recommends "$1"; fi; }

# `go install` refuses this module, because it replaces some of its dependencies.
etcd() {
    [ -z "${ETCD:-}" ] && lacks etcd || return 0
    mkdir -p "$peers/etcd" && cd "$peers/etcd" && echo 'module peer' >go.mod &&
        go get go.etcd.io/etcd/server/v3@v3.7.4 && go build -o "$peers/bin/etcd" go.etcd.io/etcd/server/v3
}

unleash_edge() {
    [ -z "${UNLEASH_EDGE:-}" ] && lacks unleash-edge || return 0
    cargo install unleash-edge@20.1.0 --locked --no-default-features --root "$peers"
}

case ${1:?name a benchmark} in
    polls) from_debian wrk ;;
    evaluation) from_debian wrk && unleash_edge ;;
    streams | publish | failover | distance) etcd ;;
    instructions) from_debian valgrind ;;
    # With `true` in the place of meridian-chaos, the script only installs the SDKs.
    overload) chaos/sdks.sh target/dist/meridian true ;;
esac || echo "$0: cannot install all that $1 needs" >&2
