# Machines that serve clients come and go with the load: learners, which are members of the cluster, and edges, which follow it. A
# machine counts once it has everything, and is gone once it has let go of its readers; a learner has left the cluster then.

locals {
  readers = { for kind, group in { learner = var.learners, edge = var.edges } : kind => {
    name             = "${var.cluster_id}-${kind}"
    security_group   = kind == "edge" ? one(aws_security_group.edges[*].id) : aws_security_group.learners.id
    min              = group.min
    max              = group.max
    instance_type    = group.instance_type
    volume_gib       = group.volume_gib
    cpu_percent      = group.cpu_percent
    fullness_percent = group.fullness_percent
  } if group != null }

  hooks = {
    join  = { transition = "autoscaling:EC2_INSTANCE_LAUNCHING", seconds = 900, otherwise = "ABANDON" }
    leave = { transition = "autoscaling:EC2_INSTANCE_TERMINATING", seconds = 300, otherwise = "CONTINUE" }
  }
}

resource "aws_launch_template" "reader" {
  for_each               = local.readers
  name                   = each.value.name
  image_id               = var.image_id
  instance_type          = each.value.instance_type
  vpc_security_group_ids = [each.value.security_group]
  user_data              = local.packed_user_data[each.key]
  tags                   = local.tags

  iam_instance_profile {
    arn = aws_iam_instance_profile.node[each.key].arn
  }
  # Otherwise the group sees the use of processors only every five minutes.
  monitoring {
    enabled = true
  }
  metadata_options {
    http_endpoint               = "enabled"
    http_tokens                 = "required"
    http_put_response_hop_limit = 1
  }
  block_device_mappings {
    device_name = data.aws_ami.image_id.root_device_name
    ebs {
      volume_type = "gp3"
      volume_size = each.value.volume_gib
      encrypted   = true
    }
  }
  dynamic "tag_specifications" {
    for_each = ["instance", "volume", "network-interface"]
    content {
      resource_type = tag_specifications.value
      tags          = merge(local.tags, { Name = each.value.name, Role = each.key })
    }
  }
}

resource "aws_autoscaling_group" "reader" {
  for_each            = local.readers
  name                = each.value.name
  min_size            = each.value.min
  max_size            = each.value.max
  vpc_zone_identifier = local.node_subnet_ids
  target_group_arns   = [for group in aws_lb_target_group.this : group.arn]
  # Not "ELB", which would end every drained or lagging node. A machine reports its dead daemon itself.
  health_check_type         = "EC2"
  health_check_grace_period = 300
  default_instance_warmup   = 60
  wait_for_capacity_timeout = "0"

  launch_template {
    id      = aws_launch_template.reader[each.key].id
    version = aws_launch_template.reader[each.key].latest_version
  }
  dynamic "initial_lifecycle_hook" {
    for_each = local.hooks
    iterator = hook
    content {
      name                 = hook.key
      lifecycle_transition = hook.value.transition
      heartbeat_timeout    = hook.value.seconds
      default_result       = hook.value.otherwise
    }
  }
  # A new image or configuration: new machines first, then the old ones go.
  instance_refresh {
    strategy = "Rolling"
    preferences {
      min_healthy_percentage = 100
      max_healthy_percentage = 150
    }
  }
  dynamic "tag" {
    for_each = local.tags
    content {
      key                 = tag.key
      value               = tag.value
      propagate_at_launch = tag.key != "Name" && tag.key != "Role"
    }
  }
  lifecycle {
    ignore_changes = [desired_capacity, initial_lifecycle_hook]
  }
  depends_on = [terraform_data.boot_needs]
}

# The initial hooks cover the first machines of a group, but cannot be changed. These can.
resource "aws_autoscaling_lifecycle_hook" "reader" {
  for_each               = { for pair in setproduct(keys(local.readers), keys(local.hooks)) : join(" ", pair) => pair }
  autoscaling_group_name = aws_autoscaling_group.reader[each.value[0]].name
  name                   = each.value[1]
  lifecycle_transition   = local.hooks[each.value[1]].transition
  heartbeat_timeout      = local.hooks[each.value[1]].seconds
  default_result         = local.hooks[each.value[1]].otherwise
}

resource "aws_autoscaling_policy" "reader" {
  for_each               = local.readers
  name                   = "${each.value.name}-cpu"
  autoscaling_group_name = aws_autoscaling_group.reader[each.key].name
  policy_type            = "TargetTrackingScaling"

  target_tracking_configuration {
    target_value = each.value.cpu_percent
    predefined_metric_specification {
      predefined_metric_type = "ASGAverageCPUUtilization"
    }
  }
}

# Idle streams fill a node while its processor rests. A group grows if either policy asks for it, and shrinks only if both do.
resource "aws_autoscaling_policy" "fullness" {
  for_each               = local.readers
  name                   = "${each.value.name}-fullness"
  autoscaling_group_name = aws_autoscaling_group.reader[each.key].name
  policy_type            = "TargetTrackingScaling"

  target_tracking_configuration {
    target_value = each.value.fullness_percent
    customized_metric_specification {
      namespace   = "Meridian"
      metric_name = "FullnessPercent"
      statistic   = "Average"
      metric_dimension {
        name  = "AutoScalingGroupName"
        value = each.value.name
      }
    }
  }

  lifecycle {
    precondition {
      condition     = each.value.fullness_percent >= 1 && each.value.fullness_percent < 100
      error_message = "${each.key}s.fullness_percent is ${each.value.fullness_percent}: set 1 to 99, because a node refuses clients at 100. With 60, two regions have room for the clients of a third."
    }
  }
}
