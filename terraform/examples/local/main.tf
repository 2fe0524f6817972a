# Five voters and some learners in three regions, on this machine. As root:
#
#   terraform init && terraform apply
#   .cluster/meridian status
#   terraform destroy

terraform {
  required_version = ">= 1.9.0, < 2.0.0"
}

variable "meridian" {
  description = "The program."
  type        = string
  default     = "../../../target/release/meridian"
}

variable "learners" {
  description = "Learners in ap-south."
  type        = number
  default     = 1
}

variable "more_regions" {
  description = "Further regions by name, such as { sa-east = { number = 4, voters = 2 } }."
  type        = map(object({ number = number, voters = optional(number, 0), learners = optional(number, 0) }))
  default     = {}
}

variable "lost_disks" {
  description = "Voter by name, and how many disks it has lost."
  type        = map(number)
  default     = {}
}

variable "settings" {
  description = "Further settings of the daemon."
  type        = any
  default     = {}
}

module "cluster" {
  source     = "../../modules/local"
  meridian   = var.meridian
  directory  = "${path.root}/.cluster"
  lost_disks = var.lost_disks
  settings   = var.settings
  regions = merge({
    us-east  = { number = 1, voters = 2 }
    eu-west  = { number = 2, voters = 2 }
    ap-south = { number = 3, voters = 1, learners = var.learners }
  }, var.more_regions)
}

output "command" {
  description = "Runs the operator's commands."
  value       = module.cluster.command
}

output "nodes" {
  description = "Every node."
  value       = module.cluster.nodes
}

output "regions" {
  description = "The network namespace of each region."
  value       = module.cluster.regions
}
