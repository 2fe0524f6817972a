# A group of one machine for each voter. One that dies comes back at the same address, with the same data and the same id: for
# the cluster that is a restart. Nothing here replaces two at once, and nothing scales them.

resource "aws_network_interface" "voter" {
  for_each        = local.voters
  subnet_id       = local.node_subnet_ids[index(local.here.zones, each.value.zone)]
  private_ips     = [each.value.address]
  security_groups = [aws_security_group.voters.id]
  tags            = merge(local.tags, { Name = "${var.cluster_id}-${each.key}" })
}

locals {
  # By id: a voter that lost its disk gets an empty one.
  volumes    = { for name, voter in local.voters : voter.node_id => merge(voter, { name = name }) }
  volume_ids = { for id, volume in aws_ebs_volume.voter : id => volume.id }
}

resource "aws_ebs_volume" "voter" {
  for_each          = local.volumes
  availability_zone = each.value.zone
  type              = "gp3"
  size              = var.voter.volume_gib
  encrypted         = true
  kms_key_id        = aws_kms_key.this.arn
  tags              = merge(local.tags, { Name = "${var.cluster_id}-${each.value.name}" })
  # For a module block that is removed, which also removes the guard below.
  final_snapshot = true

  lifecycle {
    # The provider answers a change with a modification of the volume, which AWS may refuse. So a rehearsal's disks need it from
    # the start, and those of the first release stay without it.
    ignore_changes = [final_snapshot]
  }
}

# Refuses every plan that would delete a voter's disk: `terraform destroy`, another zone, a voter that left the topology. It is
# not part of the disk, because `prevent_destroy` cannot be a variable: may_be_destroyed would have to choose between two
# resources, and changing it would delete the disks of one and make empty ones in the other.
resource "terraform_data" "keeps_disk" {
  for_each         = var.may_be_destroyed ? {} : local.volumes
  triggers_replace = aws_ebs_volume.voter[each.key].id

  lifecycle {
    prevent_destroy = true
  }
}

# Refuses every plan that would end the machines of voters, which Terraform does all at once: another network, VPC or cluster_id.
resource "terraform_data" "keeps_machine" {
  for_each         = var.may_be_destroyed ? {} : local.voters
  triggers_replace = [aws_network_interface.voter[each.key].id, aws_autoscaling_group.voter[each.key].id]

  lifecycle {
    prevent_destroy = true
  }
}

# Clusters with may_be_destroyed had their disks at this address.
moved {
  from = aws_ebs_volume.disposable
  to   = aws_ebs_volume.voter
}

# Where a change of may_be_destroyed broke off, there are disks at both addresses and these cannot move. One of them has the data.
removed {
  from = aws_ebs_volume.disposable

  lifecycle {
    destroy = false
  }
}

resource "aws_launch_template" "voter" {
  for_each      = local.voters
  name          = "${var.cluster_id}-${each.key}"
  image_id      = var.image_id
  instance_type = var.voter.instance_type
  user_data     = local.packed_user_data[each.key]
  tags          = local.tags

  iam_instance_profile {
    arn = aws_iam_instance_profile.node["voter"].arn
  }
  network_interfaces {
    device_index         = 0
    network_interface_id = aws_network_interface.voter[each.key].id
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
      encrypted   = true
    }
  }
  dynamic "tag_specifications" {
    for_each = ["instance", "volume"]
    content {
      resource_type = tag_specifications.value
      tags          = merge(local.tags, { Name = "${var.cluster_id}-${each.key}", Role = "voter" })
    }
  }
}

resource "aws_autoscaling_group" "voter" {
  for_each         = local.voters
  name             = "${var.cluster_id}-${each.key}"
  min_size         = 1
  max_size         = 1
  desired_capacity = 1
  # Not the subnet: the template brings the network interface, which has one.
  availability_zones = [each.value.zone]
  # The machine's health alone. A voter that lags is needed, not killed.
  health_check_type         = "EC2"
  wait_for_capacity_timeout = "0"

  launch_template {
    id      = aws_launch_template.voter[each.key].id
    version = aws_launch_template.voter[each.key].latest_version
  }
  dynamic "tag" {
    for_each = local.tags
    content {
      key                 = tag.key
      value               = tag.value
      propagate_at_launch = tag.key != "Name" && tag.key != "Role"
    }
  }
  depends_on = [terraform_data.boot_needs]
}
