#!/usr/bin/env bash
# A cache in front of a node, as docs/guide/http.md sets it up: nginx answers while no node does, and asks again when one
# is back. Usage: run.sh path/to/meridian
#
# Debian's package `nginx` is enough. Without it there is nothing to run: that is said as SKIPPED.
set -euo pipefail

binary=$(realpath "${1:?say which meridian binary}")
here=$(cd "$(dirname "$0")" && pwd)
PATH=$PATH:/usr/sbin
for program in nginx curl python3; do
    command -v "$program" >/dev/null || { echo "SKIPPED a cache in front: $program is not installed"; exit 0; }
done

work=$(mktemp -d)
# The workers of an nginx that root starts are somebody else.
chmod 755 "$work"
node='' nginx=''
cleanup() {
    for pid in $node $nginx; do kill "$pid" 2>/dev/null || true; done
    for pid in $node $nginx; do wait "$pid" 2>/dev/null || true; done
    rm -rf "$work"
}
trap cleanup EXIT

free_port() { python3 -c 'import socket; s = socket.socket(); s.bind(("127.0.0.1", 0)); print(s.getsockname()[1])'; }

# Asks until it works, for at most twenty seconds.
until_ok() {
    for _ in $(seq 200); do "$@" >"$work/last.log" 2>&1 && return 0; sleep 0.1; done
    echo "not within twenty seconds: $*" >&2
    cat "$work/last.log" "$work/serve.log" "$work/nginx.log" >&2
    return 1
}

grpc=$(free_port) peer=$(free_port) http=$(free_port) admin=$(free_port) front=$(free_port)
export MERIDIAN_ENDPOINTS="127.0.0.1:$grpc" MERIDIAN_TOKEN=operator-of-the-cache-test
cat >"$work/node.toml" <<TOML
cluster_id = "acme"
node_id = 1
region = "us-east"
zone = "a"
data_dir = "$work/data"
insecure = true
[listen]
grpc = "127.0.0.1:$grpc"
peer = "127.0.0.1:$peer"
http = "127.0.0.1:$http"
admin = "127.0.0.1:$admin"
[auth]
operator_token_sha256 = ["$(printf %s "$MERIDIAN_TOKEN" | sha256sum | cut -d' ' -f1)"]
[[founders]]
node_id = 1
region = "us-east"
zone = "a"
peer = "127.0.0.1:$peer"
grpc = "127.0.0.1:$grpc"
TOML
start() {
    "$binary" serve --config "$work/node.toml" "$@" 2>"$work/serve.log" &
    node=$!
    until_ok curl --silent --fail "http://127.0.0.1:$admin/readyz"
}
stop() { kill "$node"; wait "$node" || true; node=''; }

start
until_ok "$binary" project create shop
"$binary" env create shop/live
key=$("$binary" key create shop/live)
python3 -c 'print([1] * 5000)' >"$work/1.json"
python3 -c 'print([2] * 5000)' >"$work/2.json"
python3 -c 'print([3] * 5000)' >"$work/3.json"
"$binary" publish shop/live "$work/1.json" --format json

# The example for operators, with the addresses and the key of this test.
{
    echo "daemon off; worker_processes 1; pid $work/nginx.pid; error_log $work/nginx.log; events {}"
    echo "http { access_log off; client_body_temp_path $work/body; proxy_temp_path $work/proxy;"
    echo "fastcgi_temp_path $work/fastcgi; uwsgi_temp_path $work/uwsgi; scgi_temp_path $work/scgi;"
    sed -n '/^```nginx$/,/^```$/p' "$here/../../../docs/guide/http.md" | grep -v '^```' | sed \
        -e "s|/var/cache/nginx/meridian|$work/cache|" -e "s|listen 8080|listen 127.0.0.1:$front|" \
        -e "s|server 10.1.0.1:7402|server 127.0.0.1:$http|" -e '/server 10\./d' -e "s|SDK_KEY|$key|"
    echo "}"
} >"$work/nginx.conf"
nginx -p "$work" -e "$work/nginx.log" -c "$work/nginx.conf" &
nginx=$!

url=http://127.0.0.1:$front/v1/projects/shop/environments/live/config
# Whoever asks the cache has no key.
ask() { curl --silent --show-error --fail --compressed --dump-header "$work/head" --output "$work/body.json" "$url"; }
cached() { sed -n 's/^x-cache: \([A-Z]*\).*/\1/Ip' "$work/head"; }
# The answer is this document, and comes from the cache in this way.
serves() { ask && cmp "$work/$1.json" "$work/body.json" && [[ ${2:-.} = . || " $2 " = *" $(cached) "* ]]; }
answers() { curl --silent "http://127.0.0.1:$admin/metrics" | sed -n "s/^meridian_http_answers_total{status=\"$1\"} //p"; }

echo "== nothing is kept unless an operator says so"
until_ok serves 1 MISS
serves 1 MISS
stop

echo "== one question for many answers"
start --set http.shared_cache=true --set http.max_age_s=1
until_ok serves 1 HIT
before=$(answers 200)
for _ in $(seq 50); do serves 1; done
after=$(answers 200)
echo "50 answers, of which the node gave $((after - before)) whole"
[ $((after - before)) -le 1 ]
revalidated() { serves 1 && [ "$(answers 304)" -ge 1 ]; }
until_ok revalidated

echo "== a release comes through"
"$binary" publish shop/live "$work/2.json" --format json
began=$(date +%s%N)
until_ok serves 2
echo "after $((($(date +%s%N) - began) / 1000000)) ms"

echo "== the node is gone"
stop
until_ok serves 2 STALE
for _ in $(seq 20); do serves 2 STALE; done

echo "== and is back"
start --set http.shared_cache=true --set http.max_age_s=1
"$binary" publish shop/live "$work/3.json" --format json
until_ok serves 3
until_ok serves 3 HIT
echo "OK: a cache in front"
