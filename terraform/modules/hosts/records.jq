# Takes the slurped state, and gives what it says about earlier machines:
#
#   records     this module's: that of its last finished apply, and those since
#   modules     the addresses under which they are stored
#   namesakes   other modules that have finished an apply with this cluster_id
#   replaced    the resources of the declared machines, if they hold back a former machine that no record names
#   strangers   the other instances of those resources that no module's record names

def stored($name): .[] | select(.name == $name).instances[].attributes;
def has_finished: [stored("secrets")] != [];
def is_own: any(stored("intent"), stored("founding"); .id == $ENV.INTENT_ID or .id == $ENV.FOUNDING_ID);
def has_our_name: any(stored("intent").input.value | objects; .cluster_id == $cluster_id);

def finished_intents: stored("applied").input.value as $id | stored("change") | select(.id == $id).triggers_replace.value;

def records:
    [finished_intents] as $finished
    | stored("intent") | select(.id != $ENV.INTENT_ID)
    | .input.value + {is_finished: (.id | IN($finished[])), public_names: .triggers_replace.value.public_names};

def is_one_of($machine_ids): any(.attributes[]? | scalars | tostring; IN($machine_ids[]));
def address: [.module // empty, .type, .name] | join(".");

[.[].resources[]?] as $resources
| ($resources | map(select(.type == "terraform_data")) | group_by(.module)) as $all
# A remote state may lack both ids until the first apply ends.
| ($all | map(select(is_own)) | if . != [] then . else $all | map(select(has_our_name and (has_finished | not))) end) as $own
| ($own | map(records)) as $records
| ($ENV.MACHINE_IDS | fromjson) as $declared
| ($declared + [$all[] | stored("intent").input.value | objects | .machine_ids[]?]) as $known
| {
    is_empty: ($resources == []),
    records: $records,
    modules: ($own | map(.[0].module)),
    namesakes: ($all - $own | map(select(has_our_name and has_finished)[0].module)),
    replaced: [$resources[]
        | select(any(.instances[]; is_one_of($declared)))
        | select(any(.instances[]; .deposed and (is_one_of([$records[].machine_ids[]?]) | not)))
        | address],
    # Only the id counts here, because a volume or a DNS record may name a declared machine, and have siblings for other servers.
    strangers: [$resources[]
        | select(any(.instances[].attributes.id; IN($declared[])))
        | "\(address)[\(.instances[] | select((.deposed or is_one_of($known)) | not).index_key | tojson)]"]
}
