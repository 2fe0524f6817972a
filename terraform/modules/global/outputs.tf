output "endpoints" {
  description = "What clients are told: `grpc` for SDKs, `http` for config over HTTP, `cdn` for the same from the edge; null without one."
  value = {
    grpc = "https://grpc.${var.domain}"
    http = "https://http.${var.domain}:8443"
    cdn  = local.cdn == 1 ? "https://config.${var.domain}" : null
  }
}

output "agent_endpoints" {
  description = "Each region that has its own name, as `MERIDIAN_ENDPOINTS` takes them. Null if none has one. Agents take `agents`."
  value       = anytrue([for region in var.regions : region.own_name != null]) ? join(",", [for name, region in var.regions : "${name}=https://${region.own_name}:443" if region.own_name != null]) : null
}

output "agents" {
  description = "By region: the variables of an agent that runs there, so that it gets a rollout in that region's stage."
  value = {
    for own in keys(var.regions) : own => {
      MERIDIAN_REGION = own
      MERIDIAN_ENDPOINTS = join(",", concat(
        [var.regions[own].own_name == null ? "${own}=https://grpc.${var.domain}:443" : "${own}=https://${var.regions[own].own_name}:443"],
        [for name, region in var.regions : "${name}=https://${region.own_name}:443" if name != own && region.own_name != null],
      ))
    }
  }
}
