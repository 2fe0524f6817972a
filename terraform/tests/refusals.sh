#!/usr/bin/env bash
# What operators read when a plan is refused. The tests of the modules show that it is; they cannot see the sentence.
# check.sh runs this.
set -euo pipefail
cd "$(dirname "$0")/.."
mkdir -p "$TF_DATA_DIR"

# Runs Terraform, which has to fail, and keeps its output as one line.
fails() {
    if said=$(terraform "$@" 2>&1); then echo "FAILED: not refused: $*" >&2; exit 1; fi
    said=$(tr -s '[:space:]' ' ' <<<"$said")
}

says() {
    for sentence; do [[ $said == *"$sentence"* ]] || { echo "FAILED: '$sentence' is not in: $said" >&2; exit 1; }; done
}

# refuses MODULE VARIABLES SENTENCE...
refuses() {
    printf %s "$2" >"$TF_DATA_DIR/refused.tfvars.json"
    fails -chdir="$1" plan -input=false -lock=false -var-file="$TF_DATA_DIR/refused.tfvars.json"
    says "${@:3}"
}

# Regions with so many voters, and the network of the second one.
regions() {
    jq --null-input --argjson voters "$1" --arg second "${2:-10.2.0.0/16}" '{regions: ([$voters | to_entries[] | {
        key: "abc"[.key:.key + 1],
        value: {number: (.key + 1), voters: .value, zones: ["x", "y", "z"], network: ["10.1.0.0/16", $second, "10.3.0.0/16"][.key]}
    }] | from_entries)}'
}

refuses modules/topology "$(regions '[2, 1, 1]')" "There are 4 voters in all, an even number" "Add one, or take one away"
refuses modules/topology "$(regions '[3, 1, 1]')" "A majority of the voters is in a: spread them"
refuses modules/topology "$(regions '[1, 1, 1]' 10.1.128.0/20)" "Networks overlap: a (10.1.0.0/16) and b (10.1.128.0/20)" \
    "Give each region a network of its own"
refuses modules/configuration '{"cluster_id": "acme", "voters": {}, "settings": {"limits": {"sreams": 5}}}' \
    "A node has no setting limits.sreams" "limits.streams"
refuses modules/configuration '{"cluster_id": "acme", "voters": {}, "settings": {"freshness": {"bound_ms": 5}}}' \
    "A node would refuse these settings: freshness.bound_ms = 5, which takes a number from"
refuses modules/topology "$(regions '[1, 1, 1]' | jq '.regions.a.subnets = ["10.1.0.0/28", "10.1.1.0/24", "10.1.2.0/24"]')" \
    "each a /26 or larger"

# These plans need a provider, so they are tests with a mock, and each of them fails.
terraform -chdir=modules/region get >/dev/null
fails -chdir=modules/region test -test-directory=tests/refused -var-file=tests/terraform.tfvars
says "The topology has no region us-west-1. It has eu-west-1, us-east-1"
says "A certificate for clients is missing in us-east-1" "An authority for the certificates of the nodes is missing" "learners.min is 0"
says "is for x86_64, and the voters' m7g.large runs arm64" "AWS does not offer m7g.large in us-east-1b"
says "have room for 49065 learners and edges" "but nodes are expected at 10.10.64.0/18 in us-east-1b"
says 'keeps_machine["us-east-1-1"] has lifecycle.prevent_destroy set'
# Once when may_be_destroyed is switched on, and again when the test destroys the cluster.
# The second needs the Terraform of CI, because the teardown of 1.15 does not report that refusal.
kept='keeps_disk["1001"] has lifecycle.prevent_destroy set'
says "$kept"
said=${said#*"$kept"}
says "$kept"
