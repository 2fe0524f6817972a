cluster_id               = "acme"
region                   = "us-east-1"
account_id               = "123456789012"
image_id                 = "ami-0123456789abcdef0"
listener_certificate_arn = "arn:aws:acm:us-east-1:123456789012:certificate/11111111-2222-3333-4444-555555555555"
authority_arn            = "arn:aws:acm-pca:us-east-1:123456789012:certificate-authority/11111111-2222-3333-4444-555555555555"
authority_certificates   = ["-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE-----"]
join_token_secret_arn    = "arn:aws:secretsmanager:us-east-1:123456789012:secret:acme-join-AbCdEf"
join_token_sha256        = ["aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"]
operator_token_sha256    = ["bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"]
topology = {
  regions = {
    us-east-1 = { network = "10.10.0.0/16", zones = ["us-east-1a", "us-east-1b", "us-east-1c"], subnets = ["10.10.0.0/18", "10.10.64.0/18", "10.10.128.0/18"] }
    eu-west-1 = { network = "10.30.0.0/16", zones = ["eu-west-1a", "eu-west-1b", "eu-west-1c"], subnets = ["10.30.0.0/18", "10.30.64.0/18", "10.30.128.0/18"] }
  }
  voters = {
    us-east-1-1 = { node_id = 1001, founder_id = 1001, region = "us-east-1", zone = "us-east-1a", address = "10.10.0.16" }
    us-east-1-2 = { node_id = 1012, founder_id = 1002, region = "us-east-1", zone = "us-east-1b", address = "10.10.64.16" }
    eu-west-1-1 = { node_id = 3001, founder_id = 3001, region = "eu-west-1", zone = "eu-west-1a", address = "10.30.0.16" }
  }
}
oncall_endpoints = ["https://pager.example.com/acme"]

learner_authority_arn          = "arn:aws:acm-pca:us-east-1:123456789012:certificate-authority/learners"
learner_authority_certificates = ["learners"]
