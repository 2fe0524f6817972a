variable "cluster_id" {
  description = "Name of the cluster."
  type        = string
  default     = "meridian"
}

variable "account_id" {
  description = "Number of the AWS account."
  type        = string
}

variable "domain" {
  description = "Clients call grpc.DOMAIN, http.DOMAIN and config.DOMAIN."
  type        = string
}

variable "zone_id" {
  description = "Hosted zone of that domain."
  type        = string
}

variable "regions" {
  description = "What has to be there before, in each region: the image, the certificate for clients, the secret with the join token. `edges` adds edges."
  type = map(object({
    image_id              = string
    certificate_arn       = optional(string)
    join_token_secret_arn = string
    edges                 = optional(object({ token_secret_arn = string }))
  }))

  validation {
    condition     = toset(keys(var.regions)) == toset(["us-east-1", "us-west-2", "eu-west-1"])
    error_message = "regions names ${join(", ", keys(var.regions))}, but this example has only us-east-1, us-west-2 and eu-west-1: for another region, add its blocks to main.tf."
  }
}

variable "cdn_certificate_arn" {
  description = "Certificate in ACM of us-east-1 for config.DOMAIN; without it there is no CDN."
  type        = string
  default     = null
}

variable "join_token_sha256" {
  description = "SHA-256 of the join token."
  type        = list(string)
}

variable "operator_token_sha256" {
  description = "SHA-256 of the first operator's token: `meridian token`."
  type        = list(string)
}

variable "operator_networks" {
  description = "Networks of operators."
  type        = list(string)
  default     = []
}

variable "oncall_endpoints" {
  description = "HTTPS addresses that are told of alarms."
  type        = list(string)
  default     = []
}

variable "may_be_destroyed" {
  description = "Let `terraform destroy` remove everything, voters' data and backups too. For a rehearsal."
  type        = bool
  default     = false
}

variable "regional_names" {
  description = "Give each region the name REGION.DOMAIN and a certificate for it, so that agents can fail over. The hosted zone must be public."
  type        = bool
  default     = false
  nullable    = false
}

variable "internal_balancers" {
  description = "Give the load balancers only private addresses."
  type        = bool
  default     = false
  nullable    = false
}

variable "backup_bucket" {
  description = "The `name` and `region` of one existing bucket for all backups. By default, each region uses a bucket of its own."
  type        = object({ name = string, region = string })
  default     = null
}

variable "learners" {
  description = "The smallest and the largest number of learners, by region."
  type        = map(object({ min = optional(number), max = optional(number) }))
  default     = {}
  nullable    = false

  validation {
    condition     = length(setsubtract(keys(var.learners), keys(var.regions))) == 0
    error_message = "learners names an unknown region: choose among ${join(", ", keys(var.regions))}."
  }
}

variable "extra_voters" {
  description = "How many voters a region has in addition to those in main.tf. They take the votes of a lost region."
  type        = map(number)
  default     = {}
  nullable    = false

  validation {
    condition     = length(setsubtract(keys(var.extra_voters), keys(var.regions))) == 0
    error_message = "extra_voters names an unknown region: choose among ${join(", ", keys(var.regions))}."
  }
}

variable "lost_region" {
  description = "A region whose API does not answer. Its provider then starts without a call, so that a plan can target the other regions. A plan that does call it fails without the usual 25 retries."
  type        = string
  default     = null

  validation {
    condition     = var.lost_region == null || can(var.regions[var.lost_region])
    error_message = "lost_region is an unknown region: choose among ${join(", ", keys(var.regions))}."
  }
}

variable "lost_disks" {
  description = "Voter by name, and how many disks it has lost."
  type        = map(number)
  default     = {}
}

variable "separate_learners" {
  description = "Let authorities of their own sign for learners. Set it in every new cluster. A cluster from before these authorities rolls its voters first."
  type        = bool
  default     = false
  nullable    = false
}

variable "permissions_boundary_arn" {
  description = "Policy that bounds the roles of the machines."
  type        = string
  default     = null
}

variable "tags" {
  description = "Tags for every resource that takes them."
  type        = map(string)
  default     = {}
  nullable    = false
}
