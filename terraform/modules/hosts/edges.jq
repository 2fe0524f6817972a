# Takes the cluster's status, and gives a line for each connected edge that the apply would leave without a node.
# It gives null if the apply takes an address away, and the status lacks the edges.
#
# Only a declared address or a public name counts as remaining, because an edge may still list the machines of earlier applies.

def host: sub("^.*(://|=)"; "") | sub("[:/].*$"; "") | ascii_downcase;

([$wanted.machines[].address] + $wanted.public_names) as $remaining
# No edge depends on a member that the leader does not reach.
| ([.nodes[] | select(.service).peer_address | host] + $former_names - $remaining) as $leaving
| if $leaving == [] then []
  elif .edges == null then null
  else [.edges[] | select(.silent_ms == null) | "edge \(.name) in \(.region)" as $edge | [.endpoints[]? | host] as $hosts
      | if $hosts == [] then "\($edge) does not report its endpoints, because it or a node runs 0.7.0: upgrade them first, or stop the edge during this apply"
        elif any($hosts[]; IN($leaving[])) and (any($hosts[]; IN($remaining[])) | not) then "\($edge) has only \(.endpoints | join(", "))"
        else empty end]
  end
