variable "cluster_id" {
  description = "Permanent name of the cluster."
  type        = string
}

variable "regions" {
  description = "Each region by name, with the addresses of its `voters` and `learners`. An address is an IPv4 address or a DNS name, at which SSH, the other nodes and clients reach the machine."
  type = map(object({
    voters   = optional(list(string), [])
    learners = optional(list(string), [])
  }))

  validation {
    condition = alltrue([for address in flatten([for region in var.regions : [region.voters, region.learners]]) :
      can(regex("^[a-z0-9][a-z0-9.-]*$", address))
    ])
    error_message = "regions has an invalid address: write an IPv4 address or a DNS name in lowercase, without a user or a port."
  }
  validation {
    condition = (length(distinct(flatten([for region in var.regions : [region.voters, region.learners]])))
    == length(flatten([for region in var.regions : [region.voters, region.learners]])))
    error_message = "regions has an address twice: give each node a machine of its own."
  }
}

variable "machine_ids" {
  description = "For each address in `regions`, a text that changes when its machine is replaced, such as the cloud's id of the server. Terraform then keeps the old machine until the cluster no longer needs it."
  type        = map(string)
  nullable    = false

  validation {
    condition = alltrue([for address in flatten([for region in var.regions : [region.voters, region.learners]]) :
      try(length(var.machine_ids[address]) > 0, false)
    ])
    error_message = "machine_ids lacks an address of regions: give each machine's id, as in { \"10.1.0.5\" = hcloud_server.node.id }."
  }
}

variable "package" {
  description = "Path of the Debian package. Another package is an upgrade."
  type        = string

  validation {
    condition     = fileexists(var.package)
    error_message = "${var.package} does not exist: give the path of Meridian's Debian package."
  }
}

variable "known_hosts" {
  description = "The machines' public host keys, as the text of OpenSSH's file of that name. The module trusts no other key."
  type        = string

  validation {
    condition     = can(regex("(?m)^[^#\\s].*[ \\t]AAAA", var.known_hosts)) && !strcontains(var.known_hosts, "PRIVATE KEY")
    error_message = "known_hosts has no lines such as `10.1.0.5 ssh-ed25519 AAAA…`: give the text of the file, as with file(\"known_hosts\")."
  }
}

variable "ssh" {
  description = "How to log in: `user`, which is root or may use sudo without a password, `port`, `private_key_file`, and a `bastion` as `[USER@]HOST[:PORT]`. Your SSH agent and configuration supply what you leave out."
  type = object({
    user             = optional(string, "")
    port             = optional(number)
    private_key_file = optional(string, "")
    bastion          = optional(string, "")
  })
  default  = {}
  nullable = false

  validation {
    condition     = var.ssh.private_key_file == "" || try(fileexists(pathexpand(var.ssh.private_key_file)), false)
    error_message = "ssh.private_key_file does not name a file: give the path of the key, and not its text."
  }
  validation {
    condition     = can(regex("^((\\w[\\w.-]*@)?\\w[\\w.-]*(:[0-9]+)?)?$", var.ssh.bastion))
    error_message = "ssh.bastion is not valid: write [USER@]HOST[:PORT], such as admin@bastion.example.com."
  }
}

variable "directory" {
  description = "Where the secrets `ca.pem`, `ca-key.pem` and `operator-token` are, on the machine that runs Terraform. Every plan needs them, and the module never changes them. You need not keep its other files."
  type        = string
  default     = "cluster"
  nullable    = false
}

variable "secrets_generation" {
  description = "Raise it by one to give the cluster the new secrets in `directory`."
  type        = number
  default     = 1
  nullable    = false

  validation {
    condition     = can(regex("^[1-9][0-9]{0,8}$", var.secrets_generation))
    error_message = "secrets_generation is not valid: write a whole number from 1 on."
  }
}

variable "former_addresses" {
  description = "Machines that have the cluster and are no longer in `regions`. The module finds them in the state, so set this only for an apply that asks for it."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for address in var.former_addresses : can(regex("^[a-z0-9][a-z0-9.-]*$", address))])
    error_message = "former_addresses has an invalid address: write an IPv4 address or a DNS name in lowercase, without a user or a port."
  }
}

variable "public_names" {
  description = "Further names in each node's certificate, such as that of a load balancer."
  type        = list(string)
  default     = []
  nullable    = false

  validation {
    condition     = alltrue([for name in var.public_names : can(regex("^[a-z0-9][a-z0-9.-]*$", name))])
    error_message = "public_names has an invalid name: write an IPv4 address or a DNS name in lowercase."
  }
}

variable "settings" {
  description = "Further settings of the daemon, as in the module configuration. `backup.url` is required, and may be `none`. `raft.profile` is `wan` unless you set it."
  type        = any
  default     = {}
  nullable    = false

  validation {
    condition     = can(var.settings.backup.url)
    error_message = "The cluster needs a destination for its backups: write settings = { backup = { url = \"s3://BUCKET/PREFIX\" } }, or url = \"none\" to do without."
  }
  validation {
    condition = try(!startswith(var.settings.backup.url, "file:") || (
      can(regex("^file://(/\\w[\\w.-]*)+/?$", var.settings.backup.url)) && !can(regex("^file:///(home|root|tmp|var/tmp)(/|$)", var.settings.backup.url))
    ), true)
    error_message = "settings.backup.url names a directory that the service cannot use: write a path of letters, digits, '.', '_' and '-' outside /home, /root, /tmp and /var/tmp, such as file:///var/backups/meridian."
  }
}

variable "environment_file" {
  description = "Path of a file with lines `NAME=VALUE` for each node's service, such as the `AWS_*` credentials for backups. Only its hash enters the state."
  type        = string
  default     = null

  validation {
    condition     = var.environment_file == null || try(fileexists(var.environment_file), false)
    error_message = "environment_file does not name a file: give the path of the file, and not its text."
  }
}

variable "closed_ports" {
  description = "Those of 7400, 7402 and 7403 that your settings close to the machine that runs Terraform. A roll stops if a node ceases to answer on another one."
  type        = set(number)
  default     = []
  nullable    = false

  validation {
    condition     = length(setsubtract(var.closed_ports, [7400, 7402, 7403])) == 0
    error_message = "closed_ports has a port that the module does not ask: write some of 7400, 7402 and 7403."
  }
}

variable "allow_regional_loss" {
  description = "As in the module topology."
  type        = bool
  default     = false
}

variable "timeout_s" {
  description = "How long one step may take, such as a boot, an upload or the catching up of a node."
  type        = number
  default     = 300
  nullable    = false

  validation {
    condition     = var.timeout_s >= 10 && var.timeout_s <= 3600 && floor(var.timeout_s) == var.timeout_s
    error_message = "timeout_s is not valid: write a whole number from 10 to 3600."
  }
}
