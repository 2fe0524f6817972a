variable "cluster_id" {
  description = "Name of the cluster. The network namespaces on this machine begin with it."
  type        = string
  default     = "local"
  nullable    = false
}

variable "meridian" {
  description = "The program, such as `target/release/meridian`."
  type        = string

  validation {
    condition     = fileexists(var.meridian)
    error_message = "${var.meridian} does not exist: build it with `cargo build --release`, and give its path."
  }
}

variable "directory" {
  description = "Where configurations, certificates, tokens, data and logs go. Made, and removed with the cluster."
  type        = string
}

variable "regions" {
  description = "Each region by name: `number` (1 to 99, its own for good), how many `voters` and how many `learners`."
  type = map(object({
    number   = number
    voters   = optional(number, 0)
    learners = optional(number, 0)
  }))
}

variable "network" {
  description = "IPv4 network of the cluster, a /16. It exists in the cluster's namespaces alone."
  type        = string
  default     = "10.78.0.0/16"
  nullable    = false

  validation {
    condition     = can(regex("/16$", var.network)) && can(cidrhost(var.network, 0))
    error_message = "network is not an IPv4 /16: write one such as 10.78.0.0/16."
  }
}

variable "allow_regional_loss" {
  description = "As in the module topology."
  type        = bool
  default     = false
}

variable "lost_disks" {
  description = "As in the module topology."
  type        = map(number)
  default     = {}
}

variable "settings" {
  description = "Further settings of the daemon, as in the module configuration."
  type        = any
  default     = {}
}

variable "separate_learners" {
  description = "Let authorities of their own sign for new learners, which then cannot be promoted."
  type        = bool
  default     = true
  nullable    = false
}
