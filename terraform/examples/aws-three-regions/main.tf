# Five voters in three regions, learners in each, one name for all of them and one for each. Any region may be lost.
#
# What has to be there before: a hosted zone in Route 53; in ACM of each region a certificate for grpc.DOMAIN and http.DOMAIN, and in
# us-east-1 one for config.DOMAIN; in the Secrets Manager of each region the join token; an image with the program in each region.

terraform {
  required_version = ">= 1.9.0, < 2.0.0"

  required_providers {
    aws = {
      source  = "hashicorp/aws"
      version = ">= 5.100.0, < 7.0.0"
    }
  }
}

# Terraform cannot repeat a module over providers: a region more is an entry in `regions`, a provider, and the blocks below.
provider "aws" {
  alias  = "us_east_1"
  region = "us-east-1"

  skip_credentials_validation = var.lost_region == "us-east-1"
  skip_requesting_account_id  = var.lost_region == "us-east-1"
  max_retries                 = var.lost_region == "us-east-1" ? 1 : null
}

provider "aws" {
  alias  = "us_west_2"
  region = "us-west-2"

  skip_credentials_validation = var.lost_region == "us-west-2"
  skip_requesting_account_id  = var.lost_region == "us-west-2"
  max_retries                 = var.lost_region == "us-west-2" ? 1 : null
}

provider "aws" {
  alias  = "eu_west_1"
  region = "eu-west-1"

  skip_credentials_validation = var.lost_region == "eu-west-1"
  skip_requesting_account_id  = var.lost_region == "eu-west-1"
  max_retries                 = var.lost_region == "eu-west-1" ? 1 : null
}

module "topology" {
  source     = "../../modules/topology"
  lost_disks = var.lost_disks
  regions = {
    us-east-1 = { number = 1, voters = 2 + lookup(var.extra_voters, "us-east-1", 0), network = "10.10.0.0/16", zones = ["us-east-1a", "us-east-1b", "us-east-1c"] }
    us-west-2 = { number = 2, voters = 2 + lookup(var.extra_voters, "us-west-2", 0), network = "10.20.0.0/16", zones = ["us-west-2a", "us-west-2b", "us-west-2c"] }
    eu-west-1 = { number = 3, voters = 1 + lookup(var.extra_voters, "eu-west-1", 0), network = "10.30.0.0/16", zones = ["eu-west-1a", "eu-west-1b", "eu-west-1c"] }
  }
}

locals {
  authority_certificates = [
    module.authority_us_east_1.certificate, module.authority_us_west_2.certificate, module.authority_eu_west_1.certificate,
  ]
  learner_authority_certificates = [
    module.learner_authority_us_east_1.certificate, module.learner_authority_us_west_2.certificate, module.learner_authority_eu_west_1.certificate,
  ]
  settings = merge(
    # Up to 190 ms between voters. Oregon and Ireland are about 130 ms apart.
    { raft = { profile = "wan" } },
    var.backup_bucket == null ? {} : { backup = { url = "s3://${var.backup_bucket.name}/${var.cluster_id}" } },
  )
}

module "authority_us_east_1" {
  source     = "../../modules/authority"
  providers  = { aws = aws.us_east_1 }
  cluster_id = var.cluster_id
  region     = "us-east-1"
  tags       = var.tags
}

module "learner_authority_us_east_1" {
  source     = "../../modules/authority"
  providers  = { aws = aws.us_east_1 }
  cluster_id = var.cluster_id
  region     = "us-east-1"
  name       = "learners"
  tags       = var.tags
}

module "authority_us_west_2" {
  source     = "../../modules/authority"
  providers  = { aws = aws.us_west_2 }
  cluster_id = var.cluster_id
  region     = "us-west-2"
  tags       = var.tags
}

module "learner_authority_us_west_2" {
  source     = "../../modules/authority"
  providers  = { aws = aws.us_west_2 }
  cluster_id = var.cluster_id
  region     = "us-west-2"
  name       = "learners"
  tags       = var.tags
}

module "authority_eu_west_1" {
  source     = "../../modules/authority"
  providers  = { aws = aws.eu_west_1 }
  cluster_id = var.cluster_id
  region     = "eu-west-1"
  tags       = var.tags
}

module "learner_authority_eu_west_1" {
  source     = "../../modules/authority"
  providers  = { aws = aws.eu_west_1 }
  cluster_id = var.cluster_id
  region     = "eu-west-1"
  name       = "learners"
  tags       = var.tags
}

module "us_east_1" {
  source                   = "../../modules/region"
  providers                = { aws = aws.us_east_1 }
  cluster_id               = var.cluster_id
  region                   = "us-east-1"
  topology                 = module.topology
  account_id               = var.account_id
  image_id                 = var.regions["us-east-1"].image_id
  listener_certificate_arn = var.regions["us-east-1"].certificate_arn
  join_token_secret_arn    = var.regions["us-east-1"].join_token_secret_arn
  edges                    = var.regions["us-east-1"].edges
  learners                 = lookup(var.learners, "us-east-1", null)
  own_name                 = var.regional_names ? { name = "us-east-1.${var.domain}", zone_id = var.zone_id } : null
  internal_balancer        = var.internal_balancers
  authority_arn            = module.authority_us_east_1.arn
  authority_certificates   = local.authority_certificates
  join_token_sha256        = var.join_token_sha256
  operator_token_sha256    = var.operator_token_sha256
  operator_networks        = var.operator_networks
  oncall_endpoints         = var.oncall_endpoints
  settings                 = local.settings
  backup_region            = try(var.backup_bucket.region, null)
  may_be_destroyed         = var.may_be_destroyed
  permissions_boundary_arn = var.permissions_boundary_arn
  tags                     = var.tags

  learner_authority_arn          = var.separate_learners ? module.learner_authority_us_east_1.arn : null
  learner_authority_certificates = local.learner_authority_certificates
}

module "us_west_2" {
  source                   = "../../modules/region"
  providers                = { aws = aws.us_west_2 }
  cluster_id               = var.cluster_id
  region                   = "us-west-2"
  topology                 = module.topology
  account_id               = var.account_id
  image_id                 = var.regions["us-west-2"].image_id
  listener_certificate_arn = var.regions["us-west-2"].certificate_arn
  join_token_secret_arn    = var.regions["us-west-2"].join_token_secret_arn
  edges                    = var.regions["us-west-2"].edges
  learners                 = lookup(var.learners, "us-west-2", null)
  own_name                 = var.regional_names ? { name = "us-west-2.${var.domain}", zone_id = var.zone_id } : null
  internal_balancer        = var.internal_balancers
  authority_arn            = module.authority_us_west_2.arn
  authority_certificates   = local.authority_certificates
  join_token_sha256        = var.join_token_sha256
  operator_token_sha256    = var.operator_token_sha256
  operator_networks        = var.operator_networks
  oncall_endpoints         = var.oncall_endpoints
  settings                 = local.settings
  backup_region            = try(var.backup_bucket.region, null)
  may_be_destroyed         = var.may_be_destroyed
  permissions_boundary_arn = var.permissions_boundary_arn
  tags                     = var.tags

  learner_authority_arn          = var.separate_learners ? module.learner_authority_us_west_2.arn : null
  learner_authority_certificates = local.learner_authority_certificates
}

module "eu_west_1" {
  source                   = "../../modules/region"
  providers                = { aws = aws.eu_west_1 }
  cluster_id               = var.cluster_id
  region                   = "eu-west-1"
  topology                 = module.topology
  account_id               = var.account_id
  image_id                 = var.regions["eu-west-1"].image_id
  listener_certificate_arn = var.regions["eu-west-1"].certificate_arn
  join_token_secret_arn    = var.regions["eu-west-1"].join_token_secret_arn
  edges                    = var.regions["eu-west-1"].edges
  learners                 = lookup(var.learners, "eu-west-1", null)
  own_name                 = var.regional_names ? { name = "eu-west-1.${var.domain}", zone_id = var.zone_id } : null
  internal_balancer        = var.internal_balancers
  authority_arn            = module.authority_eu_west_1.arn
  authority_certificates   = local.authority_certificates
  join_token_sha256        = var.join_token_sha256
  operator_token_sha256    = var.operator_token_sha256
  operator_networks        = var.operator_networks
  oncall_endpoints         = var.oncall_endpoints
  settings                 = local.settings
  backup_region            = try(var.backup_bucket.region, null)
  may_be_destroyed         = var.may_be_destroyed
  permissions_boundary_arn = var.permissions_boundary_arn
  tags                     = var.tags

  learner_authority_arn          = var.separate_learners ? module.learner_authority_eu_west_1.arn : null
  learner_authority_certificates = local.learner_authority_certificates
}

module "east_to_west" {
  source    = "../../modules/peering"
  providers = { aws.one = aws.us_east_1, aws.other = aws.us_west_2 }
  one       = module.us_east_1.network
  other     = module.us_west_2.network
  tags      = var.tags
}

module "east_to_europe" {
  source    = "../../modules/peering"
  providers = { aws.one = aws.us_east_1, aws.other = aws.eu_west_1 }
  one       = module.us_east_1.network
  other     = module.eu_west_1.network
  tags      = var.tags
}

module "west_to_europe" {
  source    = "../../modules/peering"
  providers = { aws.one = aws.us_west_2, aws.other = aws.eu_west_1 }
  one       = module.us_west_2.network
  other     = module.eu_west_1.network
  tags      = var.tags
}

module "global" {
  source              = "../../modules/global"
  providers           = { aws = aws.us_east_1 }
  cluster_id          = var.cluster_id
  domain              = var.domain
  zone_id             = var.zone_id
  cdn_certificate_arn = var.cdn_certificate_arn
  tags                = var.tags
  regions = {
    us-east-1 = module.us_east_1.balancer
    us-west-2 = module.us_west_2.balancer
    eu-west-1 = module.eu_west_1.balancer
  }
}
