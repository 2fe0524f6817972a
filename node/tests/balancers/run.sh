#!/usr/bin/env bash
# Tests a node behind the HAProxy and the nginx of docs/operations/balancers.md. Usage: run.sh path/to/meridian
# The proxies connect from 127.0.0.9, and clients from other loopback addresses.
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"
PATH=$PATH:/usr/sbin
require haproxy nginx curl python3
stream_module=/usr/lib/nginx/modules/ngx_stream_module.so
[ -f "$stream_module" ] || skip "libnginx-mod-stream is not installed"

proxy=127.0.0.9 denied=127.0.0.66
configure_node
cat >>"$work/node.toml" <<TOML
network.grpc = { proxy_protocol_from = ["$proxy"], deny = ["$denied"] }
network.http = { forwarded_from = ["$proxy"], deny = ["$denied"] }
TOML
start_node
until_ok "$binary" project create shop
"$binary" env create shop/live
key=$("$binary" key create shop/live)
echo '{}' >"$work/config.json"
"$binary" publish shop/live "$work/config.json" --format json

# example LANGUAGE: the example for operators, with the addresses of this test.
example() {
    sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/p" "$here/../../../docs/operations/balancers.md" | grep -v '^```' | sed -E \
        -e "s|:?8400|$front_grpc|" -e "s|:?8402|$front_http|" \
        -e "s|10.1.0.1:7400|$grpc|" -e "s|10.1.0.1:7402|$http|" -e "s|7403|${admin#*:}|"
}

start_haproxy() {
    example haproxy | sed "s|^defaults|&\n    source $proxy|" >"$work/haproxy.cfg"
    haproxy -db -f "$work/haproxy.cfg" 2>"$work/haproxy.log" &
}

start_nginx() {
    local paths
    paths=$(printf "%s_temp_path $work; " client_body proxy fastcgi uwsgi scgi)
    {
        echo "load_module $stream_module; daemon off; master_process off; pid $work/nginx.pid; events {}"
        example nginx | sed -e "s|^stream {|& proxy_bind $proxy;|" -e "s|^http {|& proxy_bind $proxy; access_log off; $paths|"
    } >"$work/nginx.conf"
    nginx -p "$work" -e "$work/nginx.log" -c "$work/nginx.conf" &
}

# status CLIENT URL [OPTION…]: 000 means that the connection was closed.
status() { curl --silent --max-time 20 --interface "$1" --output /dev/null --write-out '%{http_code}' "${@:2}" || true; }
expect() { [ "$1" = "$2" ] || fail "$3: $1 instead of $2"; }
grpc_status() { status "$1" "http://$2/grpc.health.v1.Health/Check" --http2-prior-knowledge --data '' -H 'content-type: application/grpc' "${@:3}"; }
fetch() { status "$1" "http://$2/v1/projects/shop/environments/live/config" -H "authorization: Bearer $key" "${@:3}"; }
is_limited() { for _ in $(seq 20); do [ "$(fetch "$@")" != 429 ] || return 0; done; return 1; }

declare -A fronts
for name in haproxy nginx; do
    echo "== $name"
    front_grpc=127.0.0.1:$(free_port) front_http=127.0.0.1:$(free_port)
    fronts[$name]=$front_http
    "start_$name"
    until_ok curl --silent --fail "http://$front_http/readyz"

    MERIDIAN_ENDPOINTS=$front_grpc "$binary" env create "shop/$name"
    "$binary" audit tail --limit 1 --output json | tee "$work/audit.json"
    grep --quiet '"127.0.0.1"' "$work/audit.json" || fail "the audit log lacks the client"

    expect "$(grpc_status 127.0.0.2 "$front_grpc")" 200 "a gRPC client"
    expect "$(grpc_status $denied "$front_grpc")" 000 "a denied gRPC client"
    expect "$(grpc_status $denied "$front_grpc" --haproxy-protocol)" 000 "a denied client with a PROXY header of its own"
    expect "$(fetch 127.0.0.2 "$front_http")" 200 "an HTTP client"
    expect "$(fetch 127.0.0.2 "$front_http" -H "x-forwarded-for: $denied")" 200 "a client that names a denied one"
    expect "$(fetch $denied "$front_http" -H 'x-forwarded-for: 127.0.0.2')" 403 "a denied client that names another"
done

echo "== a PROXY header from a stranger is refused, and the log names the way out"
expect "$(grpc_status 127.0.0.3 "$grpc" --haproxy-protocol)" 000 "a stranger's PROXY header"
until_ok grep 'proxy_protocol_from lacks.*127.0.0.3' "$work/serve.log"

echo "== each client has a rate limit of its own"
echo 'limits = { peer_per_s = 1, peer_burst = 3 }' >>"$work/node.toml"
kill -HUP "$node"
until_ok grep reloaded "$work/serve.log"
client=10
for front in "${fronts[@]}"; do
    until_ok is_limited "127.0.0.$((client += 1))" "$front"
    expect "$(fetch "127.0.0.$((client += 1))" "$front")" 200 "the neighbour of a limited client"
done

echo "== a drained node fails its check"
sed -i '/^limits = /d' "$work/node.toml"
kill -HUP "$node"
until_ok "$binary" drain 1 --force --no-wait
until_ok grep 'Server http/node1 is DOWN.*503' "$work/haproxy.log"
until_ok grep 'Server grpc/node1 is DOWN.*503' "$work/haproxy.log"
echo "OK: behind HAProxy and nginx"
