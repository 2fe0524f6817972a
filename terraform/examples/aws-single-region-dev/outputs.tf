output "balancer" {
  description = "Where clients are served."
  value       = module.region.balancer.dns_name
}

output "user_data" {
  description = "What each machine is told when it starts for the first time."
  # Not secret, but too long to print after every apply.
  sensitive = true
  value     = module.region.user_data
}

output "shell" {
  description = "Command that opens a shell on each voter."
  value       = module.region.shell
}

output "operate" {
  description = "Lines to paste into bash on a voter, or in operator_networks."
  value       = module.region.operate
}

output "voters" {
  description = "Every voter: id, region, zone, address."
  value       = module.topology.voters
}
