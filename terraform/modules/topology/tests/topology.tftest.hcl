variables {
  regions = {
    us-east-1      = { number = 1, network = "10.10.0.0/16", zones = ["us-east-1a", "us-east-1b", "us-east-1c"], voters = 2, learners = 4 }
    us-west-2      = { number = 2, network = "10.20.0.0/16", zones = ["us-west-2a", "us-west-2b", "us-west-2c"], voters = 2 }
    eu-west-1      = { number = 3, network = "10.30.0.0/16", zones = ["eu-west-1a", "eu-west-1b", "eu-west-1c"], voters = 1 }
    ap-southeast-1 = { number = 4, network = "10.40.0.0/16", zones = ["ap-southeast-1a", "ap-southeast-1b", "ap-southeast-1c"] }
  }
}

run "five_voters_survive_any_region" {
  command = plan
  assert {
    condition     = length(output.voters) == 5 && output.quorum == 3
    error_message = "five voters, three of which agree"
  }
  assert {
    condition     = output.survives == { voters = 2, any_region = true }
    error_message = "any region may be lost"
  }
  assert {
    condition = output.voters["us-east-1-2"] == {
      node_id = 1002, founder_id = 1002, region = "us-east-1", zone = "us-east-1b", subnet = "10.10.64.0/18", address = "10.10.64.16"
    }
    error_message = "a voter's id and address follow from its place alone"
  }
  assert {
    condition     = length(distinct([for voter in output.voters : voter.address])) == 5 && length(distinct([for voter in output.voters : voter.node_id])) == 5
    error_message = "addresses and ids are unique"
  }
  assert {
    condition     = [for name, learner in output.learners : learner.zone] == ["us-east-1a", "us-east-1b", "us-east-1c", "us-east-1a"]
    error_message = "learners are spread over the zones"
  }
}

run "a_lost_disk_means_a_new_id_and_nothing_else" {
  command = plan
  variables {
    lost_disks = { us-east-1-2 = 1 }
  }
  assert {
    condition     = output.voters["us-east-1-2"].node_id == 1012 && output.voters["us-east-1-2"].founder_id == 1002
    error_message = "a new id"
  }
  assert {
    condition     = output.voters["us-east-1-2"].address == "10.10.64.16" && output.voters["us-east-1-1"].node_id == 1001
    error_message = "the address and the others stay"
  }
}

run "one_region_is_enough_if_told" {
  command = plan
  variables {
    allow_regional_loss = true
    regions             = { dev = { number = 1, network = "10.1.0.0/16", zones = ["a", "b", "c"], voters = 3 } }
  }
  assert {
    condition     = output.survives == { voters = 1, any_region = false } && length(distinct([for voter in output.voters : voter.zone])) == 3
    error_message = "one voter in each zone"
  }
}

run "an_even_number_of_voters_is_refused" {
  command = plan
  variables {
    regions = {
      a = { number = 1, network = "10.1.0.0/16", zones = ["a", "b", "c"], voters = 2 }
      b = { number = 2, network = "10.2.0.0/16", zones = ["a", "b", "c"], voters = 1 }
      c = { number = 3, network = "10.3.0.0/16", zones = ["a", "b", "c"], voters = 1 }
    }
  }
  expect_failures = [var.regions]
}

run "a_region_with_a_majority_is_refused" {
  command = plan
  variables {
    regions = {
      a = { number = 1, network = "10.1.0.0/16", zones = ["a", "b", "c"], voters = 3 }
      b = { number = 2, network = "10.2.0.0/16", zones = ["a", "b", "c"], voters = 1 }
      c = { number = 3, network = "10.3.0.0/16", zones = ["a", "b", "c"], voters = 1 }
    }
  }
  expect_failures = [var.allow_regional_loss]
}

run "fewer_than_three_regions_are_refused" {
  command = plan
  variables {
    regions = { a = { number = 1, network = "10.1.0.0/16", zones = ["a", "b", "c"], voters = 3 } }
  }
  expect_failures = [var.allow_regional_loss]
}

run "overlapping_networks_are_refused" {
  command = plan
  variables {
    regions = {
      a = { number = 1, network = "10.1.0.0/16", zones = ["a", "b", "c"], voters = 1 }
      b = { number = 2, network = "10.1.128.0/20", zones = ["a", "b", "c"], voters = 1 }
      c = { number = 3, network = "10.3.0.0/16", zones = ["a", "b", "c"], voters = 1 }
    }
  }
  expect_failures = [output.regions]
}

run "a_number_is_not_used_twice" {
  command = plan
  variables {
    regions = {
      a = { number = 1, network = "10.1.0.0/16", zones = ["a", "b", "c"], voters = 1 }
      b = { number = 1, network = "10.2.0.0/16", zones = ["a", "b", "c"], voters = 1 }
      c = { number = 3, network = "10.3.0.0/16", zones = ["a", "b", "c"], voters = 1 }
    }
  }
  expect_failures = [var.regions]
}

run "two_zones_are_too_few" {
  command = plan
  variables {
    allow_regional_loss = true
    regions             = { a = { number = 1, network = "10.1.0.0/16", zones = ["a", "b", "b"], voters = 1 } }
  }
  expect_failures = [var.regions]
}

run "lost_disk_of_unknown_voter_is_refused" {
  command = plan
  variables {
    lost_disks = { us-east-1-3 = 1 }
  }
  expect_failures = [var.lost_disks]
}

run "given_subnets_hold_the_voters" {
  command = plan
  variables {
    allow_regional_loss = true
    regions             = { a = { number = 1, voters = 3, network = "10.1.0.0/16", zones = ["x", "y", "z"], subnets = ["10.1.7.0/24", "10.1.8.0/24", "10.1.9.64/26"] } }
  }
  assert {
    condition     = [for voter in output.voters : voter.address] == ["10.1.7.16", "10.1.8.16", "10.1.9.80"]
    error_message = "one in each subnet"
  }
}
