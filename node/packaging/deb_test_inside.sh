#!/usr/bin/env bash
# Runs inside the container of deb_test.sh, and tests the unit's life cycle.
set -euo pipefail

fails() { ! "$@"; }
shows() { systemctl show --value --property "$1" meridian; }
until_status() {
    for _ in $(seq 300); do
        [[ $(shows StatusText) == $1* ]] && return
        sleep 0.2
    done
    systemctl status --no-pager --full meridian || true
    echo "not within a minute: '$1'"
    exit 1
}
trap 'echo "FAILED at line $LINENO"; journalctl --no-pager --unit meridian | tail -20' ERR

echo "the runbooks are installed"
[ -f /usr/share/doc/meridian/docs/operations/alerts/MeridianNoLeader.md ]

slow_start=/proc/sys/net/ipv4/tcp_slow_start_after_idle
echo "the package alone changes no setting of the kernel"
[ "$(<$slow_start)" = 1 ]

echo "without a configuration it does not start, and says why"
fails systemctl start meridian
[[ $(journalctl --unit meridian) == *"/etc/meridian/node.toml"* ]]

nodes=("--node=1=a/a@127.0.0.1:7400" "--node=2=b/a@127.0.0.1:7410" "--node=3=c/a@127.0.0.1:7420")
meridian init /tmp/cluster --cluster-id acme --data-dir /var/lib/meridian "${nodes[@]}" >/tmp/said
cp -rT /tmp/cluster/node-1 /etc/meridian
chown -R meridian /etc/meridian /tmp/cluster
chmod 755 /tmp/cluster
# A secret that root alone can read, and a short watchdog, as an operator would change it.
install -D --mode 600 /dev/stdin /etc/credstore/meridian.toml <<<'log.format = "json"'
install -D /dev/stdin /etc/systemd/system/meridian.service.d/short.conf <<<$'[Service]\nWatchdogSec=5\nTimeoutAbortSec=1'
systemctl daemon-reload

echo "under each unit, a node sees as much memory as it does without a sandbox"
meridian init /srv/alone --cluster-id alone --no-tls --data-dir /tmp/alone --node 1=a/a@127.0.0.1:7500 >/dev/null
chmod -R a+rX /srv/alone
echo '[Service]' >/run/systemd/system/plain.service
# cache_in UNIT MEMORY_MAX: prints the size of the cache in MB, which is a third of the memory that the node sees.
cache_in() {
    local drop_in=/run/systemd/system/$1.service.d/alone.conf
    printf '%s\n' '[Service]' Type=notify PrivateTmp=yes EnvironmentFile= "MemoryMax=$2" \
        ExecStart= 'ExecStart=meridian serve --config /srv/alone/node-1/node.toml' | install -D --mode 644 /dev/stdin "$drop_in"
    systemctl daemon-reload && systemctl start "$1" || return
    { printf 'GET /metrics HTTP/1.0\r\n\r\n' >&0 && awk '/^meridian_cache_bytes/ { sum += $2 } END { if (sum) print int(sum / 1e6) }'; } <>/dev/tcp/127.0.0.1/7503 | grep . &&
        systemctl stop "$1" && rm "$drop_in"
}
unlimited=$(cache_in plain infinity)
limited=$(cache_in plain 600M)
[ "$limited" != "$unlimited" ] || echo "SKIPPED the units' MemoryMax: systemd cannot limit memory in this container"
for unit in meridian meridian-{agent,mirror}@alone; do
    [ "$(cache_in "$unit" infinity) $(cache_in "$unit" 600M)" = "$unlimited $limited" ]
done
systemctl daemon-reload

echo "it has started while it waits for others, and has turned off the slow start after a pause"
echo 1 >$slow_start
systemctl start meridian
[ "$(<$slow_start)" = 0 ]
[ "$(shows ActiveState)" = active ]
until_status "no membership yet"
shows StatusText
[[ $(journalctl --unit meridian --output cat) == *'{"timestamp"'* ]]

echo "it is ready with them"
for other in 2 3; do
    systemd-run --quiet --unit "other-$other" --property User=meridian --property "StateDirectory=other-$other" \
        meridian serve --config "/tmp/cluster/node-$other/node.toml" --set "data_dir=/var/lib/other-$other"
done
until_status ready
MERIDIAN_TOKEN=$(awk '/^operator token/ { print $3 }' /tmp/said)
export MERIDIAN_TOKEN MERIDIAN_CA=/tmp/cluster/ca.pem
meridian status --wait healthy --timeout 60s

echo "an operator who is not root restarts it with the command of upgrading.md"
useradd alice
echo 'alice ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/alice
before=$(shows MainPID)
runuser -u alice sh /upgrade.sh >/dev/null
[ "$(shows MainPID)" != "$before" ]
until_status ready

echo "one that hangs is ended and started again"
kill -STOP "$(shows MainPID)"
for _ in $(seq 150); do [ "$(shows NRestarts)" = 1 ] && break; sleep 0.2; done
[ "$(shows NRestarts)" = 1 ]
until_status ready

echo "it takes over a disk from a machine with another user id"
systemctl stop meridian
chown -R 991:991 /var/lib/meridian
systemctl start meridian
meridian project create shop
meridian status --wait healthy --timeout 60s

echo "root recovers it from the loss of the others"
data=/var/lib/meridian/node-1
umask 077
systemctl stop other-2 other-3 meridian
phrase=$(fails meridian recover --data-dir $data 2>&1 | sed -n 's/.*--confirm "\(.*\)".*/\1/p')
meridian recover --data-dir $data --confirm "$phrase"
systemctl start meridian
meridian env create shop/live

echo "root restores it from a backup"
meridian backup /root/acme.backup
systemctl stop meridian
mkdir /var/lib/meridian-old && mv $data/* /var/lib/meridian-old/
meridian restore /root/acme.backup --config /etc/meridian/node.toml
systemctl start meridian
meridian key create shop/live >/dev/null

echo "an agent has the config when it has started, also while the node is stopped"
echo 1 | meridian publish shop/live - --format json
install --mode 644 /tmp/cluster/ca.pem /etc/meridian-ca.pem
key=$(meridian key create shop/live)
printf '%s\n' "MERIDIAN_SDK_KEY=$key" MERIDIAN_CA=/etc/meridian-ca.pem "OPTIONS=--base-port 7500" >/etc/meridian/agent-shop.env
from_agent() { meridian get shop/live --endpoints http://127.0.0.1:7500 --token "$key"; }
echo 1 >$slow_start
systemctl start meridian-agent@shop
[ "$(from_agent) $(<$slow_start)" = "1 1" ]
systemctl stop meridian
systemctl restart meridian-agent@shop
[ "$(from_agent)" = 1 ]
systemctl start meridian

echo "a mirror waits until its environment is mirrored, and then follows its source"
set_source() {
    install --mode 644 /dev/stdin /srv/flags.json \
        <<<'{"flags": {"banner": {"state": "ENABLED", "variants": {"only": "'"$1"'"}, "defaultVariant": "only"}}}'
}
until_mirrored() {
    for _ in $(seq 300); do
        [[ $(meridian get shop/flags 2>&1 || true) == *"$1"* ]] && return
        sleep 0.2
    done
    journalctl --no-pager --unit meridian-mirror@shop
    false
}
# These come only now, because nodes and agents must run without them.
install -D --mode 644 /ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
set_source spring
token=$(meridian operator create mirror --role publisher --project shop)
printf '%s\n' "MERIDIAN_TOKEN=$token" MERIDIAN_CA=/etc/meridian-ca.pem MERIDIAN_SOURCE_KEY=secret \
    "OPTIONS=shop/flags --from flagd --url /srv/flags.json" >/etc/meridian/mirror-shop.env
systemctl enable --now --quiet meridian-mirror@shop
until [ "$(systemctl show --value --property NRestarts meridian-mirror@shop)" != 0 ]; do sleep 0.2; done
MERIDIAN_SOURCE_KEY=secret meridian mirror add shop/flags --from flagd
until_mirrored spring
systemctl restart meridian
set_source summer
until_mirrored summer

echo "it stops in order"
systemctl stop meridian
[ "$(shows Result) $(shows ExecMainStatus)" = "success 0" ]

echo "a configuration that is wrong is not tried again"
echo 'nonsense = 1' >/etc/credstore/meridian.toml
fails systemctl start meridian
[ "$(shows ActiveState) $(shows ExecMainStatus)" = "failed 2" ]
rm /etc/credstore/meridian.toml

echo "removing the package stops it, and keeps the data"
systemctl enable --now --quiet meridian
dpkg --remove meridian
fails systemctl is-active meridian meridian-agent@shop meridian-mirror@shop
[ -d /var/lib/meridian/node-1/group-1 ]
