# One name for all regions: clients come to the nearest one that is current. If none is, they come to one that is ready.
# Its provider is in us-east-1, where AWS keeps what is global.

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

# A lost region cannot raise its alarm.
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

resource "aws_route53_health_check" "fresh" {
  for_each                = { for name, region in var.regions : name => region if region.stale_alarm != null }
  type                    = "CLOUDWATCH_METRIC"
  cloudwatch_alarm_name   = each.value.stale_alarm
  cloudwatch_alarm_region = each.key
  # A silent region is not current. That also takes out a lost region that Route 53 cannot check from outside.
  insufficient_data_health_status = "Unhealthy"
  tags                            = merge(local.tags, { Name = "${var.cluster_id} ${each.key} is fresh" })
}

# It repeats the children of `both`, because a calculated check cannot watch another one.
resource "aws_route53_health_check" "current" {
  for_each               = aws_route53_health_check.fresh
  type                   = "CALCULATED"
  child_healthchecks     = [aws_route53_health_check.region[each.key].id, aws_route53_health_check.outside[each.key].id, each.value.id]
  child_health_threshold = 3
  tags                   = merge(local.tags, { Name = "${var.cluster_id} ${each.key} is current" })
}

resource "aws_route53_record" "nearest" {
  #checkov:skip=CKV2_AWS_23:It leads to the records below.
  for_each        = { for pair in setproduct(["grpc", "http"], keys(var.regions)) : join(" ", pair) => { name = pair[0], region = pair[1] } }
  zone_id         = var.zone_id
  name            = "${each.value.name}.${var.domain}"
  type            = "A"
  set_identifier  = each.value.region
  health_check_id = merge(aws_route53_health_check.both, aws_route53_health_check.current)[each.value.region].id

  latency_routing_policy {
    region = each.value.region
  }
  alias {
    name                   = aws_route53_record.ready["${each.value.region} ${each.value.region}"].name
    zone_id                = var.zone_id
    evaluate_target_health = true
  }
}

# Without a majority no region is current, and Route 53 then chooses the nearest of all, even a lost one. So each choice leads to
# a group of these records. Route 53 takes one of weight 0 only while the chosen region is not ready.
resource "aws_route53_record" "ready" {
  #checkov:skip=CKV2_AWS_23:The load balancers are in the module region.
  for_each        = { for pair in setproduct(keys(var.regions), keys(var.regions)) : join(" ", pair) => { chosen = pair[0], region = pair[1] } }
  zone_id         = var.zone_id
  name            = "${each.value.chosen}.ready.${var.domain}"
  type            = "A"
  set_identifier  = each.value.region
  health_check_id = aws_route53_health_check.both[each.value.region].id

  weighted_routing_policy {
    weight = each.value.region == each.value.chosen ? 1 : 0
  }
  alias {
    name                   = var.regions[each.value.region].dns_name
    zone_id                = var.regions[each.value.region].zone_id
    evaluate_target_health = true
  }
}
