# Who stands where, and under which id and address. Pure computation: no provider, so that a plan knows all of it.

locals {
  # A quarter of the region's network for each zone. The last quarter is left to load balancers and the like.
  subnets = { for name, region in var.regions : name => [for zone in range(3) : try(region.subnets[zone], cidrsubnet(region.network, 2, zone))] }

  voters = merge([for name, region in var.regions : {
    for slot in range(region.voters) : "${name}-${slot + 1}" => {
      # Id: number of the region, disks lost, place. Never used again once it has left the cluster.
      node_id    = region.number * 1000 + lookup(var.lost_disks, "${name}-${slot + 1}", 0) * 10 + slot + 1
      founder_id = region.number * 1000 + slot + 1
      region     = name
      zone       = region.zones[slot % 3]
      subnet     = local.subnets[name][slot % 3]
      # Of sixteen that can be reserved in one piece. Those before belong to the cloud.
      address = cidrhost(local.subnets[name][slot % 3], 16 + floor(slot / 3))
    }
  }]...)

  learners = merge([for name, region in var.regions : {
    for slot in range(region.learners) : "${name}-learner-${slot + 1}" => {
      region  = name
      zone    = region.zones[slot % 3]
      address = cidrhost(local.subnets[name][slot % 3], 32 + floor(slot / 3))
    }
  }]...)

  quorum = floor(length(local.voters) / 2) + 1

  # First and last address of each network as numbers.
  ranges = { for name, region in var.regions : name => {
    first = sum([for place, octet in split(".", cidrhost(region.network, 0)) : octet * pow(256, 3 - place)])
    size  = pow(2, 32 - tonumber(split("/", region.network)[1]))
  } }
  overlaps = [for pair in setproduct(keys(var.regions), keys(var.regions)) : "${pair[0]} (${var.regions[pair[0]].network}) and ${pair[1]} (${var.regions[pair[1]].network})"
    if var.regions[pair[0]].number < var.regions[pair[1]].number
    && local.ranges[pair[0]].first < local.ranges[pair[1]].first + local.ranges[pair[1]].size
    && local.ranges[pair[1]].first < local.ranges[pair[0]].first + local.ranges[pair[0]].size
  ]
}
