# shellcheck shell=bash disable=SC2154 # apply.sh has the shared variables
# An edge that has lost all its endpoints serves its last copy, misses every later stop, and is unknown to the new nodes.

check_edges() {
    step "make sure that each edge keeps an endpoint"
    judge_edges || within "$TIMEOUT_S" judge_edges_anew || fail "The status of $informant does not list the edges"
    [ -s .run/stranded ] || return 0
    fail "This apply would cut off edges, which would then miss every kill switch:"$'\n'"$(<.run/stranded)"$'\n'"Add these to" \
        "upstream.endpoints of each, and restart it: $(wanted '[.machines[] | "https://\(.address):7400" | tojson] | join(", ")')"
}

judge_edges() {
    local former_names='[]'
    [ "$state" != read ] || former_names=$(recorded '[.records[] | select(.is_finished).public_names[]]')
    jq --argjson wanted "$WANTED" --argjson former_names "$former_names" --from-file "$module/edges.jq" <<<"$last_status" >.run/edges &&
        jq --raw-output '.[]' .run/edges >.run/stranded 2>/dev/null
}

judge_edges_anew() { look && judge_edges; }
