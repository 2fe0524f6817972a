#!/usr/bin/env bash
# Backups in an object store, against moto on loopback: by hand, verified, refused when damaged or foreign, restored, and
# on a schedule that keeps the last two. Usage: s3.sh path/to/meridian
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh"

venv=$target/moto-venv
reason=$(install_packages pip "$venv" 'moto[server,s3]>=5,<6') || skip "$reason"

# refused TEXT COMMAND…: the command must fail with this text.
refused() {
    local text=$1 output
    shift
    if output=$("$@" 2>&1); then fail "was not refused: $*"; fi
    [[ $output == *"$text"* ]] || fail "does not say '$text': $output"
}

s3=$(free_port)
"$venv/bin/moto_server" -H 127.0.0.1 -p "$s3" >"$work/moto.log" 2>&1 &
export AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test AWS_REGION=us-east-1
export AWS_ENDPOINT="http://127.0.0.1:$s3" AWS_ALLOW_HTTP=true
bucket() {
    "$venv/bin/python" - "$@" <<'PY'
import os, sys, boto3
s3 = boto3.client("s3", endpoint_url=os.environ["AWS_ENDPOINT"], region_name="us-east-1")
what, args = sys.argv[1], sys.argv[2:]
if what == "make":
    s3.create_bucket(Bucket="backups")
elif what == "list":
    found = s3.list_objects_v2(Bucket="backups", Prefix=args[0]).get("Contents", [])
    print("\n".join(sorted(o["Key"] for o in found)))
elif what == "get":
    s3.download_file("backups", args[0], args[1])
elif what == "put":
    s3.upload_file(args[0], "backups", args[1])
PY
}
until_ok bucket make

configure_node
start_node --set backup.url=s3://backups/scheduled --set backup.interval_ms=1000 --set backup.keep=2
until_ok "$binary" project create shop
"$binary" env create shop/live
# Together larger than one part of an upload.
for n in 1 2 3 4 5 6; do
    python3 -c 'import json, os, sys; print(json.dumps({"n": int(sys.argv[1]), "padding": os.urandom(1900000).hex()}))' "$n" >"$work/$n.json"
    "$binary" publish shop/live "$work/$n.json" --format json
done

echo "== by hand"
"$binary" backup s3://backups/by-hand/one
"$binary" backup verify s3://backups/by-hand/one
refused "exists" "$binary" backup s3://backups/by-hand/one
"$binary" backup s3://backups/by-hand/one --overwrite
refused "cannot" "$binary" backup s3://no-such-bucket/one
"$binary" backup "$work/local"
"$binary" backup verify "file://$work/local"

echo "== on a schedule, the last two kept"
taken() { curl --silent "http://$admin/metrics" | grep -q '^meridian_backup_last_success_seconds [1-9]'; }
until_ok taken
# Allow several more backups, then stop the node so that the listing is stable.
sleep 6
stop_node
kept=$(bucket list scheduled/)
echo "$kept"
# A node that is stopped between an upload and the deletion that follows it leaves one more.
[ "$(wc -l <<<"$kept")" -le 3 ]
"$binary" backup verify "s3://backups/$(tail -1 <<<"$kept")"

echo "== damaged and foreign ones"
bucket get by-hand/one "$work/whole"
head -c 1000000 "$work/whole" >"$work/cut"
bucket put "$work/cut" by-hand/cut
refused "damaged" "$binary" backup verify s3://backups/by-hand/cut
restore() { "$binary" restore "s3://backups/by-hand/$1" --config "$work/node.toml" "${@:2}"; }
refused "damaged" restore cut --set "data_dir=$work/restored"
refused 'is of cluster "acme"' restore one --set cluster_id=other --set "data_dir=$work/elsewhere"
refused "holds a node's data" restore one
[ ! -e "$work/elsewhere" ]

echo "== restored"
restore one --set "data_dir=$work/restored"
start_node --set "data_dir=$work/restored"
"$binary" get shop/live | cmp - "$work/6.json"
"$binary" get shop/live --version 1 | cmp - "$work/1.json"
until_ok "$binary" publish shop/live "$work/1.json" --format json --message "after the restore"
"$binary" history shop/live --limit 1 --output json | grep -qE '"version":[0-9]{13},'
stop_node
echo "OK: backups in S3"
