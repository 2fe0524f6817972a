# One name for all regions: clients come to the nearest one that serves. Its provider is in us-east-1, where AWS keeps what is
# global.

locals {
  tags = merge(var.tags, { Cluster = var.cluster_id })
}

resource "aws_route53_health_check" "region" {
  # The region's own alarm, which knows whether a node is ready.
  for_each                        = var.regions
  type                            = "CLOUDWATCH_METRIC"
  cloudwatch_alarm_name           = each.value.alarm
  cloudwatch_alarm_region         = each.key
  insufficient_data_health_status = "LastKnownStatus"
  tags                            = merge(local.tags, { Name = "${var.cluster_id} ${each.key}" })
}

# A lost region cannot raise its alarm. This check does not ask for freshness: without a quorum no region is fresh, and Route 53
# then answers with all regions, including the lost ones.
resource "aws_route53_health_check" "outside" {
  for_each          = var.regions
  type              = "TCP"
  fqdn              = each.value.dns_name
  port              = 443
  request_interval  = 10
  failure_threshold = 3
  # Route 53 cannot reach a region that admits only some networks. A disabled check counts as healthy.
  disabled = !each.value.public
  tags     = merge(local.tags, { Name = "${var.cluster_id} ${each.key} from outside" })
}

resource "aws_route53_health_check" "both" {
  for_each               = var.regions
  type                   = "CALCULATED"
  child_healthchecks     = [aws_route53_health_check.region[each.key].id, aws_route53_health_check.outside[each.key].id]
  child_health_threshold = 2
  tags                   = merge(local.tags, { Name = "${var.cluster_id} ${each.key} serves" })
}

resource "aws_route53_record" "nearest" {
  #checkov:skip=CKV2_AWS_23:The load balancers are in the module region.
  for_each        = { for pair in setproduct(["grpc", "http"], keys(var.regions)) : join(" ", pair) => { name = pair[0], region = pair[1] } }
  zone_id         = var.zone_id
  name            = "${each.value.name}.${var.domain}"
  type            = "A"
  set_identifier  = each.value.region
  health_check_id = aws_route53_health_check.both[each.value.region].id

  latency_routing_policy {
    region = each.value.region
  }
  alias {
    name                   = var.regions[each.value.region].dns_name
    zone_id                = var.regions[each.value.region].zone_id
    evaluate_target_health = true
  }
}
