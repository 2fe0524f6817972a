# The module behind a stand-in for a cloud, which knows an address only when its machine exists.

variable "regions" {
  type = map(object({ voters = optional(list(string), []), learners = optional(list(string), []) }))
}

variable "package" {
  type = string
}

variable "settings" {
  type    = any
  default = {}
}

variable "peers" {
  description = "The allow list of the peer port. The default is the declared machines."
  type        = list(string)
  default     = null
}

locals {
  addresses = flatten([for region in var.regions : [region.voters, region.learners]])
  peers     = coalesce(var.peers, local.addresses)
  ssh       = { user = "root", port = 2222, private_key_file = "the operator's %h $key" }

  # As docs/operations/security.md advises.
  hardening = {
    tls = { client_ca_file = "ca.pem", client_certificates = "required" }
    network = {
      peer  = { allow = local.peers }
      grpc  = { allow = concat(local.peers, ["10.0.0.1", "10.100.0.5"]) }
      admin = { allow = ["10.100.0.5"] }
    }
  }
}

resource "terraform_data" "machine" {
  for_each = toset(local.addresses)
  input    = each.key

  provisioner "local-exec" {
    when    = destroy
    command = "grep -cF //${self.input}: */endpoints >>was-member || true"
  }
}

module "cluster" {
  source       = "../../modules/hosts"
  cluster_id   = "acme"
  package      = var.package
  known_hosts  = file("known_hosts")
  ssh          = local.ssh
  directory    = "it's a $(cluster) %d:1"
  public_names = ["flags.example.com"]
  settings     = merge({ drain = { window_ms = 1000 }, backup = { url = "none" } }, local.hardening, var.settings)
  timeout_s    = 60
  machine_ids  = { for address in local.addresses : address => address }
  regions = { for name, region in var.regions : name => {
    for role, addresses in region : role => [for address in addresses : terraform_data.machine[address].output]
  } }
}

output "endpoints" {
  value = module.cluster.endpoints
}
