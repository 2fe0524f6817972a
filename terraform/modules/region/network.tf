# Nodes have no way to the internet, and need none: what they use of AWS is reached from within.

locals {
  own_vpc             = var.vpc == null
  own_gateway         = local.own_vpc && !var.internal_balancer
  own_endpoints       = local.own_vpc ? true : var.vpc.create_endpoints
  vpc_id              = local.own_vpc ? aws_vpc.this[0].id : var.vpc.id
  node_subnet_ids     = local.own_vpc ? aws_subnet.nodes[*].id : var.vpc.node_subnet_ids
  balancer_subnet_ids = local.own_vpc ? aws_subnet.balancer[*].id : var.vpc.balancer_subnet_ids
  route_table_id      = local.own_vpc ? aws_route_table.nodes[0].id : var.vpc.route_table_id

  services = concat(["acm-pca", "autoscaling", "ec2", "logs", "monitoring", "secretsmanager", "ssm"], var.shell ? ["ssmmessages"] : [])
  # In each subnet AWS keeps 5 addresses, voters have 16, and each endpoint takes one.
  free_addresses = sum([for subnet in local.here.subnets : pow(2, 32 - split("/", subnet)[1]) - 5 - 16 - length(local.services) - length(local.backup_regions)])
  most_readers   = var.learners.max + try(var.edges.max, 0)
}

resource "aws_vpc" "this" {
  #checkov:skip=CKV2_AWS_11:Flow logs are for the account to decide, by its own rules on keeping them: the output network.vpc_id is there for that.
  #checkov:skip=CKV2_AWS_12:It does, in aws_default_security_group.none.
  count                = local.own_vpc ? 1 : 0
  cidr_block           = local.here.network
  enable_dns_support   = true
  enable_dns_hostnames = true
  tags                 = merge(local.tags, { Name = var.cluster_id })
}

# Without rules: a machine without a group of its own reaches nothing.
resource "aws_default_security_group" "none" {
  count  = local.own_vpc ? 1 : 0
  vpc_id = local.vpc_id
  tags   = local.tags
}

resource "aws_subnet" "nodes" {
  count             = local.own_vpc ? 3 : 0
  vpc_id            = local.vpc_id
  availability_zone = local.here.zones[count.index]
  cidr_block        = local.here.subnets[count.index]
  tags              = merge(local.tags, { Name = "${var.cluster_id}-nodes-${local.here.zones[count.index]}" })
}

# Addresses of voters are fixed: a learner that got one by chance would keep a voter from coming back.
resource "aws_ec2_subnet_cidr_reservation" "voters" {
  count            = 3
  subnet_id        = local.node_subnet_ids[count.index]
  reservation_type = "explicit"
  cidr_block       = "${cidrhost(local.here.subnets[count.index], 16)}/28"

  lifecycle {
    precondition {
      condition     = local.free_addresses >= local.most_readers
      error_message = "The subnets of ${var.region} have room for ${local.free_addresses} learners and edges, and the groups may grow to ${local.most_readers}: lower learners.max or edges.max, or give a new region a larger network."
    }
  }
}

resource "aws_subnet" "balancer" {
  count             = local.own_vpc ? 3 : 0
  vpc_id            = local.vpc_id
  availability_zone = local.here.zones[count.index]
  cidr_block        = cidrsubnet(cidrsubnet(local.here.network, 2, 3), 2, count.index)
  tags              = merge(local.tags, { Name = "${var.cluster_id}-balancer-${local.here.zones[count.index]}" })
}

resource "aws_internet_gateway" "this" {
  count  = local.own_gateway ? 1 : 0
  vpc_id = local.vpc_id
  tags   = local.tags
}

resource "aws_route_table" "balancer" {
  count  = local.own_gateway ? 1 : 0
  vpc_id = local.vpc_id
  tags   = merge(local.tags, { Name = "${var.cluster_id}-balancer" })
}

resource "aws_route" "internet" {
  count                  = local.own_gateway ? 1 : 0
  route_table_id         = aws_route_table.balancer[0].id
  destination_cidr_block = "0.0.0.0/0"
  gateway_id             = aws_internet_gateway.this[0].id
}

# An internal load balancer shares the routes of the nodes, so that one route to the clients' network serves both.
resource "aws_route_table_association" "balancer" {
  count          = local.own_vpc ? 3 : 0
  subnet_id      = aws_subnet.balancer[count.index].id
  route_table_id = local.own_gateway ? aws_route_table.balancer[0].id : local.route_table_id
}

# The ways to the other regions are added by the module peering.
resource "aws_route_table" "nodes" {
  count  = local.own_vpc ? 1 : 0
  vpc_id = local.vpc_id
  tags   = merge(local.tags, { Name = "${var.cluster_id}-nodes" })
}

resource "aws_route_table_association" "nodes" {
  count          = local.own_vpc ? 3 : 0
  subnet_id      = local.node_subnet_ids[count.index]
  route_table_id = local.route_table_id
}

resource "aws_vpc_endpoint" "s3" {
  count             = local.own_endpoints ? 1 : 0
  vpc_id            = local.vpc_id
  service_name      = "com.amazonaws.${var.region}.s3"
  vpc_endpoint_type = "Gateway"
  route_table_ids   = [local.route_table_id]
  tags              = local.tags
}

data "aws_vpc_endpoint_service" "this" {
  for_each     = toset(local.own_endpoints ? local.services : [])
  service_name = "com.amazonaws.${var.region}.${each.key}"

  lifecycle {
    postcondition {
      condition     = length(setintersection(self.availability_zones, local.here.zones)) > 0
      error_message = "AWS offers the endpoint of ${each.key} only in ${join(", ", self.availability_zones)}: choose one of these zones for a new region."
    }
  }
}

# Some zones lack a service, such as Private CA. Their machines use its endpoint in another zone.
resource "aws_vpc_endpoint" "service" {
  for_each            = data.aws_vpc_endpoint_service.this
  vpc_id              = local.vpc_id
  service_name        = each.value.service_name
  vpc_endpoint_type   = "Interface"
  private_dns_enabled = true
  subnet_ids          = matchkeys(local.node_subnet_ids, local.here.zones, each.value.availability_zones)
  security_group_ids  = [aws_security_group.endpoints.id]
  tags                = local.tags
  # Endpoints take addresses at random.
  depends_on = [aws_ec2_subnet_cidr_reservation.voters]
}
