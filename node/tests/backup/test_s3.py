"""Backups in an object store, against moto on loopback."""

import json
import os
import re
from pathlib import Path

from harness import install, request, require, reserve_ports, run, started, until

require("curl")
MOTO = install("pip", "moto-venv", "moto[server,s3]>=5,<6") / "bin/moto_server"
ACCOUNT = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "test", "AWS_REGION": "us-east-1", "AWS_ALLOW_HTTP": "true"}
SIGNED_CURL = ["curl", "--silent", "--fail", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", "test:test"]
ONE, CUT = "s3://backups/by-hand/one", "s3://backups/by-hand/cut"


def check_refused(node, text, *words):
    done = node.call(*words, code=None)
    assert done.returncode != 0 and text in done.stdout + done.stderr


def check_by_hand(node):
    node.meridian("backup", ONE)
    node.meridian("backup", "verify", ONE)
    check_refused(node, "exists", "backup", ONE)
    node.meridian("backup", ONE, "--overwrite")
    check_refused(node, "cannot", "backup", "s3://no-such-bucket/one")
    node.meridian("backup", "local")
    node.meridian("backup", "verify", Path("local").resolve().as_uri())


def check_schedule_keeps_two(node, bucket):
    seen = set()

    def listed():
        keys = sorted(re.findall("<Key>(scheduled/.*?)</Key>", run(*SIGNED_CURL, bucket).stdout))
        seen.update(keys)
        return keys

    until(lambda: node.metrics()["meridian_backup_last_success_seconds"], "the first backup")
    until(lambda: listed() and len(seen) > 4, "more backups than the node keeps", interval_s=0.5)
    node.stop()
    # A node that is stopped between an upload and the deletion that follows it leaves one more.
    assert len(listed()) <= 3
    node.meridian("backup", "verify", f"s3://backups/{listed()[-1]}")


def start_bucket(node, keep):
    port = reserve_ports()
    s3 = f"127.0.0.1:{port}"
    keep(started([MOTO, "-H", "127.0.0.1", "-p", port], lambda: request(s3, "/backups", method="PUT").status == 200))
    for variables in node.variables, node.environment:
        variables.update(ACCOUNT, AWS_ENDPOINT=f"http://{s3}")
    return f"http://{s3}/backups"


def test_backup_succeeds_when_old_ones_cannot_be_deleted(start_node, keep):
    node = start_node()
    bucket = start_bucket(node, keep)
    denial = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::backups/*"}
    Path("policy").write_text(json.dumps({"Version": "2012-10-17", "Statement": [denial]}))
    run(*SIGNED_CURL, f"{bucket}?policy=", "--upload-file", "policy")
    node.restart(backup={"url": "s3://backups/scheduled", "interval_ms": 1_000, "keep": 1})
    until(lambda: run(*SIGNED_CURL, bucket).stdout.count("<Key>") >= 4, "backups that stay", interval_s=0.5)
    assert node.metrics()["meridian_backup_failures_total"] == 0


def test_backup_is_taken_verified_and_restored(start_node, keep, tmp_path):
    node = start_node()
    bucket = start_bucket(node, keep)
    node.create_environment("shop/live")
    # Together larger than one part of an upload.
    documents = [json.dumps({"padding": os.urandom(1_900_000).hex()}) for _ in range(6)]
    node.restart(backup={"url": "s3://backups/scheduled", "interval_ms": 1_000, "keep": 2})
    for document in documents:
        node.publish("shop/live", document)
    check_by_hand(node)
    check_schedule_keeps_two(node, bucket)

    run(*SIGNED_CURL, f"{bucket}/by-hand/one", "--output", "cut")
    os.truncate("cut", 1_000_000)
    run(*SIGNED_CURL, f"{bucket}/by-hand/cut", "--upload-file", "cut")
    restore, restored, elsewhere = ["restore", "--config", node.config_file], tmp_path / "restored", tmp_path / "elsewhere"
    check_refused(node, "damaged", "backup", "verify", CUT)
    check_refused(node, "damaged", *restore, CUT, f"--set=data_dir={restored}")
    check_refused(node, 'is of cluster "acme"', *restore, ONE, "--set=cluster_id=other", f"--set=data_dir={elsewhere}")
    check_refused(node, "holds a node's data", *restore, ONE)
    assert not elsewhere.exists()

    node.meridian(*restore, ONE, f"--set=data_dir={restored}")
    node.restart(data_dir=str(restored))
    assert node.meridian("get", "shop/live") == documents[-1]
    assert node.meridian("get", "shop/live", "--version", 1) == documents[0]
    node.meridian("reconcile", "--waive", "--yes", "--deadline=60s")
    node.publish("shop/live", documents[0], "json", "--message=after the restore", "--deadline=60s")
    assert re.search(r'"version":\d{13},', node.meridian("history", "shop/live", "--limit=1", "--output=json"))
