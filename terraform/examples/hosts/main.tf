# Three regions on machines that you have already. docs/operations/hosts.md has the steps.

terraform {
  required_version = ">= 1.9.0, < 2.0.0"
}

module "cluster" {
  source      = "../../modules/hosts"
  cluster_id  = "acme"
  package     = "meridian.deb"
  known_hosts = file("known_hosts")
  ssh         = { user = "admin" }

  # If Terraform manages the machines behind fixed addresses such as these, give them `prevent_destroy`.
  # The module cannot move the data to a new machine that takes over the same address.
  regions = {
    us-east  = { voters = ["10.1.0.5"] }
    eu-west  = { voters = ["10.2.0.5"] }
    ap-south = { voters = ["10.3.0.5"] }
  }
}

output "endpoints" {
  description = "MERIDIAN_ENDPOINTS for agents."
  value       = module.cluster.endpoints
}
