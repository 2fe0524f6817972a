# Takes the slurped state, and gives this module's earlier records of machines: that of its last finished apply, and those since.

def stored($name): .[] | select(.name == $name).instances[].attributes;
def has_finished: [stored("secrets")] != [];

def finished_intents: stored("applied").input.value as $id | stored("change") | select(.id == $id).triggers_replace.value;

def records:
    ([finished_intents] as $finished
        | stored("intent") | select(.id != $ENV.INTENT_ID) | .input.value + {is_finished: (.id | IN($finished[]))}),
    (select(has_finished | not) | stored("cluster").triggers_replace.value | objects | select(.package_sha256)
        | {cluster_id: .configuration.cluster_id, addresses: [.machines[].address], is_legacy: true});

[.[].resources[]? | select(.type == "terraform_data")] | group_by(.module)
| map(select(any(stored("intent"), stored("founding"); .id == $ENV.INTENT_ID or .id == $ENV.FOUNDING_ID))) as $own
# A remote state may lack both ids until the first apply ends.
| if $own != [] then $own | map(records)
  else map(select(has_finished | not) | records | objects | select(.cluster_id == $cluster_id)) end
