# The environment shop/production with its flags and an SDK key, and what an application needs to read them.

resource "random_password" "sdk_key" {
  length  = 40
  special = false
}

resource "terraform_data" "shop" {
  triggers_replace = [random_password.sdk_key.result, filesha256("configs/shop/production.flagd.json")]

  provisioner "local-exec" {
    command = <<-SH
      meridian apply configs --token-file "$TOKEN_FILE" &&
        printenv SDK_KEY | meridian key create shop/production --import - --token-file "$TOKEN_FILE"
    SH
    environment = {
      MERIDIAN_ENDPOINTS = module.cluster.endpoints
      MERIDIAN_CA        = module.cluster.ca_file
      TOKEN_FILE         = module.cluster.token_file
      SDK_KEY            = random_password.sdk_key.result
    }
  }
}

output "application" {
  value      = { agents = module.cluster.agents, ca_pem = module.cluster.ca_pem, sdk_key = random_password.sdk_key.result }
  sensitive  = true
  depends_on = [terraform_data.shop]
}
