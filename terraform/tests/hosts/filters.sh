#!/usr/bin/env bash
# Checks what the module hosts concludes from a cluster's status and from Terraform's state. check.sh runs this.
set -euo pipefail
cd "$(dirname "$0")/../../modules/hosts"

expect() { [[ $3 =~ $2 ]] || { echo "FAILED: $1: expected $2, got $3" >&2; exit 1; }; }

# edges DECLARED EDGE [FORMER_NAMES]: the members are a, b, and `lost`, which the leader does not reach. `lb` is a public name.
edges() {
    jq --null-input "{nodes: [{peer_address: (\"a:7401\", \"b:7401\"), service: \"serving\"}, {peer_address: \"lost:7401\"}],
        edges: ($2 | values |= [{name: \"e\", region: \"r\"} + .])}" |
        jq --compact-output --from-file edges.jq --argjson former_names "${3:-[]}" \
            --argjson wanted "$(jq --raw-input '{machines: split(" ") | map({address: .}), public_names: ["lb"]}' <<<"$1")"
}
at() { jq --null-input --args '{endpoints: $ARGS.positional | map("https://\(.):7400")}' "$@"; }

passes='^\[\]$'
expect "all endpoints leave" "edge e in r has only https://a:7400, https://b:7400" "$(edges c "$(at a b)")"
expect "the other endpoint has left before" "has only" "$(edges "b c" "$(at earlier a)")"
expect "its public name is dropped" "has only" "$(edges "a b" "$(at old)" '["old", "lb"]')"
expect "a stale edge" "has only" "$(edges c "$(at a) + {stale: true}")"
expect "one endpoint stays" "$passes" "$(edges "b c" "$(at a b)")"
expect "it knows a new machine" "$passes" "$(edges c "$(at a c)")"
expect "it has a public name" "$passes" "$(edges c "$(at a LB)" '["lb"]')"
expect "it follows another edge" "$passes" "$(edges c "$(at other)")"
expect "it is not connected" "$passes" "$(edges c "$(at a) + {silent_ms: 9000}")"
expect "an edge of 0.7.0" "does not report" "$(edges "b c" "$(at)")"
expect "a command of 0.7.0" "does not report" "$(edges "b c" '{}')"
expect "only a lost member leaves" "$passes" "$(edges "a b c" "$(at)")"
expect "the status lacks the edges" '^null$' "$(edges c null)"
expect "nothing leaves, so the edges do not matter" "$passes" "$(edges "a b" null)"

# state FIELD RESOURCES: this apply has the intent `now`, and declares the machine `new`.
state() {
    jq --null-input 'def stored($in; $name; instances): {module: $in, type: "terraform_data", $name, instances: [{attributes: instances}]};
        def intent($id; $machine): {$id, input: {value: {cluster_id: "acme", machine_ids: [$machine]}}};
        def servers($current; $deposed): {type: "server", name: "node", instances: [{attributes: {id: $current}}, {attributes: {id: $deposed}, deposed: "1"}]};
        def keyed($ids): {type: "server", name: "node", instances: [$ids[] | {index_key: ., attributes: {id: .}}]};
        '"{resources: [$2]}" |
        INTENT_ID=now FOUNDING_ID=first MACHINE_IDS='["new"]' jq --slurp --arg cluster_id acme --from-file records.jq | jq --compact-output ".$1"
}
own='stored("module.new"; "intent"; intent("now"; "new"))'
renamed='stored("module.old"; "intent"; intent("before"; "old")), stored("module.old"; "secrets"; {})'

expect "an unknown machine is replaced" '"server.node"' "$(state replaced "$own, servers(\"new\"; \"old\")")"
expect "the machine of a failed first apply is replaced" "$passes" \
    "$(state replaced 'stored("module.new"; "intent"; intent("now"; "new"), intent("before"; "old")), servers("new"; "old")')"
expect "another resource is replaced" "$passes" "$(state replaced "$own, servers(\"web\"; \"old\")")"
expect "the machines have got other keys" 'server.node\[\\"old\\"\]' "$(state strangers "$own, keyed([\"new\", \"old\"])")"
expect "the resource has only declared machines" "$passes" "$(state strangers "$own, keyed([\"new\"])")"
expect "it also has those of a second cluster" "$passes" "$(state strangers "$own, $renamed, keyed([\"new\", \"old\"])")"
expect "another resource has several instances" "$passes" "$(state strangers "$own, keyed([\"web\", \"old\"])")"
expect "a renamed block" '^\["module.old"\]$' "$(state namesakes "$own, $renamed")"
expect "a renamed block in a remote state that lags" '^\["module.old"\]$' "$(state namesakes "$renamed")"
expect "the module itself" "$passes" "$(state namesakes "$own, stored(\"module.new\"; \"secrets\"; {})")"
