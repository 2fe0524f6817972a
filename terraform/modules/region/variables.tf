variable "cluster_id" {
  description = "Name of the cluster, the same in every region. Resources are named after it."
  type        = string

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,14}[a-z0-9]$", var.cluster_id))
    error_message = "cluster_id is not valid: write 2 to 16 characters of a-z, 0-9 and '-'. Begin with a letter, and do not end with '-'. AWS limits the names of load balancers."
  }
}

variable "region" {
  description = "The AWS region of this module's provider, and a region of the topology."
  type        = string

  validation {
    condition     = contains(keys(var.topology.regions), var.region)
    error_message = "The topology has no region ${var.region}. It has ${join(", ", keys(var.topology.regions))}: add it there, or correct the name."
  }
  validation {
    condition     = alltrue([for zone in try(var.topology.regions[var.region].zones, []) : startswith(zone, var.region)])
    error_message = "The zones of ${var.region} are ${join(", ", try(var.topology.regions[var.region].zones, []))}, which belong to another region: write zones that begin with ${var.region}, such as ${var.region}a."
  }
}

variable "topology" {
  description = "The module topology, as it is: `module.topology`."
  type = object({
    regions = map(object({
      network = string
      zones   = list(string)
      subnets = list(string)
    }))
    voters = map(object({
      node_id    = number
      founder_id = number
      region     = string
      zone       = string
      address    = string
    }))
  })
}

variable "account_id" {
  description = "Number of the AWS account."
  type        = string

  validation {
    condition     = can(regex("^[0-9]{12}$", var.account_id))
    error_message = "account_id does not have 12 digits: take it from `aws sts get-caller-identity`."
  }
}

variable "image_id" {
  description = "Image of the machines, for the architecture of the instance types (by default arm64); `terraform/image` builds one. Amazon Linux 2023, or another one with systemd, cloud-init, the AWS command line, curl and openssl, and with the program at /usr/local/bin/meridian."
  type        = string

  validation {
    condition     = can(regex("^ami-[0-9a-f]{8,17}$", var.image_id))
    error_message = "image_id is not the id of an image: write its id in this region, such as ami-0123456789abcdef0."
  }
}

variable "listener_certificate_arn" {
  description = "Certificate in ACM of this region that clients see, for the names by which they call."
  type        = string
  default     = null

  validation {
    condition     = can(regex("^arn:aws[a-z-]*:acm:${var.region}:[0-9]{12}:certificate/", var.listener_certificate_arn))
    error_message = "A certificate for clients is missing in ${var.region}: request one in ACM of that region, for the names that clients use. Set listener_certificate_arn to its ARN."
  }
}

variable "authority_arn" {
  description = "Private authority of this region that signs for its nodes: output `arn` of the module authority, or one of your own."
  type        = string
  default     = null

  validation {
    condition     = can(regex("^arn:aws[a-z-]*:acm-pca:${var.region}:[0-9]{12}:certificate-authority/", var.authority_arn))
    error_message = "An authority for the certificates of the nodes is missing in ${var.region}: use the module authority there, or give the ARN of your own as authority_arn. The authority must sign for this cluster alone."
  }
}

variable "authority_certificates" {
  description = "Certificates of the authorities of all regions, PEM: nodes of one region know those of the others by them."
  type        = list(string)

  validation {
    condition     = length(var.authority_certificates) > 0
    error_message = "authority_certificates is empty, so nodes would refuse each other: give the output `certificate` of each region's module authority."
  }
}

variable "learner_authority_arn" {
  description = "A second authority of this region, which signs for its learners. Without it learners use `authority_arn`, and can sign themselves a voter's certificate. With it they cannot be promoted."
  type        = string
  default     = null

  validation {
    condition     = var.learner_authority_arn == null || (can(regex("^arn:aws[a-z-]*:acm-pca:${var.region}:", var.learner_authority_arn)) && var.learner_authority_arn != var.authority_arn)
    error_message = "learner_authority_arn is not a second authority of ${var.region}: add another instance of the module authority there."
  }
  validation {
    condition     = var.learner_authority_arn == null || length(var.learner_authority_certificates) > 0
    error_message = "learner_authority_certificates is empty, so voters would refuse the learners: give the certificate of each region's authority for learners."
  }
}

variable "learner_authority_certificates" {
  description = "Certificates of the learners' authorities of all regions, PEM. Roll the voters after the first is added or the last is removed."
  type        = list(string)
  default     = []
  nullable    = false
}

variable "join_token_secret_arn" {
  description = "Secret in the Secrets Manager of this region that holds a join token as its text. Machines read it when they start; Terraform never does."
  type        = string

  validation {
    condition     = can(regex("^arn:aws[a-z-]*:secretsmanager:${var.region}:[0-9]{12}:secret:", var.join_token_secret_arn))
    error_message = "join_token_secret_arn is not a secret in ${var.region}: create one with a random text there, or replicate another region's secret."
  }
}

variable "join_token_sha256" {
  description = "SHA-256 of that token, and of further ones while tokens are changed."
  type        = list(string)

  validation {
    condition     = length(var.join_token_sha256) > 0
    error_message = "join_token_sha256 is empty, so learners could not join: write the hash of the secret's token, from `printf %s TOKEN | sha256sum`."
  }
}

variable "operator_token_sha256" {
  description = "SHA-256 of each token that may do everything: `meridian token` makes one with its hash."
  type        = list(string)

  validation {
    condition     = length(var.operator_token_sha256) > 0
    error_message = "operator_token_sha256 is empty, so no operator could publish: make a token and its hash with `meridian token`."
  }
}

variable "settings" {
  description = "Further settings of the daemon, as in the module configuration. The same in every region."
  type        = any
  default     = {}
}

variable "backup_region" {
  description = "Region of the bucket that `settings.backup.url` names. If it is another region than this one, the module adds an endpoint that leads there."
  type        = string
  default     = null
}

variable "voter" {
  description = "Machines of voters: `instance_type`, and `volume_gib` for their data."
  type = object({
    instance_type = optional(string, "m7g.large")
    volume_gib    = optional(number, 50)
  })
  default  = {}
  nullable = false
}

variable "learners" {
  description = "Learners, which serve clients: at least `min` and at most `max` of `instance_type`, with `volume_gib`; more of them above `cpu_percent`, or above `fullness_percent` of the nearest limit, such as connections."
  type = object({
    min              = optional(number, 2)
    max              = optional(number, 20)
    instance_type    = optional(string, "c7g.large")
    volume_gib       = optional(number, 50)
    cpu_percent      = optional(number, 40)
    fullness_percent = optional(number, 60)
  })
  default  = {}
  nullable = false

  validation {
    condition     = var.learners.min >= 1
    error_message = "learners.min is ${var.learners.min}: set 2, or 1 for a trial, because voters are not behind the load balancer and serve no clients."
  }
  validation {
    condition     = var.learners.max >= 2 * var.learners.min
    error_message = "learners.max is ${var.learners.max}: set at least twice learners.min (${var.learners.min}), because the clients of a lost region move here."
  }
}

variable "edges" {
  description = "Edges, which serve clients beside the learners and cost the cluster one stream each: at least `min` and at most `max`, the rest as with learners. `token_secret_arn` is a secret of this region that holds a token with the role `edge` as its text."
  type = object({
    token_secret_arn = string
    min              = optional(number, 2)
    max              = optional(number, 100)
    instance_type    = optional(string, "c7g.large")
    volume_gib       = optional(number, 20)
    cpu_percent      = optional(number, 40)
    fullness_percent = optional(number, 60)
  })
  default = null

  validation {
    condition     = var.edges == null || can(regex("^arn:aws[a-z-]*:secretsmanager:${var.region}:[0-9]{12}:secret:", var.edges.token_secret_arn))
    error_message = "edges.token_secret_arn is not a secret in ${var.region}: store a token from `meridian operator create edges --role edge` in a secret there, or replicate another region's secret."
  }
  validation {
    condition     = var.edges == null || try(var.edges.min >= 1 && var.edges.max >= var.edges.min, false)
    error_message = "edges.min (${try(var.edges.min, "")}) and edges.max (${try(var.edges.max, "")}) are not valid: set min to 1 or more, and max to min or more. For a region without edges, leave the variable out."
  }
}

variable "own_name" {
  description = "A DNS `name` that always leads to this region, for agents, and the public hosted zone `zone_id` that holds it. The module requests a certificate for the name, and the load balancer shows it beside `listener_certificate_arn`."
  type        = object({ name = string, zone_id = string })
  default     = null

  validation {
    condition     = var.own_name == null || try(length(var.own_name.name) <= 64 && can(regex("^([a-z0-9]([a-z0-9-]*[a-z0-9])?\\.)+[a-z]{2,}$", var.own_name.name)), false)
    error_message = "own_name.name is not a domain name of at most 64 characters, which a certificate needs: write one such as ${var.region}.flags.example.com."
  }
}

variable "internal_balancer" {
  description = "Give the load balancer only private addresses. You provide the routes to the clients, in the output `network.route_table_id`. A later change needs a new load balancer."
  type        = bool
  default     = false
  nullable    = false

  validation {
    condition     = !var.internal_balancer || var.cdn_prefix_list_id == null
    error_message = "The CDN cannot reach an internal load balancer: leave out cdn_prefix_list_id or internal_balancer."
  }
}

variable "client_networks" {
  description = "Networks from which clients may connect to the load balancer."
  type        = list(string)
  default     = ["0.0.0.0/0"]
}

variable "http_client_networks" {
  description = "Replaces `client_networks` for the HTTP port. `[]` leaves it to the CDN, which passes no evaluations, ID lists, events, long polls or streams."
  type        = list(string)
  default     = null
}

variable "cdn_prefix_list_id" {
  description = "Prefix list of the CDN in this region (`com.amazonaws.global.cloudfront.origin-facing`): the HTTP port is then open to it too."
  type        = string
  default     = null
}

variable "trust_cdn" {
  description = "Whether limits and address lists go by the client that the CDN names. This trusts the distributions of all AWS accounts, because they share the prefix list."
  type        = bool
  default     = false

  validation {
    condition     = !var.trust_cdn || var.cdn_prefix_list_id != null
    error_message = "trust_cdn needs the addresses of the CDN: set cdn_prefix_list_id."
  }
}

variable "operator_networks" {
  description = "Private networks, such as a VPN's, from which operators reach all nodes."
  type        = list(string)
  default     = []

  validation {
    condition     = !contains(var.operator_networks, "0.0.0.0/0")
    error_message = "operator_networks has 0.0.0.0/0: name only the networks of your operators, because these networks reach the voters."
  }
  validation {
    condition     = alltrue([for network in var.operator_networks : can(cidrnetmask(network))])
    error_message = "operator_networks has an entry that is not an IPv4 network: write networks such as 10.200.0.0/16."
  }
}

variable "oncall_endpoints" {
  description = "HTTPS addresses that receive the alarms, such as a pager's. Each must confirm its subscription within five minutes, or the apply fails."
  type        = list(string)
  default     = []
}

variable "may_be_destroyed" {
  description = "Let `terraform destroy` remove everything, voters' disks and backups too; only a last snapshot of each disk stays. For trying things out. Changing it touches no disk. To true it is refused until Terraform forgets what keeps the voters: `terraform state rm module.….terraform_data.keeps_{disk,machine}`."
  type        = bool
  default     = false
}

variable "vpc" {
  description = "An existing VPC instead of a new one: its `id`, three `node_subnet_ids` in the order of the topology's `zones` and `subnets`, their `route_table_id`, and `balancer_subnet_ids` in the same zones, which are public unless the load balancer is internal. Set `create_endpoints = false` if the subnets reach AWS already."
  type = object({
    id                  = string
    node_subnet_ids     = list(string)
    balancer_subnet_ids = list(string)
    route_table_id      = string
    create_endpoints    = optional(bool, true)
  })
  default = null

  validation {
    condition     = try(length(var.vpc.node_subnet_ids) == 3 && length(var.vpc.balancer_subnet_ids) == 3, true)
    error_message = "vpc needs three node_subnet_ids and three balancer_subnet_ids, one in each zone."
  }
}

variable "shell" {
  description = "Let Session Manager open shells on the machines. The image needs SSM Agent 3.3.40 or later."
  type        = bool
  default     = true
  nullable    = false
}

variable "log_days" {
  description = "How long CloudWatch Logs keeps the logs of machines: a period that it offers, such as 7, 30, 90 or 365."
  type        = number
  default     = 30
  nullable    = false
}

variable "cross_zone" {
  description = "Let the load balancer send clients to other zones. Switch it off if many clients share a NAT gateway, because their connections can collide, and keep a learner in each zone."
  type        = bool
  default     = true
  nullable    = false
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
