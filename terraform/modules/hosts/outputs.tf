output "endpoints" {
  description = "All nodes with their regions, as `MERIDIAN_ENDPOINTS` of the command takes them. Agents take `agents`."
  value       = join(",", [for machine in local.machines : "${machine.region}=https://${machine.address}:7400"])
  depends_on  = [terraform_data.cluster]
}

output "agents" {
  description = "By region: the variables of an agent that runs there, so that it gets a rollout in that region's stage."
  value = {
    for region in distinct([for machine in local.machines : machine.region]) : region => {
      MERIDIAN_REGION = region
      MERIDIAN_ENDPOINTS = join(",", concat(
        [for machine in local.machines : "${machine.region}=https://${machine.address}:7400" if machine.region == region],
        [for machine in local.machines : "${machine.region}=https://${machine.address}:7400" if machine.region != region],
      ))
    }
  }
  depends_on = [terraform_data.cluster]
}

# If the file is missing, the precondition of terraform_data.secrets explains what to do.
output "ca_pem" {
  description = "The CA's certificate as text, for other resources such as a ConfigMap or cloud-init."
  value       = try(file("${var.directory}/ca.pem"), null)
  depends_on  = [terraform_data.cluster]
}

output "ca_file" {
  description = "Path of the CA's certificate, for `MERIDIAN_CA` in a provisioner. Use `ca_pem` instead of reading it with `file()`."
  value       = "${var.directory}/ca.pem"
  depends_on  = [terraform_data.cluster]
}

output "token_file" {
  description = "Path of the operator's token, for `--token-file` in a provisioner. The token is not an output, because it must stay out of the state."
  value       = "${var.directory}/operator-token"
  depends_on  = [terraform_data.cluster]
}

output "command" {
  description = "Path of a wrapper that runs `meridian` against this cluster. It exists only where an apply has run the module's script."
  value       = "${var.directory}/meridian"
  depends_on  = [terraform_data.cluster]
}
