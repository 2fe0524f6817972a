mock_provider "aws" {
  source = "../../mocks"
}

# As in AWS, but for what AWS decides: quotas, whether a policy suffices, whether a machine comes up.
run "a_region" {
  variables {
    may_be_destroyed = true
    tags             = { Team = "platform" }
    settings         = { backup = { keep_daily = 7 } }
    edges            = { token_secret_arn = "arn:aws:secretsmanager:us-east-1:123456789012:secret:acme-edge-AbCdEf", min = 3 }
  }

  assert {
    condition     = { for name, group in aws_autoscaling_group.voter : name => [group.min_size, group.max_size, one(group.availability_zones)] } == { us-east-1-1 = [1, 1, "us-east-1a"], us-east-1-2 = [1, 1, "us-east-1b"] }
    error_message = "one machine for each voter of this region, each in its zone"
  }
  assert {
    condition     = { for name, interface in aws_network_interface.voter : name => one(interface.private_ips) } == { us-east-1-1 = "10.10.0.16", us-east-1-2 = "10.10.64.16" }
    error_message = "voters keep their addresses"
  }
  assert {
    condition     = alltrue([for group in aws_autoscaling_group.voter : group.health_check_type == "EC2" && length(group.instance_refresh) == 0 && length(coalesce(group.target_group_arns, [])) == 0])
    error_message = "voters are neither killed for lagging, nor replaced together, nor reached by clients"
  }
  assert {
    condition = alltrue(concat(
      [for volume in aws_ebs_volume.voter : volume.encrypted && volume.kms_key_id == aws_kms_key.this.arn],
      [for template in concat(values(aws_launch_template.voter), values(aws_launch_template.reader)) : template.block_device_mappings[0].ebs[0].encrypted == "true"],
    )) && length(aws_ebs_volume.voter) == 2 && length(terraform_data.keeps_disk) == 0
    error_message = "every disk is encrypted"
  }
  assert {
    condition     = alltrue([for template in concat(values(aws_launch_template.voter), values(aws_launch_template.reader)) : template.metadata_options[0].http_tokens == "required"])
    error_message = "machines show their credentials to nobody who merely makes them ask"
  }
  assert {
    condition = toset([
      for rule in concat(values(aws_vpc_security_group_ingress_rule.peers), values(aws_vpc_security_group_ingress_rule.operators), values(aws_vpc_security_group_ingress_rule.balancer), values(aws_vpc_security_group_ingress_rule.edges)) :
      "${rule.from_port}-${rule.to_port} ${rule.cidr_ipv4}" if rule.security_group_id == aws_security_group.voters.id
    ]) == toset(flatten([for subnet in concat(var.topology.regions["us-east-1"].subnets, var.topology.regions["eu-west-1"].subnets) : ["7400-7400 ${subnet}", "7400-7401 ${subnet}"]]))
    error_message = "only nodes and edges reach a voter"
  }
  assert {
    condition     = toset([for rule in aws_vpc_security_group_egress_rule.edges : "${rule.from_port}-${rule.to_port} ${rule.cidr_ipv4}"]) == toset(["7400-7400 10.10.0.16/32", "7400-7400 10.10.64.16/32", "7400-7400 10.30.0.16/32"])
    error_message = "an edge speaks with voters of all regions, and with nobody else"
  }
  assert {
    condition     = { for kind, group in aws_autoscaling_group.reader : kind => [group.min_size, group.max_size] } == { learner = [2, 20], edge = [3, 100] }
    error_message = "both groups have the size that was asked for"
  }
  assert {
    condition     = alltrue([for rule in concat(values(aws_vpc_security_group_ingress_rule.clients), values(aws_vpc_security_group_ingress_rule.http_clients)) : rule.security_group_id == aws_security_group.balancer.id])
    error_message = "clients reach the load balancer alone"
  }
  assert {
    condition     = alltrue([for group in aws_lb_target_group.this : group.health_check[0].path == "/readyz" && group.health_check[0].port == "7403" && group.protocol == "TLS"])
    error_message = "clients are sent to whoever is ready, encrypted, by a check that also passes without a majority"
  }
  assert {
    condition = alltrue([for group in aws_autoscaling_group.reader :
      toset([for hook in group.initial_lifecycle_hook : "${hook.name} ${hook.default_result}"]) == toset(["join ABANDON", "leave CONTINUE"]) && length(group.target_group_arns) > 0
    ])
    error_message = "who serves clients is ready before it counts, and has let go of them before it ends"
  }
  assert {
    condition     = alltrue([for name, alarm in aws_cloudwatch_metric_alarm.this : alarm.alarm_actions == toset([aws_sns_topic.oncall.arn]) && (alarm.treat_missing_data == "breaching" || !contains(["nobody-serves", "few-serve", "no-leader", "stale", "certificates"], name))])
    error_message = "a region that says nothing wakes somebody"
  }
  assert {
    condition = alltrue(flatten([for policy in aws_iam_role_policy.node : [for statement in jsondecode(policy.policy).Statement :
      !contains(statement.Resource, "*") || can(statement.Condition)
    ]])) && alltrue(flatten([for policy in aws_iam_role_policy.node : [for statement in jsondecode(policy.policy).Statement : [for action in statement.Action : !strcontains(action, "*")]]]))
    error_message = "no right for everything, and none on everything without a condition"
  }
  assert {
    condition     = !strcontains(aws_iam_role_policy.node["learner"].policy, "s3:") && !strcontains(aws_iam_role_policy.node["learner"].policy, "ec2:")
    error_message = "learners, which clients reach, touch neither backups nor volumes"
  }
  assert {
    condition     = toset(flatten([for statement in jsondecode(aws_iam_role_policy.node["edge"].policy).Statement : statement.Action if !contains(["Shell", "EncryptLogs"], statement.Sid)])) == toset(["secretsmanager:GetSecretValue", "ssm:GetParameter", "logs:CreateLogStream", "logs:PutLogEvents", "autoscaling:SetInstanceHealth", "cloudwatch:PutMetricData", "autoscaling:CompleteLifecycleAction"])
    error_message = "an edge may get its token and the authorities, report, and say that it is ready or done"
  }
  assert {
    condition = alltrue([for kind in ["learner", "edge"] :
      [for statement in jsondecode(aws_iam_role_policy.node[kind].policy).Statement : statement.Condition.StringEquals["kms:ViaService"] if contains(statement.Resource, aws_kms_key.this.arn)] == ["logs.us-east-1.amazonaws.com"]
    ])
    error_message = "learners and edges may use the key for their logs, and for nothing else"
  }
  assert {
    condition     = !strcontains(aws_iam_role_policy.node["edge"].policy, var.join_token_secret_arn) && !strcontains(aws_iam_role_policy.node["edge"].policy, "acme-learner") && !strcontains(aws_iam_role_policy.node["learner"].policy, "acme-edge")
    error_message = "an edge cannot join the cluster, and no group speaks for another one"
  }
  assert {
    condition     = aws_launch_template.voter["us-east-1-2"].user_data == base64gzip(output.user_data["us-east-1-2"])
    error_message = "the output is what machines get"
  }
  assert {
    condition     = alltrue([for group in aws_autoscaling_group.reader : group.health_check_type == "EC2"])
    error_message = "a drained machine is not ended"
  }
  assert {
    condition     = alltrue([for policy in aws_iam_role_policy.node : strcontains(policy.policy, "ssmmessages:OpenDataChannel")]) && length(setsubtract(["logs", "ssm", "ssmmessages"], keys(aws_vpc_endpoint.service))) == 0
    error_message = "operators get a shell and logs"
  }
  assert {
    condition     = [for kind, policy in aws_iam_role_policy.node : kind if strcontains(policy.policy, var.authority_arn)] == ["voter"]
    error_message = "only voters use the authority of voters"
  }
  assert {
    condition     = alltrue([for template in merge(aws_launch_template.voter, aws_launch_template.reader) : template.block_device_mappings[0].device_name == "/dev/sda1" && alltrue([for it in template.tag_specifications : lookup(it.tags, "Team", "") == "platform"])])
    error_message = "machines have the root device of the image, and the tags"
  }
  assert {
    condition     = alltrue([for rule in aws_vpc_security_group_egress_rule.peers : rule.from_port == 7400 && rule.to_port == 7404]) && alltrue([for rule in aws_vpc_security_group_ingress_rule.balancer : rule.to_port < 7404])
    error_message = "nodes probe each other, and the load balancer does not reach the port of operators"
  }
  assert {
    condition     = aws_cloudwatch_metric_alarm.this["voter-silent"].threshold == 0
    error_message = "one dead voter pages"
  }
  assert {
    condition     = aws_vpc_endpoint.service["acm-pca"].subnet_ids == toset([aws_subnet.nodes[0].id, aws_subnet.nodes[2].id])
    error_message = "an endpoint stands only in the zones that offer it"
  }
  assert {
    condition     = alltrue([for template in aws_launch_template.reader : template.monitoring[0].enabled])
    error_message = "groups see the use of processors every minute"
  }
  assert {
    condition     = length(aws_acm_certificate.own_name) + length(aws_lb_listener_certificate.own_name) == 0 && output.balancer.own_name == null
    error_message = "a region without its own name has only the operator's certificate"
  }
  assert {
    condition     = module.configuration.voters["us-east-1-1"].backup == { url = "s3://${aws_s3_bucket.backups.bucket}/acme", keep_daily = 7 }
    error_message = "a setting for backups keeps their bucket"
  }
}

# The id of a disk is known in a plan only if the disk is there and stays.
run "a_rehearsal_that_is_kept_keeps_its_disks" {
  command = plan
  assert {
    condition     = { for id, volume in aws_ebs_volume.voter : id => volume.id } == { "1001" = "vol-0123456789abcdef0", "1012" = "vol-0123456789abcdef0" }
    error_message = "may_be_destroyed from true to false makes no new disk; by id, so that a lost disk has an empty successor"
  }
  assert {
    condition     = keys(terraform_data.keeps_disk) == ["1001", "1012"] && aws_lb.this.enable_deletion_protection
    error_message = "from then on nothing may be destroyed"
  }
  assert {
    condition     = alltrue([for volume in aws_ebs_volume.voter : volume.final_snapshot])
    error_message = "a disk that is deleted all the same leaves a snapshot"
  }
}

run "a_public_balancer_cannot_become_internal" {
  command = plan
  variables {
    internal_balancer = true
  }
  expect_failures = [aws_lb.this]
}
