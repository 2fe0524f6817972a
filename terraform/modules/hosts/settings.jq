# A node's configuration as JSON, and its file.

def to_toml:
    def value:
        if type == "object" then "{ \([to_entries[] | "\(.key) = \(.value | value)"] | join(", ")) }"
        elif type == "array" then "[\(map(value) | join(", "))]"
        else tojson end;
    "# Each `terraform apply` writes this file again.", (to_entries[] | "\(.key) = \(.value | value)");

# Reads what to_toml writes. It gives null for a file that is missing, or was edited into another form.
def from_toml:
    [split("\n")[] | select(test("^\\s*(#|$)") | not)
        | [scan("\"(?:[^\"\\\\]|\\\\.)*\"|\\w+ = |[^\"\\w]+|\\w+") | if test("^\\w+ = $") then "\"\(.[:-3])\":" else . end] | add]
    | (try ("{\(join(","))}" | fromjson) catch null) | if .node_id then . else null end;

def place($id): {node_id: $id, region, zone: "a"};
def ports: {grpc: "\(.address):7400", peer: "\(.address):7401"};

# Whether this entry of a list holds the other entry, which it can tell only for a single IPv4 address.
def holds($entry):
    def number: reduce (split(".")[] | tonumber) as $byte (0; 256 * . + $byte);
    . == $entry or ("\(.) \($entry)" | test("^([0-9]+[.]){3}[0-9]+/[0-9]+ ([0-9]+[.]){3}[0-9]+$")) and (
        split("/") | pow(2; 32 - (.[1] | tonumber)) as $size | (.[0] | number / $size | floor) == ($entry | number / $size | floor));

# Adds only what the list lacks, so that a new member of an allowed network restarts no node.
def admit($listener; $entries):
    (.network[$listener].allow // []) as $list
    | [$entries[] | . as $entry | select(any($list[]; holds($entry)) | not)] as $missing
    | if $list == [] or $missing == [] then . else .network[$listener].allow += ($missing | unique) end;

# Takes what Terraform wants, and gives the configuration of one machine. An allow list always admits the members and the tunnel.
def configuration($machine; $id; $token_hash):
    [.machines[].address | select(test("^[0-9.]+$"))] as $members
    | .configuration + ($machine | place($id) + {role, advertise: ports})
    | .auth.operator_token_sha256 += [$token_hash]
    | admit("peer"; $members) | admit("grpc"; $members + ["127.0.0.1"]);

# Lets the address lists admit what any of these configurations admits. A list that does so already stays as it is.
def widen($configurations):
    reduce ("peer", "grpc", "http", "admin") as $listener (.;
        [$configurations[] | values | .network[$listener]] as $lists
        | .network[$listener] as $own
        | if $own.allow | length == 0 then .
          elif any($lists[]; .allow | length == 0) then .network[$listener].allow = []
          else admit($listener; [$lists[].allow[]]) end
        | if $own.deny then .network[$listener].deny |= map(. as $entry | select(all($lists[]; any(.deny[]?; . == $entry)))) else . end);

# These three keys matter only until a node has joined, so a change of the members restarts no node.
def lasting: del(.founders, .join.seeds, .role);
