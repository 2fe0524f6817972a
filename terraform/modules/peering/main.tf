# The way between the nodes of two regions. Terraform cannot repeat a module over providers, so each pair takes a block.

resource "aws_vpc_peering_connection" "this" {
  provider    = aws.one
  vpc_id      = var.one.vpc_id
  peer_vpc_id = var.other.vpc_id
  peer_region = var.other.region
  tags        = merge(var.tags, { Name = "${var.one.region} ${var.other.region}" })
}

resource "aws_vpc_peering_connection_accepter" "this" {
  provider                  = aws.other
  vpc_peering_connection_id = aws_vpc_peering_connection.this.id
  auto_accept               = true
  tags                      = merge(var.tags, { Name = "${var.one.region} ${var.other.region}" })
}

resource "aws_route" "one" {
  provider                  = aws.one
  route_table_id            = var.one.route_table_id
  destination_cidr_block    = var.other.cidr
  vpc_peering_connection_id = aws_vpc_peering_connection_accepter.this.id
}

resource "aws_route" "other" {
  provider                  = aws.other
  route_table_id            = var.other.route_table_id
  destination_cidr_block    = var.one.cidr
  vpc_peering_connection_id = aws_vpc_peering_connection_accepter.this.id
}
