variable "regions" {
  description = "Each region by name: `number` (1 to 99, its own for good, since its nodes' ids begin with it), `network` (CIDR), `zones`, how many `voters` and how many `learners` it has. In an existing network, `subnets` gives the CIDR for nodes in each zone."
  type = map(object({
    number   = number
    network  = string
    zones    = list(string)
    subnets  = optional(list(string))
    voters   = optional(number, 0)
    learners = optional(number, 0)
  }))

  validation {
    condition     = alltrue([for name, region in var.regions : can(regex("^[a-z0-9][a-z0-9-]{0,30}$", name))])
    error_message = "regions has an invalid name: write 1 to 31 characters of a-z, 0-9 and '-'."
  }
  validation {
    condition = alltrue([for region in var.regions :
      region.number >= 1 && region.number <= 99 && floor(region.number) == region.number
    ]) && length(distinct([for region in var.regions : region.number])) == length(var.regions)
    error_message = "regions has an invalid or repeated number: give each region its own number from 1 to 99. Never change it, because the ids of the region's nodes begin with it."
  }
  validation {
    condition = alltrue([for region in var.regions :
      can(cidrhost(region.network, 0)) && try(tonumber(split("/", region.network)[1]) <= 24, false)
    ])
    error_message = "regions has an invalid network: write an IPv4 CIDR of at least 256 addresses, such as 10.10.0.0/16."
  }
  validation {
    condition     = alltrue([for region in var.regions : length(region.zones) == 3 && length(distinct(region.zones)) == 3])
    error_message = "regions has a region without three different zones: name three, so that the region survives the loss of one."
  }
  validation {
    condition = alltrue([for region in var.regions : try(length(region.subnets) == 3 && length(distinct(region.subnets)) == 3 && alltrue([for subnet in region.subnets :
      split("/", subnet)[1] <= 26 && cidrhost("${cidrhost(subnet, 0)}/${split("/", region.network)[1]}", 0) == cidrhost(region.network, 0)
    ]), false) if region.subnets != null])
    error_message = "regions has invalid subnets: write three different CIDRs inside the region's network, each a /26 or larger, because voters take the addresses 16 to 31."
  }
  validation {
    condition = alltrue(flatten([for region in var.regions : [for count in [region.voters, region.learners] :
      count >= 0 && floor(count) == count
    ]])) && alltrue([for region in var.regions : region.voters <= 9 && region.learners <= 50])
    error_message = "regions has an invalid count: write whole numbers, 0 to 9 for voters and 0 to 50 for learners."
  }
  validation {
    condition     = sum([for region in var.regions : region.voters]) % 2 == 1
    error_message = "There are ${sum([for region in var.regions : region.voters])} voters in all, an even number, which tolerates no more failures than one voter fewer. Add one, or take one away. Usual counts are 3, 5 and 7."
  }
}

variable "allow_regional_loss" {
  description = "Accept that the loss of one region stops all publishing: fewer than three regions with voters, or one with a majority. For trying things out."
  type        = bool
  default     = false
  nullable    = false

  validation {
    condition     = var.allow_regional_loss || length([for region in var.regions : region if region.voters > 0]) >= 3
    error_message = "The voters are in ${length([for region in var.regions : region if region.voters > 0])} regions: put voters into three regions, because otherwise the loss of one can stop all publishing. To accept that, set allow_regional_loss = true."
  }
  validation {
    condition = var.allow_regional_loss || alltrue([for region in var.regions :
      region.voters * 2 < sum([for other in var.regions : other.voters])
    ])
    error_message = "A majority of the voters is in ${join(", ", [for name, region in var.regions : name if region.voters * 2 >= sum([for other in var.regions : other.voters])])}: spread them, such as 2, 2 and 1, because the loss of that region would stop all publishing. To accept that, set allow_regional_loss = true."
  }
}

variable "lost_disks" {
  description = "Voter by name, such as `us-east-1-2`, and how many disks it has lost so far. One more gives it a new id and an empty disk: a node that forgot its vote must not vote again under its old id."
  type        = map(number)
  default     = {}
  nullable    = false

  validation {
    condition = alltrue([for name, lost in var.lost_disks : lost >= 0 && lost <= 99 && floor(lost) == lost && anytrue([
      for region, it in var.regions : contains([for slot in range(it.voters) : "${region}-${slot + 1}"], name)
    ])])
    error_message = "lost_disks has an invalid entry: name an existing voter (${join(", ", flatten([for region, it in var.regions : [for slot in range(it.voters) : "${region}-${slot + 1}"]]))}) and a number from 0 to 99."
  }
}
