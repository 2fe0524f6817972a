output "endpoints" {
  description = "What clients are told."
  value       = module.global.endpoints
}

output "agent_endpoints" {
  description = "MERIDIAN_ENDPOINTS for agents, if regional_names is set."
  value       = module.global.agent_endpoints
}

output "voters" {
  description = "Every voter: id, region, zone, address."
  value       = module.topology.voters
}

output "user_data" {
  description = "What each machine is told when it starts for the first time."
  # Not secret, but too long to print after every apply.
  sensitive = true
  value = merge(
    { for name, text in module.us_east_1.user_data : name == "learner" ? "us-east-1-learner" : name => text },
    { for name, text in module.us_west_2.user_data : name == "learner" ? "us-west-2-learner" : name => text },
    { for name, text in module.eu_west_1.user_data : name == "learner" ? "eu-west-1-learner" : name => text },
  )
}

output "shell" {
  description = "Command that opens a shell on each voter."
  value       = merge(module.us_east_1.shell, module.us_west_2.shell, module.eu_west_1.shell)
}

output "operate" {
  description = "Lines to paste into bash on a voter, or in operator_networks."
  value       = module.us_east_1.operate
}

output "agents" {
  description = "By region: the variables of an agent that runs there."
  value       = module.global.agents
}
