output "voters" {
  description = "Configuration of each voter by name."
  value       = local.voters

  precondition {
    condition     = length(local.unknown) == 0
    error_message = "A node has no setting ${join(", ", local.unknown)}. The same tables have ${join(", ", [for known in keys(local.known) : known if contains([for key in local.unknown : split(".", key)[0]], split(".", known)[0])])}. docs/reference/configuration.md lists all settings."
  }
  precondition {
    condition     = !contains(keys(local.given), "join.token") && !contains(keys(local.given), "events.sink_token")
    error_message = "settings has a token, which Terraform would keep in the state: set MERIDIAN_JOIN__TOKEN_FILE or MERIDIAN_EVENTS__SINK_TOKEN on the machine instead."
  }
  precondition {
    condition     = length(local.misfits) == 0
    error_message = "A node would refuse these settings: ${join("; ", local.misfits)}."
  }
}

output "learners" {
  description = "Configuration of the learners of each region. `node_id`, `zone` and `advertise` are each machine's own, and are given to the daemon when it starts."
  value       = local.learners
}

output "edges" {
  description = "Configuration of the edges of each region, for `meridian edge`. `zone` and `upstream.token_file` are each machine's own, and are given to the daemon when it starts."
  value       = local.edges
}
