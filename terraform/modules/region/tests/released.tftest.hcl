mock_provider "aws" {
  source = "../../mocks"
}

# What the first released version has left in the states of clusters, with each value of may_be_destroyed.
run "a_released_cluster" {
  state_key = "released"
  module {
    source = "./tests/released"
  }
  variables {
    may_be_destroyed = false
  }
}

run "a_released_cluster_keeps_its_disks" {
  state_key = "released"
  command   = plan
  assert {
    condition     = [for volume in aws_ebs_volume.voter : volume.id] == ["vol-0123456789abcdef0", "vol-0123456789abcdef0"]
    error_message = "they stay where they are"
  }
}

run "a_released_cluster_keeps_its_disks_when_it_may_be_destroyed" {
  state_key = "released"
  command   = plan
  variables {
    may_be_destroyed = true
  }
  assert {
    condition     = [for volume in aws_ebs_volume.voter : volume.id] == ["vol-0123456789abcdef0", "vol-0123456789abcdef0"]
    error_message = "until it is destroyed"
  }
}

run "a_released_rehearsal" {
  state_key = "released-rehearsal"
  module {
    source = "./tests/released"
  }
  variables {
    may_be_destroyed = true
  }
}

run "a_released_rehearsal_keeps_its_disks" {
  state_key = "released-rehearsal"
  command   = plan
  variables {
    may_be_destroyed = true
  }
  assert {
    condition     = [for volume in aws_ebs_volume.voter : volume.id] == ["vol-0123456789abcdef0", "vol-0123456789abcdef0"]
    error_message = "they move to the address of the others"
  }
}

run "a_released_rehearsal_that_is_kept_keeps_its_disks" {
  state_key = "released-rehearsal"
  command   = plan
  assert {
    condition     = [for volume in aws_ebs_volume.voter : volume.id] == ["vol-0123456789abcdef0", "vol-0123456789abcdef0"]
    error_message = "they move to the address of the others"
  }
}
