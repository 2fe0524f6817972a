# A cluster of real nodes on one Linux machine: a network namespace for each node, one for each region, and one between the
# regions. Nothing of it touches the network of the machine. terraform_data is built into Terraform: no plugin is needed.

module "topology" {
  source              = "../topology"
  allow_regional_loss = var.allow_regional_loss
  lost_disks          = var.lost_disks
  regions = { for name, region in var.regions : name => merge(region, {
    network = cidrsubnet(var.network, 8, region.number)
    zones   = ["a", "b", "c"]
  }) }
}

module "configuration" {
  source          = "../configuration"
  cluster_id      = var.cluster_id
  voters          = module.topology.voters
  learner_regions = [for name, region in var.regions : name if region.learners > 0]
  settings = merge(var.settings, {
    backup = merge({ url = "file:///run/node/data/backups" }, try(var.settings.backup, {}))
    # Shorter than the default, so that a learner leaves quickly.
    drain = merge({ window_ms = 2000 }, try(var.settings.drain, {}))
    # Probes come from the node's own namespace.
    listen = merge(try(var.settings.listen, {}), { admin = "127.0.0.1:7403" })
  })
}

locals {
  # What every step needs, and no more: destroying sees nothing else.
  common = {
    SCRIPT    = abspath("${path.module}/cluster.sh")
    MERIDIAN  = abspath(var.meridian)
    DIRECTORY = abspath(var.directory)
    CLUSTER   = var.cluster_id
  }
  nodes = merge(
    { for name, voter in module.topology.voters : name => merge(voter, { role = "voter" }) },
    { for name, learner in module.topology.learners : name => merge(learner, { role = "learner" }) },
  )
  configurations = merge(
    { for name, config in module.configuration.voters : name => jsonencode(config) },
    { for name, learner in module.topology.learners : name => jsonencode(module.configuration.learners[learner.region]) },
  )
  environments = { for name, node in local.nodes : name => merge(local.common, {
    NAME    = name
    REGION  = node.region
    ZONE    = node.zone
    ADDRESS = node.address
  }) }
}

# The authority, the tokens, and the network between the regions.
resource "terraform_data" "cluster" {
  input            = merge(local.common, { NETWORK = var.network })
  triggers_replace = [local.common.DIRECTORY, var.cluster_id, var.network]

  provisioner "local-exec" {
    interpreter = ["bash", self.input.SCRIPT]
    command     = "cluster-up"
    environment = self.input
  }
  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", self.input.SCRIPT]
    command     = "cluster-down"
    environment = self.input
  }
}

resource "terraform_data" "region" {
  for_each         = var.regions
  input            = merge(local.common, { REGION = each.key, NUMBER = each.value.number })
  triggers_replace = [terraform_data.cluster.id, each.value.number]

  provisioner "local-exec" {
    interpreter = ["bash", self.input.SCRIPT]
    command     = "region-up"
    environment = self.input
  }
  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", self.input.SCRIPT]
    command     = "region-down"
    environment = self.input
  }
}

# What each node is told. A change is written down here, and put into force by `rollout`.
resource "terraform_data" "configuration" {
  for_each = local.nodes
  input = merge(local.common, {
    NAME          = each.key
    CONFIGURATION = local.configurations[each.key]
  })
  triggers_replace = [terraform_data.cluster.id, local.configurations[each.key]]

  provisioner "local-exec" {
    interpreter = ["bash", self.input.SCRIPT]
    command     = "configure"
    environment = self.input
  }
}

# The machine of a voter. One that is replaced comes back with its data, its id and its address.
resource "terraform_data" "voter" {
  for_each         = module.topology.voters
  input            = merge(local.environments[each.key], { ROLE = "voter", NODE_ID = each.value.node_id })
  triggers_replace = [terraform_data.region[each.value.region].id, each.value]
  depends_on       = [terraform_data.configuration]

  provisioner "local-exec" {
    interpreter = ["bash", self.input.SCRIPT]
    command     = "voter-up"
    environment = self.input
  }
  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", self.input.SCRIPT]
    command     = "voter-down"
    environment = self.input
  }
}

# The membership of a voter. It outlives a replaced machine, and ends before the machine of a voter that is no longer declared.
resource "terraform_data" "vote" {
  for_each   = module.topology.voters
  input      = local.environments[each.key]
  depends_on = [terraform_data.voter]

  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", self.input.SCRIPT]
    command     = "vote-down"
    environment = self.input
  }
}

# A learner joins by itself, and leaves for good when it is destroyed.
resource "terraform_data" "learner" {
  for_each         = module.topology.learners
  input            = merge(local.environments[each.key], { ROLE = "learner", SIGNER = var.separate_learners ? "learner" : "voter" })
  triggers_replace = [terraform_data.region[each.value.region].id, each.value]
  depends_on       = [terraform_data.configuration, terraform_data.voter, terraform_data.vote]

  provisioner "local-exec" {
    interpreter = ["bash", self.input.SCRIPT]
    command     = "learner-up"
    environment = self.input
  }
  provisioner "local-exec" {
    when        = destroy
    interpreter = ["bash", self.input.SCRIPT]
    command     = "learner-down"
    environment = self.input
  }
}

# The last step: an apply ends when all nodes are well.
resource "terraform_data" "rollout" {
  input = merge(local.common, {
    ROLL      = abspath("${path.module}/../../roll.sh")
    NAMES     = join(" ", keys(local.nodes))
    REGIONS   = join(",", keys(var.regions))
    ENDPOINTS = join(",", [for name, node in local.nodes : "https://${node.address}:7400"])
  })
  triggers_replace = [
    filemd5(var.meridian),
    [for configuration in terraform_data.configuration : configuration.id],
    [for voter in terraform_data.voter : voter.id],
    [for learner in terraform_data.learner : learner.id],
  ]

  provisioner "local-exec" {
    interpreter = ["bash", self.input.SCRIPT]
    command     = "roll-out"
    environment = self.input
  }
}
