mock_provider "aws" {
  source = "../../mocks"
}

run "without_edges_nothing_is_there_for_them" {
  command = plan
  assert {
    condition     = keys(aws_autoscaling_group.reader) == ["learner"] && keys(aws_iam_role.node) == ["learner", "voter"] && length(aws_security_group.edges) == 0
    error_message = "neither a group nor a role nor a way in"
  }
  assert {
    condition     = length(aws_vpc_security_group_ingress_rule.edges) == 0
    error_message = "no rule for edges"
  }
}

run "bad_input_is_refused" {
  command = plan
  variables {
    image_id                 = "latest"
    listener_certificate_arn = null
    authority_arn            = null
    learners                 = { min = 0 }
    edges                    = { token_secret_arn = "edge-token", min = 5, max = 4 }
    operator_networks        = ["0.0.0.0/0"]
    join_token_sha256        = []
    own_name                 = { name = "*.example.com", zone_id = "Z1" }
    internal_balancer        = true
    cdn_prefix_list_id       = "pl-1"
  }
  expect_failures = [
    var.image_id, var.listener_certificate_arn, var.authority_arn, var.learners, var.edges, var.operator_networks, var.join_token_sha256,
    var.own_name, var.internal_balancer,
  ]
}

run "an_unknown_region_is_refused" {
  command = plan
  variables {
    region = "us-west-1"
  }
  expect_failures = [var.region]
}

run "too_little_room_for_the_clients_of_a_lost_region_is_refused" {
  command = plan
  variables {
    learners = { min = 4, max = 5 }
  }
  expect_failures = [var.learners]
}

run "an_internal_balancer_has_no_way_to_the_internet" {
  command = plan
  variables {
    internal_balancer = true
  }
  assert {
    condition     = aws_lb.this.internal && length(aws_internet_gateway.this) == 0 && !output.balancer.public
    error_message = "there is no gateway, and Route 53 does not check from outside"
  }
}

run "a_given_vpc_is_used_as_it_is" {
  command = plan
  variables {
    vpc = { id = "vpc-1", node_subnet_ids = ["subnet-a", "subnet-b", "subnet-c"], balancer_subnet_ids = ["subnet-d", "subnet-e", "subnet-f"], route_table_id = "rtb-1", create_endpoints = false }
  }
  override_data {
    target = data.aws_subnet.given[0]
    values = { vpc_id = "vpc-1", cidr_block = "10.10.0.0/18", availability_zone = "us-east-1a" }
  }
  override_data {
    target = data.aws_subnet.given[1]
    values = { vpc_id = "vpc-1", cidr_block = "10.10.64.0/18", availability_zone = "us-east-1b" }
  }
  override_data {
    target = data.aws_subnet.given[2]
    values = { vpc_id = "vpc-1", cidr_block = "10.10.128.0/18", availability_zone = "us-east-1c" }
  }
  assert {
    condition     = length(aws_vpc.this) + length(aws_subnet.nodes) + length(aws_default_security_group.none) + length(aws_route.internet) + length(aws_vpc_endpoint.service) == 0
    error_message = "the module makes no network, and leaves the default group alone"
  }
  assert {
    condition     = aws_network_interface.voter["us-east-1-2"].subnet_id == "subnet-b" && aws_lb.this.subnets == toset(var.vpc.balancer_subnet_ids) && keys(aws_vpc_security_group_egress_rule.https) == ["learners", "voters"]
    error_message = "machines stand in the given subnets, and reach AWS from there"
  }
}

run "a_cdn_leaves_the_http_port_open_and_names_its_clients" {
  command = plan
  variables {
    cdn_prefix_list_id = "pl-1"
    trust_cdn          = true
    settings           = { drain = { window_ms = 90500 }, network = { http = { deny = ["203.0.113.0/24"] } } }
  }
  override_data {
    target = data.aws_ec2_managed_prefix_list.cdn[0]
    values = { entries = [{ cidr = "198.51.100.0/24", description = "" }, { cidr = "192.0.2.0/24", description = "" }] }
  }
  assert {
    condition     = keys(aws_vpc_security_group_ingress_rule.http_clients) == ["0.0.0.0/0"] && length(aws_security_group.cdn) == 1
    error_message = "clients still reach the HTTP port, for ID lists and events"
  }
  assert {
    condition     = jsondecode(local.machines.learner.configuration).network.http == { deny = ["203.0.113.0/24"], forwarded_from = ["192.0.2.0/24", "198.51.100.0/24"] }
    error_message = "learners believe the CDN, and keep their other settings"
  }
  assert {
    condition     = alltrue([for group in aws_lb_target_group.this : !group.target_health_state[0].enable_unhealthy_connection_termination && group.target_health_state[0].unhealthy_draining_interval == 111])
    error_message = "the load balancer keeps the connections of a node for the whole drain"
  }
}

run "the_http_port_can_be_left_to_the_cdn" {
  command = plan
  variables {
    cdn_prefix_list_id   = "pl-1"
    http_client_networks = []
  }
  assert {
    condition     = length(aws_vpc_security_group_ingress_rule.http_clients) == 0 && length(aws_vpc_security_group_ingress_rule.cdn) == 1 && !can(jsondecode(local.machines.learner.configuration).network)
    error_message = "only the CDN reaches the HTTP port, and nodes do not believe it unasked"
  }
}

run "no_pager_and_a_shared_authority_give_warnings" {
  command = plan
  variables {
    oncall_endpoints      = []
    learner_authority_arn = null
  }
  expect_failures = [check.alarms_reach_an_engineer, check.learners_cannot_sign_for_voters]
}

run "voters_may_write_to_a_named_bucket" {
  command = plan
  variables {
    settings      = { backup = { url = "s3://vault/flags/acme/" } }
    backup_region = "us-east-1"
  }
  assert {
    condition     = length(aws_vpc_endpoint.backups) == 0
    error_message = "the gateway endpoint reaches a bucket of this region"
  }
  assert {
    condition     = local.named_backups == [{ bucket = "arn:aws:s3:::vault", objects = "arn:aws:s3:::vault/flags/acme/*" }]
    error_message = "the right covers the named prefix, and no more"
  }
}

run "a_bucket_in_another_region_gets_an_endpoint" {
  command = plan
  variables {
    settings      = { backup = { url = "s3://vault/acme" } }
    backup_region = "eu-west-1"
  }
  assert {
    condition     = aws_vpc_endpoint.backups[0].service_name == "com.amazonaws.eu-west-1.s3" && aws_vpc_endpoint.backups[0].service_region == "eu-west-1"
    error_message = "the endpoint leads to S3 in the bucket's region"
  }
}

run "a_bucket_without_its_region_gives_a_warning" {
  command = plan
  variables {
    settings = { backup = { url = "s3://vault/acme" } }
  }
  expect_failures = [check.backup_bucket_can_be_reached]
}

run "a_directory_for_backups_gives_a_warning" {
  command = plan
  variables {
    settings = { backup = { url = "file:///var/backups/meridian" } }
  }
  expect_failures = [check.backups_can_be_written]
}
