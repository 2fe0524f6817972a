variable "cluster_id" {
  description = "Name of the cluster."
  type        = string
  default     = "meridian-dev"
}

variable "region" {
  description = "AWS region, with zones a, b and c."
  type        = string
  default     = "us-east-1"
}

variable "account_id" {
  description = "Number of the AWS account."
  type        = string
}

variable "image_id" {
  description = "Image of the machines, for arm64."
  type        = string
}

variable "certificate_arn" {
  description = "Certificate in ACM for the name by which clients call."
  type        = string
  default     = null
}

variable "join_token_secret_arn" {
  description = "Secret with the join token."
  type        = string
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
