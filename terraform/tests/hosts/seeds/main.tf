# The module behind a stand-in for a cloud or a rack. seeds.py writes declared.json.

locals {
  declared = jsondecode(file("declared.json"))
  machines = local.declared.machines

  # A cloud gives each new machine a new address, which the plan does not know. In a rack, an earlier image is the earlier machine.
  ids = { for name in keys(local.machines) :
    name => local.declared.is_rack ? "${name} ${local.declared.image}" : terraform_data.server[name].id
  }
  addresses = { for name, id in local.ids :
    name => join(".", concat([10], [for at in [0, 2, 4] : 1 + parseint(substr(md5(id), at, 2), 16) % 250]))
  }
  restricted = { peer = { allow = values(local.addresses) }, grpc = { allow = concat(values(local.addresses), ["10.0.0.0/24"]) } }
}

resource "terraform_data" "server" {
  for_each         = local.machines
  triggers_replace = local.declared.image
}

module "cluster" {
  source       = "../terraform/modules/hosts"
  cluster_id   = "acme"
  package      = "../${local.declared.package}.deb"
  known_hosts  = "@cert-authority * ssh-ed25519 AAAA"
  public_names = [local.declared.public_name]
  timeout_s    = 60
  machine_ids  = { for name, address in local.addresses : address => local.ids[name] }

  secrets_generation = local.declared.generation

  regions = { for region in distinct(values(local.machines)[*].region) : region => { for role in ["voter", "learner"] :
    "${role}s" => [for name, machine in local.machines : local.addresses[name] if machine.region == region && machine.role == role]
  } }
  settings = {
    backup  = { url = "none" }
    drain   = { window_ms = 100 }
    raft    = { profile = "global" }
    limits  = { streams = local.declared.streams }
    network = merge({ for port, lists in local.restricted : port => lists if local.declared.is_restricted }, local.declared.network)
  }
}

output "addresses" {
  value = local.addresses
}
