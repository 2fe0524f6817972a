mock_provider "aws" {
  source = "../../mocks"
}

run "missing" {
  command = plan
  variables {
    listener_certificate_arn = null
    authority_arn            = null
    learners                 = { min = 0 }
  }
}
