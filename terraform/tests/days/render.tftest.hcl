mock_provider "aws" {
  source = "../../mocks"
}

run "one_region" {
  variables {
    signers = { us-east-1 = "east" }
    trusted = ["east"]
  }
}

run "two_regions" {
  variables {
    signers = { us-east-1 = "east", eu-west-1 = "europe" }
    trusted = ["east", "europe", "next"]
  }
}

run "next_authority_and_lost_disks" {
  variables {
    signers    = { us-east-1 = "next", eu-west-1 = "europe" }
    trusted    = ["europe", "next"]
    lost_disks = { us-east-1-2 = 1, us-east-1-3 = 1, eu-west-1-1 = 1, eu-west-1-2 = 1 }
  }
}
