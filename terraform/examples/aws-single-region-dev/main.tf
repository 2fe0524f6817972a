# Three voters and a learner in one region, to try things out in AWS. If the region is lost, so is the cluster; `terraform
# destroy` removes all of it, backups too, but for a last snapshot of each disk. To save an authority, its learner can sign for voters.

terraform {
  required_version = ">= 1.9.0, < 2.0.0"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.100.0, < 7.0.0"
    }
  }
}

provider "aws" {
  region = var.region
}

module "topology" {
  source              = "../../modules/topology"
  allow_regional_loss = true
  regions = {
    (var.region) = { number = 1, voters = 3, network = "10.10.0.0/16", zones = [for letter in ["a", "b", "c"] : "${var.region}${letter}"] }
  }
}

module "authority" {
  source     = "../../modules/authority"
  cluster_id = var.cluster_id
  region     = var.region
  tags       = var.tags
}

module "region" {
  source                   = "../../modules/region"
  cluster_id               = var.cluster_id
  region                   = var.region
  topology                 = module.topology
  account_id               = var.account_id
  image_id                 = var.image_id
  listener_certificate_arn = var.certificate_arn
  join_token_secret_arn    = var.join_token_secret_arn
  authority_arn            = module.authority.arn
  authority_certificates   = [module.authority.certificate]
  join_token_sha256        = var.join_token_sha256
  operator_token_sha256    = var.operator_token_sha256
  operator_networks        = var.operator_networks
  voter                    = { instance_type = "t4g.small", volume_gib = 10 }
  learners                 = { min = 1, max = 2, instance_type = "t4g.small", volume_gib = 10 }
  settings                 = { raft = { profile = "lan" } }
  may_be_destroyed         = true
  permissions_boundary_arn = var.permissions_boundary_arn
  tags                     = var.tags
}
