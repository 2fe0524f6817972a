#!/bin/bash
# Runs a node or an edge on its machine in AWS: meridian-machine VERB, with settings from /etc/meridian/machine.env.
# systemd repeats a verb until it succeeds, so each one must be safe to repeat from any point.
#
#   start          at every boot: user, disk, token, certificates, and then the daemon
#   certificates   fetches the trusted authorities, and renews the certificates daily or when their authority changes
#   report         sends the daemon's metrics to CloudWatch, and gives up a dead learner or edge
#   logs           sends the journal to CloudWatch Logs
#   join           tells the group when this machine has caught up
#   watch          stops the daemon when the group ends this machine; a learner leaves the cluster
set -euo pipefail

etc=/etc/meridian
data=/var/lib/meridian
# shellcheck source=/dev/null
. "$etc/machine.env"
export AWS_REGION=$REGION

fail() { echo "$*" >&2; exit 1; }

metadata() {
    local at=${AWS_EC2_METADATA_SERVICE_ENDPOINT:-http://169.254.169.254}/latest token
    token=$(curl -fsS --max-time 5 --request PUT --header 'X-aws-ec2-metadata-token-ttl-seconds: 60' "$at/api/token") &&
        curl -fsS --max-time 5 --header "X-aws-ec2-metadata-token: $token" "$at/meta-data/$1"
}

# The certificate is not verified, because an expired one has to be reported too.
daemon() { curl --silent --insecure --max-time 5 "${@:2}" "https://localhost:7403/$1"; }

start() {
    meridian --version || fail "the image has no meridian that runs on $(uname --machine): install it as /usr/local/bin/meridian"
    systemd-sysusers /etc/sysusers.d/meridian.conf
    if [ "$ROLE" = voter ] && ! mountpoint --quiet "$data"; then mount_volume; fi
    if [ ! -s "$etc/token" ]; then
        install --owner meridian --mode 600 /dev/null "$etc/token"
        aws secretsmanager get-secret-value --secret-id "$TOKEN_SECRET" --query SecretString --output text >"$etc/token" ||
            fail "cannot read the token from $TOKEN_SECRET: it needs a value, and the $ROLE role must be allowed to decrypt it"
    fi
    [ -e "$etc/signed" ] || certificates
    if [ ! -e "$etc/environment" ]; then
        environment >"$etc/environment.new"
        mv "$etc/environment.new" "$etc/environment"
    fi
    touch /run/meridian-alive /run/meridian-followed
    # A daemon that fails must not fail this verb, because a repeat would undo an operator's `systemctl stop`.
    systemctl start --no-block meridian-certificates.timer meridian-report.timer meridian.service
}

mount_volume() {
    local device=/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_${VOLUME/-/} found=0
    # The previous machine may hold it for a while.
    [ -e "$device" ] || aws ec2 attach-volume --volume-id "$VOLUME" --instance-id "$instance" --device /dev/sdf >/dev/null
    [ -e "$device" ] || fail "waiting for $VOLUME to appear as $device"
    blkid --probe "$device" || found=$?
    # Only 2 means that the volume is empty.
    if [ "$found" = 2 ]; then mkfs.ext4 -q "$device"; fi
    # 1 means repaired.
    e2fsck -f -p "$device" || [ $? = 1 ]
    resize2fs "$device"
    # No chown here: systemd gives all files to the service's user, but only if the top directory has another owner.
    mkdir -p "$data"
    mount -o noatime "$device" "$data"
}

environment() {
    local zone address port=7400
    zone=$(metadata placement/availability-zone)
    address=$(metadata local-ipv4)
    printf '%s\n' "AWS_REGION=$REGION" "MERIDIAN_ZONE=$zone"
    if [ "$ROLE" != voter ]; then
        port=$OPERATOR_PORT
        printf '%s\n' MERIDIAN_LISTEN__SDK_GRPC=0.0.0.0:7400 "MERIDIAN_LISTEN__GRPC=0.0.0.0:$port" "$SDK_FILTERS"
    fi
    if [ "$ROLE" = edge ]; then
        echo "MERIDIAN_UPSTREAM__TOKEN_FILE=$etc/token"
        return
    fi
    printf '%s\n' "MERIDIAN_NODE_ID=$id" "MERIDIAN_JOIN__TOKEN_FILE=$etc/token" \
        "MERIDIAN_ADVERTISE__GRPC=$address:$port" "MERIDIAN_ADVERTISE__PEER=$address:7401"
    if [ -e "$etc/learner-ca.pem" ]; then echo "MERIDIAN_PEER_TLS__LEARNER_CA_FILE=$etc/learner-ca.pem"; fi
}

parameter() { aws ssm get-parameter --name "$PARAMETERS/$1" --query Parameter.Value --output text; }

certificates() {
    local authority=self wanted host address next=$etc/next restart=false
    # An operator may run this while the timer does.
    exec 9>/run/meridian-certificates.lock
    flock 9
    if [ "$ROLE" != edge ]; then authority=$(parameter "signer/$ROLE"); fi
    wanted="$authority $(date --utc +%F)"
    # A repeat continues with the requests of the failed attempt, because AWS bills each certificate.
    [ "$(cat "$next/signed" 2>/dev/null)" = "$wanted" ] || rm -rf "$next"
    install --directory --mode 700 "$next"
    echo "$wanted" >"$next/signed"

    parameter trusted/voters >"$next/ca.pem"
    parameter trusted/learners >"$next/learner-ca.pem"
    cat "$next/ca.pem" "$next/learner-ca.pem" >"$next/trusted"
    grep --quiet CERTIFICATE "$next/learner-ca.pem" || rm "$next/learner-ca.pem"

    host=$(metadata local-hostname)
    address=$(metadata local-ipv4)
    if [ "$ROLE" != edge ]; then sign peer "DNS:node-$id.$CLUSTER.meridian"; fi
    sign public "DNS:localhost,DNS:${host%% *},IP:$address"
    [ "$ROLE" = edge ] || openssl verify -partial_chain -CAfile "$next/trusted" "$next/peer.pem" >/dev/null ||
        fail "nodes do not trust $authority, so this machine keeps its files: add its certificate to authority_certificates," \
            "or to learner_authority_certificates if it signs for learners"

    chown meridian: "$next"/*-key.pem
    # While a key and its certificate do not match, the daemon keeps the pair that it has.
    for file in "$next"/*.pem "$next/signed"; do
        if cmp --silent "$file" "$etc/${file##*/}"; then continue; fi
        cp --preserve=mode,ownership "$file" "$next/copy"
        mv "$next/copy" "$etc/${file##*/}"
        # An edge reads its authorities only when it starts. The timer's random delay spreads these restarts.
        if [ "$ROLE $file" = "edge $next/ca.pem" ]; then restart=true; fi
        # The daemon may have refused certificates that expired while the machine was off.
        if [ "$(systemctl show --value --property=ExecMainStatus meridian.service)" = 2 ]; then restart=true; fi
    done
    if $restart && [ "$(systemctl is-active meridian.service)" != inactive ]; then systemctl restart --no-block meridian.service; fi
}

# sign FILE NAMES: makes a key and a certificate, unless they are there.
sign() {
    local file=$next/$1 issued
    local request=(openssl req -new -key "$file-key.pem" -subj "/O=$CLUSTER/CN=$1" -addext "subjectAltName=$2")
    [ ! -s "$file.pem" ] || return 0
    [ -s "$file-key.pem" ] || openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:prime256v1 -out "$file-key.pem"
    # Only the load balancer connects to an edge, and it does not verify certificates.
    if [ "$authority" = self ]; then
        "${request[@]}" | openssl x509 -req -signkey "$file-key.pem" -days 7 -extfile <(echo "subjectAltName=$2") -out "$file.pem"
        return
    fi
    "${request[@]}" -out "$file.csr"
    [ -s "$file.arn" ] || aws acm-pca issue-certificate --certificate-authority-arn "$authority" --csr "fileb://$file.csr" \
        --template-arn "$CERTIFICATE_TEMPLATE" --signing-algorithm SHA256WITHECDSA --validity Value=7,Type=DAYS \
        --query CertificateArn --output text >"$file.arn"
    issued=(--certificate-authority-arn "$authority" --certificate-arn "$(cat "$file.arn")")
    aws acm-pca wait certificate-issued "${issued[@]}"
    aws acm-pca get-certificate "${issued[@]}" --query Certificate --output text >"$file.pem"
}

report() {
    local metrics
    # A daemon that an operator has stopped is not dead: its disk may be needed for a recovery.
    if daemon livez --fail >/dev/null || [ "$(systemctl is-active meridian.service)" = inactive ]; then
        touch /run/meridian-alive
    elif [ "$ROLE" != voter ] && [ -n "$(find /run/meridian-alive -mmin +5)" ]; then
        echo "the daemon has been dead for five minutes: asking the group for another machine" >&2
        aws autoscaling set-instance-health --instance-id "$instance" --health-status Unhealthy
    fi
    metrics=$({ daemon metrics --fail || true; } | awk -v disk="$(df --output=pcent "$data" | tr -dc 0-9)" \
        -v now="$(date +%s)" -v began="$(stat --format %Y /run/meridian-followed)" -v interval="$BACKUP_INTERVAL_MS" \
        -v region="{Name=Cluster,Value=$CLUSTER},{Name=Region,Value=$REGION}" -v group="${GROUP:-}" -v counts=/run/meridian-counts '
        function say_of(dimensions, name, value) { printf "MetricName=%s,Value=%.3f,Dimensions=[%s]\n", name, value, dimensions }
        function say(name, value) { say_of(region, name, value) }
        # How much a counter has risen since the last report. A restart of the daemon resets it.
        function rise(name, value) {
            printf "%s %.0f\n", name, value >counts
            return value >= before[name] ? value - before[name] : value
        }
        BEGIN { while ((getline <counts) > 0) before[$1] = $2; close(counts) }
        { name = $1; sub(/[{].*/, "", name) }
        name == "meridian_ready" { ready = $NF }
        name == "meridian_fullness" { fullness = $NF }
        name == "meridian_admission_refusals_total" && /demand="light"/ { refused += $NF }
        name == "meridian_slo_events_total" && /slo="reads"/ { reads += $NF; if (/outcome="bad"/) failed += $NF }
        name == "meridian_raft_leader_id" { say("LeaderKnown", ($NF > 0)) }
        name == "meridian_staleness_seconds" { say("StalenessSeconds", $NF ~ /[Ii]nf/ ? 1000000 : $NF) }
        name == "meridian_tls_certificate_expiry_seconds" && (!ends || $NF < ends) { ends = $NF }
        name == "meridian_raft_is_leader" { leads = $NF }
        name == "meridian_raft_follower_answers" && /role="voter"/ && $NF == 0 { silent++ }
        name == "meridian_raft_follower_lag_entries" && /role="voter"/ && $NF > lag { lag = $NF }
        name == "meridian_backup_last_success_seconds" { newest = $NF > began ? $NF : began }
        END {
            say("DiskPercent", disk)
            # A node without clients would lower the average. A release without the metric says 0, so that its group can shrink.
            if (group && ready) say_of("{Name=AutoScalingGroupName,Value=" group "}", "FullnessPercent", 100 * fullness)
            if (NR) {
                say("LightRefusals", rise("refused", refused))
                reads = rise("reads", reads)
                failed = rise("failed", failed)
                say("FailedReadsPercent", reads ? 100 * failed / reads : 0)
            }
            if (ends) say("CertificateDays", (ends - now) / 86400)
            if (leads) { say("SilentVoters", silent); say("VoterLagEntries", lag); say("BackupIntervals", (now - newest) * 1000 / interval) }
        }')
    # A new leader does not know of its predecessor's backups, so their age counts from its election.
    [[ $metrics == *BackupIntervals* ]] || touch /run/meridian-followed
    # shellcheck disable=SC2086 # one word for each metric
    aws cloudwatch put-metric-data --namespace Meridian --metric-data $metrics
}

send_logs() { flock "$etc/machine.env" meridian-send-logs "$LOG_GROUP" "$NAME/$instance"; }

logs() { while true; do send_logs; sleep 10; done; }

join() {
    [ ! -e "$etc/joined" ] || return 0
    # A learner that joins a drained region is complete, although it takes no clients.
    until daemon readyz --fail >/dev/null || [[ $(daemon readyz) == drained* ]]; do sleep 2; done
    tell_group join
    touch "$etc/joined"
}

watch() {
    until [ "$(metadata autoscaling/target-lifecycle-state)" = Terminated ]; do sleep 5; done
    systemctl stop meridian-machine@start.service
    if [ "$ROLE" = learner ] && systemctl is-active --quiet meridian.service; then
        systemctl kill --signal=USR1 --kill-who=main meridian.service
        while [[ $(systemctl is-active meridian.service) =~ ^(active|deactivating)$ ]]; do sleep 1; done
    fi
    systemctl stop meridian.service
    send_logs || true
    # Fails until the load balancer has deregistered this machine.
    tell_group leave
}

tell_group() {
    aws autoscaling complete-lifecycle-action --auto-scaling-group-name "$GROUP" --lifecycle-hook-name "$1" \
        --instance-id "$instance" --lifecycle-action-result CONTINUE
}

[[ ${1:-} =~ ^(start|certificates|report|logs|join|watch)$ ]] || fail "usage: meridian-machine start|certificates|report|logs|join|watch"
instance=$(metadata instance-id)
# A learner's id follows from its instance, so it is never used twice. Every JSON reader can hold 48 bits.
id=${NODE_ID:-$((16#${instance: -12}))}
"$1"
