output "balancer" {
  description = "Where clients of this region are served, and the alarm that fires when no node serves them: for the module global."
  value = {
    dns_name = aws_lb.this.dns_name
    zone_id  = aws_lb.this.zone_id
    alarm    = aws_cloudwatch_metric_alarm.this["nobody-serves"].alarm_name
  }
}

output "network" {
  description = "The region's network and the route table of its nodes: for the module peering."
  value = {
    region         = var.region
    vpc_id         = aws_vpc.this.id
    cidr           = aws_vpc.this.cidr_block
    route_table_id = aws_route_table.nodes.id
  }
}

output "oncall_topic_arn" {
  description = "Topic of all alarms."
  value       = aws_sns_topic.oncall.arn
}

output "user_data" {
  description = "What each voter, and any learner or edge, is told when it starts for the first time. Holds no secret."
  value       = local.user_data

  precondition {
    condition     = alltrue([for text in local.user_data : length(text) < 16384])
    error_message = "AWS takes 16,384 bytes of user data, and ${join(", ", [for name, text in local.user_data : "${name} has ${length(text)}" if length(text) >= 16384])}: leave some of the settings out."
  }
}
