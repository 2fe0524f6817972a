# The door for clients: TLS with a certificate that they trust, and behind it TLS again, to the nodes that are ready.

locals {
  listeners = {
    grpc = { port = 443, alpn = "HTTP2Only" }
    http = { port = 8443, alpn = "HTTP2Optional" }
  }
}

resource "aws_lb" "this" {
  #checkov:skip=CKV_AWS_91:Nodes count requests and name the clients that they refuse. A log of each connection would be a needless record of users.
  #checkov:skip=CKV_AWS_152:It has, unless cross_zone says otherwise.
  #checkov:skip=CKV_AWS_150:It has, unless may_be_destroyed says otherwise.
  name                             = "${var.cluster_id}-clients"
  load_balancer_type               = "network"
  internal                         = var.internal_balancer
  subnets                          = local.balancer_subnet_ids
  security_groups                  = concat([aws_security_group.balancer.id], aws_security_group.cdn[*].id)
  enable_cross_zone_load_balancing = var.cross_zone
  enable_deletion_protection       = !var.may_be_destroyed
  tags                             = local.tags
  depends_on                       = [aws_route.internet]

  # A replacement would delete the listeners first, and then fail at the deletion protection.
  lifecycle {
    ignore_changes = [internal]
    postcondition {
      condition     = self.internal == var.internal_balancer
      error_message = "AWS cannot make the load balancer of ${var.region} ${var.internal_balancer ? "internal" : "public"}: set internal_balancer back, or replace the load balancer as docs/operations/aws-runbook.md shows."
    }
  }
}

resource "aws_lb_target_group" "this" {
  for_each             = local.listeners
  name                 = "${var.cluster_id}-${each.key}"
  vpc_id               = local.vpc_id
  port                 = local.ports[each.key]
  protocol             = "TLS"
  preserve_client_ip   = true
  deregistration_delay = 30
  tags                 = local.tags

  # A draining node fails its checks, and the default would then reset all streams that it is ending one by one.
  # The margin covers stalled streams and the last requests.
  target_health_state {
    enable_unhealthy_connection_termination = false
    unhealthy_draining_interval             = ceil(try(var.settings.drain.window_ms, 10000) / 1000) + 20
  }

  # Not /healthz: without a majority all targets would fail it, and AWS then sends clients to all of them, even to dead ones.
  # The admin port answers, because clients can use up the connections of the HTTP port.
  health_check {
    protocol            = "HTTPS"
    port                = local.ports.admin
    path                = "/readyz"
    matcher             = "200"
    interval            = 5
    timeout             = 3
    healthy_threshold   = 2
    unhealthy_threshold = 2
  }
}

resource "aws_lb_listener" "this" {
  for_each          = local.listeners
  load_balancer_arn = aws_lb.this.arn
  port              = each.value.port
  protocol          = "TLS"
  ssl_policy        = "ELBSecurityPolicy-TLS13-1-2-2021-06"
  alpn_policy       = each.value.alpn
  certificate_arn   = var.listener_certificate_arn
  tags              = local.tags

  default_action {
    type             = "forward"
    target_group_arn = aws_lb_target_group.this[each.key].arn
  }
}

# Terraform would delete this target group of 0.7.0 first, and then fail to detach the Auto Scaling groups from it.
removed {
  from = aws_lb_target_group.ready

  lifecycle {
    destroy = false
  }
}
