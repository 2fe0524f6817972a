# One region: its network, one machine for each voter, and behind a load balancer groups of learners and edges that serve clients.

module "configuration" {
  source                = "../configuration"
  cluster_id            = var.cluster_id
  voters                = var.topology.voters
  learner_regions       = [var.region]
  edge_regions          = [var.region]
  operator_token_sha256 = var.operator_token_sha256
  join_token_sha256     = var.join_token_sha256
  # The load balancer keeps a stale learner or edge, so the short bound makes that let its clients go sooner.
  settings = merge({ freshness = { bound_ms = 8000 } }, var.settings, {
    backup = merge({ url = "s3://${local.backups}/${var.cluster_id}" }, try(var.settings.backup, {}))
  })
}

locals {
  here   = var.topology.regions[var.region]
  voters = { for name, voter in var.topology.voters : name => voter if voter.region == var.region }
  # Bucket names are unique across all AWS accounts.
  backups = "${var.cluster_id}-backups-${var.account_id}-${var.region}"
  # Where nodes stand, everywhere. Nothing else has an address there.
  node_networks = flatten([for region in var.topology.regions : region.subnets])
  tags          = merge(var.tags, { Cluster = var.cluster_id })
  # Names the log group and the parameters.
  prefix = "/meridian/${var.cluster_id}"
  # Learners and edges serve only SDKs on `grpc`, because the load balancer leads there. Their full API is on `operator`.
  ports = { grpc = 7400, peer = 7401, http = 7402, admin = 7403, operator = 7404 }
}
