variable "cluster_id" {
  description = "Tells this cluster from others, for good. Part of the names in its certificates."
  type        = string

  validation {
    condition     = can(regex("^[a-z][a-z0-9-]{0,14}[a-z0-9]$", var.cluster_id))
    error_message = "cluster_id is not valid: write 2 to 16 characters of a-z, 0-9 and '-'. Begin with a letter, and do not end with '-'."
  }
}

variable "voters" {
  description = "Output `voters` of the module topology."
  type = map(object({
    node_id    = number
    founder_id = number
    region     = string
    zone       = string
    address    = string
  }))
}

variable "learner_regions" {
  description = "Regions with learners."
  type        = set(string)
  default     = []
}

variable "edge_regions" {
  description = "Regions with edges."
  type        = set(string)
  default     = []
}

variable "data_dir" {
  description = "Where a node keeps its data."
  type        = string
  default     = "/var/lib/meridian"
}

variable "operator_token_sha256" {
  description = "SHA-256 of each token that may do everything: `meridian token` makes one with its hash. Never the token itself."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for hash in var.operator_token_sha256 : can(regex("^[0-9a-f]{64}$", hash))])
    error_message = "operator_token_sha256 has an entry that is not a SHA-256: write the 64 hex digits that `meridian token` prints. Never write the token, because Terraform keeps it in the state."
  }
}

variable "join_token_sha256" {
  description = "SHA-256 of each token with which nodes are let in. Never the token itself."
  type        = list(string)
  default     = []

  validation {
    condition     = alltrue([for hash in var.join_token_sha256 : can(regex("^[0-9a-f]{64}$", hash))])
    error_message = "join_token_sha256 has an entry that is not a SHA-256: write the 64 hex digits of `printf %s TOKEN | sha256sum`. Never write the token, because Terraform keeps it in the state."
  }
}

variable "settings" {
  description = "Further settings of the daemon, by table and key, such as `{ raft = { profile = \"wan\" } }`. They win over what is set here."
  type        = any
  default     = {}

  validation {
    condition     = can(keys(var.settings)) && alltrue([for table in try(values(var.settings), []) : can(keys(table))])
    error_message = "settings has an entry that is not a table: write tables such as { raft = { profile = \"wan\" } }. The module derives the top-level settings from the topology."
  }
}
