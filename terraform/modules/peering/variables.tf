variable "one" {
  description = "Output `network` of the module region, where the provider `aws.one` is."
  type        = object({ region = string, vpc_id = string, cidr = string, route_table_id = string })
}

variable "other" {
  description = "The same, where the provider `aws.other` is."
  type        = object({ region = string, vpc_id = string, cidr = string, route_table_id = string })

  validation {
    condition     = var.one.region != var.other.region
    error_message = "Both sides are ${var.one.region}: name two different regions."
  }
}

variable "tags" {
  description = "Tags for every resource that takes them."
  type        = map(string)
  default     = {}
  nullable    = false
}
