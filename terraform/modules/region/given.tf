# Checks what the operator provides. An apply does not wait for machines, so it would not notice these mistakes.

locals {
  # From variables alone, because Terraform postpones a check that depends on a new resource until the apply.
  instance_types = { for kind, group in { voter = length(local.voters) == 0 ? null : var.voter, learner = var.learners, edge = var.edges } :
    kind => group.instance_type if group != null
  }
}

data "aws_ami" "image_id" {
  #checkov:skip=CKV_AWS_386:The image is found by its id, not by a name.
  include_deprecated = true
  filter {
    name   = "image-id"
    values = [var.image_id]
  }
}

data "aws_ec2_instance_type" "this" {
  for_each      = local.instance_types
  instance_type = each.value

  lifecycle {
    postcondition {
      condition     = contains(self.supported_architectures, data.aws_ami.image_id.architecture)
      error_message = "The image ${var.image_id} is for ${data.aws_ami.image_id.architecture}, and the ${each.key}s' ${each.value} runs ${join(" or ", self.supported_architectures)}: build the image for that architecture, or set another instance_type."
    }
  }
}

# A voter can only come back in the zone of its disk.
data "aws_ec2_instance_type_offerings" "voter" {
  location_type = "availability-zone"
  filter {
    name   = "instance-type"
    values = [var.voter.instance_type]
  }

  lifecycle {
    postcondition {
      condition     = alltrue([for voter in local.voters : contains(self.locations, voter.zone)])
      error_message = "AWS does not offer ${var.voter.instance_type} in ${join(", ", setsubtract(values(local.voters)[*].zone, self.locations))}: set another voter.instance_type, or choose other zones for a new region."
    }
  }
}

# Reads the description of each secret, never its value.
data "aws_secretsmanager_secret" "token_must_exist" {
  for_each = { for kind, arn in local.token_secrets : kind => arn if kind != "learner" }
  arn      = each.value
}

data "aws_ec2_managed_prefix_list" "cdn" {
  count = var.trust_cdn ? 1 : 0
  id    = var.cdn_prefix_list_id
}

data "aws_subnet" "given" {
  count = local.own_vpc ? 0 : 3
  id    = var.vpc.node_subnet_ids[count.index]

  lifecycle {
    postcondition {
      condition     = self.vpc_id == var.vpc.id && self.cidr_block == local.here.subnets[count.index] && self.availability_zone == local.here.zones[count.index]
      error_message = "${self.id} is ${self.cidr_block} in ${self.availability_zone} of ${self.vpc_id}, but nodes are expected at ${local.here.subnets[count.index]} in ${local.here.zones[count.index]} of ${var.vpc.id}, so they could not be reached: list the topology's zones and subnets in the order of vpc.node_subnet_ids."
    }
  }
}
