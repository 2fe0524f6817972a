mock_provider "aws" {
  source = "../../mocks"
}

# Takes -var-file=terraform.tfvars.example.
run "one_region" {
  assert {
    condition     = output.balancer == "acme.elb.us-east-1.amazonaws.com"
    error_message = "clients have a door"
  }
  assert {
    condition     = length(output.user_data) == 4 && keys(output.shell) == keys(output.voters)
    error_message = "three voters with a shell each, and a learner"
  }
}
