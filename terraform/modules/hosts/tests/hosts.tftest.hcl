# Only plans. `check.sh MERIDIAN seeds hosts` applies the module to machines.

variables {
  cluster_id  = "acme"
  package     = "main.tf"
  directory   = "tests/secrets"
  known_hosts = "10.1.0.5 ssh-ed25519 AAAA"
  settings    = { backup = { url = "none" } }
  machine_ids = { "10.1.0.5" = "a", "10.3.0.5" = "b", "10.5.0.5" = "c" }
  regions     = { a = { voters = ["10.1.0.5"] }, b = { voters = ["10.3.0.5"] }, c = { voters = ["10.5.0.5"] } }
}

run "even_the_first_plan_needs_the_secrets" {
  command = plan
  variables {
    directory = "tests"
  }
  expect_failures = [terraform_data.secrets]
}

run "a_new_cluster" {
  command = plan
  assert {
    condition     = output.endpoints == "a=https://10.1.0.5:7400,b=https://10.3.0.5:7400,c=https://10.5.0.5:7400"
    error_message = "an agent gets each node with its region"
  }
  assert {
    condition     = timecmp(timeadd("${local.wanted.certificate_renewal}-01T00:00:00Z", "${184 * 24}h"), plantimestamp()) > 0
    error_message = "each half of a year changes the plan, which renews the certificates"
  }
}

run "no_input_reaches_a_shell_or_a_unit_as_code" {
  command = plan
  variables {
    ssh              = { bastion = "two words" }
    former_addresses = ["-v"]
    settings         = { backup = { url = "file:///var/two words" } }
  }
  expect_failures = [var.ssh, var.former_addresses, var.settings]
}

run "ids_and_a_choice_of_backups_are_required" {
  command = plan
  variables {
    machine_ids = { "10.1.0.5" = "a" }
    settings    = {}
  }
  expect_failures = [var.machine_ids, var.settings]
}

run "backups_need_a_directory_that_the_service_sees" {
  command = plan
  variables {
    settings = { backup = { url = "file:///home/admin/backups" } }
  }
  expect_failures = [var.settings]
}

run "settings_are_merged_key_by_key" {
  command = plan
  variables {
    settings = { backup = { url = "none" }, raft = { election_timeout_max_ms = 900 }, auth = { hide_names = false } }
  }
  assert {
    condition     = local.configuration.raft == { profile = "wan", election_timeout_max_ms = 900 } && !local.configuration.auth.hide_names && !can(local.configuration.backup)
    error_message = "the module's settings and the operator's are both there"
  }
}

run "an_address_is_never_an_option_of_ssh" {
  command = plan
  variables {
    regions = { a = { voters = ["-v"] }, b = { voters = ["10.3.0.5"] }, c = { voters = ["10.5.0.5"] } }
  }
  expect_failures = [var.regions]
}

run "one_machine_has_one_node" {
  command = plan
  variables {
    regions = { a = { voters = ["10.1.0.5"], learners = ["10.3.0.5"] }, b = { voters = ["10.3.0.5"] }, c = { voters = ["10.5.0.5"] } }
  }
  expect_failures = [var.regions]
}

run "text_and_path_are_not_confused" {
  command = plan
  variables {
    known_hosts = "~/.ssh/known_hosts"
    ssh         = { private_key_file = "-----BEGIN" }
  }
  expect_failures = [var.known_hosts, var.ssh]
}
