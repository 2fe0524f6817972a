# Alarms for the on-call engineer. Each machine reports its node's metrics once a minute, and a silent region raises an alarm.

resource "aws_sns_topic" "oncall" {
  name              = "${var.cluster_id}-oncall"
  kms_master_key_id = aws_kms_key.this.key_id
  tags              = local.tags
}

resource "aws_sns_topic_subscription" "oncall" {
  for_each  = toset(var.oncall_endpoints)
  topic_arn = aws_sns_topic.oncall.arn
  protocol  = "https"
  endpoint  = each.value

  # Makes the apply wait for the confirmation, because an unconfirmed subscription gets no alarm.
  endpoint_auto_confirms          = true
  confirmation_timeout_in_minutes = 5
}

check "alarms_reach_an_engineer" {
  assert {
    condition     = var.may_be_destroyed || length(var.oncall_endpoints) > 0
    error_message = "oncall_endpoints is empty, so the alarms of ${var.region} page no engineer unless you subscribe to the output oncall_topic_arn."
  }
}

resource "aws_cloudwatch_event_rule" "refresh_failed" {
  name = "${var.cluster_id}-refresh-failed"
  tags = local.tags
  event_pattern = jsonencode({
    source      = ["aws.autoscaling"]
    detail-type = ["EC2 Auto Scaling Instance Refresh Failed"]
    detail      = { AutoScalingGroupName = [for group in local.readers : group.name] }
  })
}

locals {
  region_dimensions = { Cluster = var.cluster_id, Region = var.region }
  clients_served    = { LoadBalancer = aws_lb.this.arn_suffix, TargetGroup = aws_lb_target_group.this["grpc"].arn_suffix }

  alarms = {
    nobody-serves = {
      what      = "No learner or edge of this region is ready, so DNS sends its clients to other regions"
      namespace = "AWS/NetworkELB", metric = "HealthyHostCount", dimensions = local.clients_served
      statistic = "Maximum", is = "LessThanThreshold", threshold = 1, minutes = 1, silence = "breaching"
    }
    few-serve = {
      what      = "Fewer learners and edges are ready than the minimum sizes of their groups"
      namespace = "AWS/NetworkELB", metric = "HealthyHostCount", dimensions = local.clients_served
      statistic = "Minimum", is = "LessThanThreshold", threshold = sum([for group in local.readers : group.min]), minutes = 10, silence = "breaching"
    }
    no-leader = {
      what      = "A node of this region knows no leader, so its configs grow stale: `meridian status` shows whether the quorum is lost"
      namespace = "Meridian", metric = "LeaderKnown", dimensions = local.region_dimensions
      statistic = "Minimum", is = "LessThanThreshold", threshold = 1, minutes = 2, silence = "breaching"
    }
    stale = {
      what      = "A node of this region may have missed changes for more than ten seconds: `meridian status` names it"
      namespace = "Meridian", metric = "StalenessSeconds", dimensions = local.region_dimensions
      statistic = "Maximum", is = "GreaterThanThreshold", threshold = 10, minutes = 3, silence = "breaching"
    }
    none-current = {
      what      = "No node of this region is current, so DNS sends its clients to a region that is, if there is one"
      namespace = "Meridian", metric = "StalenessSeconds", dimensions = local.region_dimensions
      statistic = "Minimum", is = "GreaterThanThreshold", threshold = 10, minutes = 1, silence = "breaching"
    }
    light-clients-refused = {
      what      = "Nodes refuse clients that ask for no more than their fair share: `meridian limit show` names the limit"
      namespace = "Meridian", metric = "LightRefusals", dimensions = local.region_dimensions
      statistic = "Maximum", is = "GreaterThanThreshold", threshold = 0, minutes = 5, silence = "notBreaching"
    }
    reads-fail = {
      what      = "A node of this region fails more than 1 % of its reads: see `meridian slo` and `meridian doctor`"
      namespace = "Meridian", metric = "FailedReadsPercent", dimensions = local.region_dimensions
      statistic = "Maximum", is = "GreaterThanThreshold", threshold = 1, minutes = 5, silence = "notBreaching"
    }
    certificates = {
      what      = "A node's certificate expires in less than two days, because its renewal fails: see the log group ${local.prefix}"
      namespace = "Meridian", metric = "CertificateDays", dimensions = local.region_dimensions
      statistic = "Minimum", is = "LessThanThreshold", threshold = 2, minutes = 60, silence = "breaching"
    }
    voter-silent = {
      # A dead voter reports nothing, so the leader reports it, in the leader's region.
      what      = "A voter does not answer the leader: `meridian status` names it"
      namespace = "Meridian", metric = "SilentVoters", dimensions = local.region_dimensions
      statistic = "Maximum", is = "GreaterThanThreshold", threshold = 0, minutes = 10, silence = "notBreaching"
    }
    voter-behind = {
      what      = "A voter lacks more than 1,000 log entries: `meridian status` names it"
      namespace = "Meridian", metric = "VoterLagEntries", dimensions = local.region_dimensions
      statistic = "Maximum", is = "GreaterThanThreshold", threshold = 1000, minutes = 10, silence = "notBreaching"
    }
    disk = {
      what      = "A data disk of this region is more than 80 % full: raise volume_gib"
      namespace = "Meridian", metric = "DiskPercent", dimensions = local.region_dimensions
      statistic = "Maximum", is = "GreaterThanThreshold", threshold = 80, minutes = 5, silence = "notBreaching"
    }
    refresh-failed = {
      what      = "New learners or edges did not start, so the old ones keep serving: see the log group ${local.prefix}"
      namespace = "AWS/Events", metric = "TriggeredRules", dimensions = { RuleName = aws_cloudwatch_event_rule.refresh_failed.name }
      statistic = "Sum", is = "GreaterThanThreshold", threshold = 0, minutes = 1, silence = "notBreaching"
    }
    backups = {
      # Only the leader takes backups, so the other regions report nothing.
      what      = "The newest backup is more than two intervals old: the log of the leader has the cause"
      namespace = "Meridian", metric = "BackupIntervals", dimensions = local.region_dimensions
      statistic = "Maximum", is = "GreaterThanThreshold", threshold = 2, minutes = 5, silence = "notBreaching"
    }
  }
}

resource "aws_cloudwatch_metric_alarm" "this" {
  for_each            = local.alarms
  alarm_name          = "${var.cluster_id}-${each.key}"
  alarm_description   = each.value.what
  namespace           = each.value.namespace
  metric_name         = each.value.metric
  dimensions          = each.value.dimensions
  statistic           = each.value.statistic
  comparison_operator = each.value.is
  threshold           = each.value.threshold
  period              = 60
  evaluation_periods  = each.value.minutes
  treat_missing_data  = each.value.silence
  alarm_actions       = [aws_sns_topic.oncall.arn]
  ok_actions          = [aws_sns_topic.oncall.arn]
  tags                = local.tags
}
