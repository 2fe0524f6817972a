output "regions" {
  description = "Each region by name: its network, zones, the subnet of each zone, and how many voters and learners it has."
  value = { for name, region in var.regions : name => {
    network  = region.network
    zones    = region.zones
    subnets  = local.subnets[name]
    voters   = region.voters
    learners = region.learners
  } }

  precondition {
    condition     = length(local.overlaps) == 0
    error_message = "Networks overlap: ${join("; ", local.overlaps)}. Give each region a network of its own, because nodes cannot reach each other across overlapping networks."
  }
}

output "voters" {
  description = "Each voter by name: id, region, zone, subnet, address. `founder_id` is the id with which it began."
  value       = local.voters
}

output "learners" {
  description = "Each learner by name: region, zone, address. In a cloud that places learners by itself only their number counts."
  value       = local.learners
}

output "quorum" {
  description = "How many voters have to agree on a publish."
  value       = local.quorum
}

output "survives" {
  description = "What may be lost with publishing going on: so many `voters`, and whether `any_region`."
  value = {
    voters     = length(local.voters) - local.quorum
    any_region = alltrue([for region in var.regions : length(local.voters) - region.voters >= local.quorum])
  }
}
