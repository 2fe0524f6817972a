output "voters" {
  description = "Configuration of each voter by name."
  value       = local.voters

  precondition {
    condition     = length(local.unknown) == 0
    error_message = "The daemon has no setting ${join(", ", local.unknown)}. In the same tables it has ${join(", ", [for known in keys(local.known) : known if contains([for key in local.unknown : split(".", key)[0]], split(".", known)[0])])}; all of them are in docs/reference/configuration.md."
  }
  precondition {
    condition     = !contains(keys(local.given), "join.token") && !contains(keys(local.given), "events.sink_token")
    error_message = "A token among the settings would stay in the state. Give it to the daemon where it runs: MERIDIAN_JOIN__TOKEN_FILE, MERIDIAN_EVENTS__SINK_TOKEN."
  }
  precondition {
    condition     = length(local.misfits) == 0
    error_message = "The daemon would refuse these settings: ${join("; ", local.misfits)}."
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
