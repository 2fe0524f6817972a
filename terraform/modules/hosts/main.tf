# A cluster on machines that exist already. Terraform checks the layout and notices a change, and apply.sh carries it out.

# Only its rules and its list of voters count here, because the machines bring their own addresses.
module "topology" {
  source              = "../topology"
  allow_regional_loss = var.allow_regional_loss
  regions = { for index, name in keys(var.regions) : name => {
    number  = index + 1
    network = cidrsubnet("10.0.0.0/8", 8, index)
    zones   = ["a", "b", "c"]
    voters  = length(var.regions[name].voters)
  } }
}

module "configuration" {
  source     = "../configuration"
  cluster_id = var.cluster_id
  voters = merge([for name, region in var.regions : { for index, address in region.voters :
    "${name}-${index + 1}" => merge(module.topology.voters["${name}-${index + 1}"], { address = address })
  }]...)
  settings = merge({ for name, table in var.settings : name => table if name != "backup" || try(table.url, "") != "none" }, {
    raft = merge({ profile = "wan" }, try(var.settings.raft, {}))
    # The admin port answers on every address of the machine.
    auth = merge({ hide_names = true }, try(var.settings.auth, {}))
  })
}

locals {
  machines = flatten([for name, region in var.regions : [
    [for address in region.voters : { address = address, region = name, role = "voter" }],
    [for address in region.learners : { address = address, region = name, role = "learner" }],
  ]])

  # What all nodes share. apply.sh adds the rest, because it gives out the ids.
  configuration = { for key, value in values(module.configuration.voters)[0] : key => value
    if !contains(["node_id", "region", "zone", "role", "advertise", "founders"], key)
  }

  wanted = {
    machines = local.machines
    # Hashes, because they reach a shell on the machines.
    machine_ids        = { for address, id in var.machine_ids : address => sha256(id) }
    configuration      = local.configuration
    public_names       = var.public_names
    package_sha256     = filesha256(var.package)
    known_hosts_sha256 = sha256(var.known_hosts)
    environment_sha256 = var.environment_file == null ? null : filesha256(var.environment_file)
    secrets_generation = var.secrets_generation
    # Each apply issues certificates for a year, so they have half a year left when this changes.
    certificate_renewal = "${formatdate("YYYY", plantimestamp())}-${formatdate("M", plantimestamp()) > 6 ? "07" : "01"}"
  }

  script = ["bash", abspath("${path.module}/apply.sh")]
  environment = {
    WANTED           = jsonencode(local.wanted)
    MACHINE_IDS      = jsonencode(values(var.machine_ids))
    INTENT_ID        = terraform_data.intent.id
    PLANNED_AT       = plantimestamp()
    DIRECTORY        = abspath(var.directory)
    PACKAGE          = abspath(var.package)
    ENVIRONMENT_FILE = var.environment_file == null ? "" : abspath(var.environment_file)
    FORMER_ADDRESSES = jsonencode(var.former_addresses)
    CLOSED_PORTS     = join(" ", var.closed_ports)
    KNOWN_HOSTS      = var.known_hosts
    LOGIN_USER       = var.ssh.user
    LOGIN_PORT       = var.ssh.port == null ? "" : var.ssh.port
    LOGIN_KEY        = var.ssh.private_key_file == "" ? "" : abspath(pathexpand(var.ssh.private_key_file))
    BASTION          = var.ssh.bastion
    TIMEOUT_S        = var.timeout_s
  }

  secret_files = ["ca.pem", "ca-key.pem", "operator-token"]
  # Without white space, because a secret store may change the line ends.
  secret_hashes = { for name in local.secret_files :
    name => try(sha256(replace(file("${var.directory}/${name}"), "/\\s/", "")), "missing")
  }
  directory_word     = "'${replace(var.directory, "'", "'\\''")}'"
  how_to_get_secrets = "Copy the cluster's ${join(", ", local.secret_files)} from your secret store into that directory, as ASCII without a byte order mark. If they are lost or have leaked, follow \"Replace the secrets\" in docs/operations/hosts.md."
}

# The resources form a chain. The first one that runs apply.sh does all the work, and the script returns at once for the others.
# None has a step for destroy, because a cluster must not end with a mistaken plan.

# Enters the state before any work begins. A later apply finds the former machines here, and notices a change that is taken back.
resource "terraform_data" "intent" {
  triggers_replace = local.wanted
  input            = { cluster_id = var.cluster_id, addresses = local.machines[*].address, known_hosts = var.known_hosts, machine_ids = values(var.machine_ids) }
}

# Only this run may found a cluster, and nothing repeats it after its first success.
resource "terraform_data" "founding" {
  provisioner "local-exec" {
    interpreter = local.script
    command     = "found"
    environment = merge(local.environment, { FOUNDING_ID = self.id })
  }
}

resource "terraform_data" "change" {
  triggers_replace = terraform_data.intent.id

  provisioner "local-exec" {
    interpreter = local.script
    command     = "change"
    environment = merge(local.environment, { FOUNDING_ID = terraform_data.founding.id })
  }
}

# Each finished change updates it, and a new generation of secrets gives it a new id.
resource "terraform_data" "applied" {
  triggers_replace = var.secrets_generation
  input            = terraform_data.change.id
}

# The hashes of the secrets that the machines have accepted.
resource "terraform_data" "secrets" {
  triggers_replace = terraform_data.applied.id
  input            = local.secret_hashes

  lifecycle {
    ignore_changes = [input]

    precondition {
      condition     = !contains(values(local.secret_hashes), "missing")
      error_message = "The directory ${var.directory} lacks the secrets of the cluster ${var.cluster_id}. ${local.how_to_get_secrets} For a new cluster, make them with `meridian init ${local.directory_word} --cluster-id ${var.cluster_id} --node 1=any/a@localhost`."
    }
    postcondition {
      condition     = self.input == local.secret_hashes
      error_message = "The directory ${var.directory} has other secrets than the cluster ${var.cluster_id}. ${local.how_to_get_secrets}"
    }
  }
}

# Runs after each change, because a killed Terraform may have stored an unfinished change as done. An operator replaces it to force a run.
resource "terraform_data" "cluster" {
  input = terraform_data.secrets.id

  provisioner "local-exec" {
    interpreter = local.script
    command     = "change"
    environment = merge(local.environment, { FOUNDING_ID = terraform_data.founding.id })
  }

  lifecycle {
    # Terraform passes this on to the chain and to the resources that supply the addresses. So it keeps a former machine, and the
    # record that names it, until apply.sh has succeeded.
    create_before_destroy = true
    replace_triggered_by  = [terraform_data.applied]
  }
}
