#!/usr/bin/env bash
# replace.sh ends the machine at the voter's address, keeps the size of its group, and waits.
set -euo pipefail

aws() { if [[ $* == *describe-instances*"Values=10.10.0.16 "* ]]; then echo i-1; else echo "$*" >&2; fi; }
export -f aws
CLUSTER=acme REGION=us-east-1 ADDRESS=10.10.0.16 "$(dirname "$0")/../modules/region/replace.sh" 2>&1 | diff - <(printf '%s\n' \
    'autoscaling terminate-instance-in-auto-scaling-group --instance-id i-1 --no-should-decrement-desired-capacity' \
    'ec2 wait instance-terminated --instance-ids i-1')
