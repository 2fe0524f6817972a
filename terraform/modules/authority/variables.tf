variable "cluster_id" {
  description = "Name of the cluster."
  type        = string
}

variable "region" {
  description = "The AWS region of this module's provider."
  type        = string
}

variable "tags" {
  description = "Tags for every resource that takes them."
  type        = map(string)
  default     = {}
  nullable    = false
}

variable "name" {
  description = "Tells the authorities of one region apart, in their certificates. Changing it replaces the authority."
  type        = string
  default     = "authority"
  nullable    = false
}
