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

  # These backups are lost with their machine. We recommend s3://BUCKET/PREFIX.
  settings = { backup = { url = "file:///var/backups/meridian" } }

  # If Terraform manages the machines, give their resources' ids, so that no apply destroys one that has data.
  machine_ids = { "10.1.0.5" = "first", "10.2.0.5" = "first", "10.3.0.5" = "first" }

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
