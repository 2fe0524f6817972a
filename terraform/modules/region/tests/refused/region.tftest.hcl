mock_provider "aws" {
  source = "../../mocks"
}

run "region" {
  command = plan
  variables {
    region = "us-west-1"
  }
}
