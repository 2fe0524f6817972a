mock_provider "aws" {
  source = "../../mocks"
}

variables {
  cluster_id = "acme"
  domain     = "flags.example.com"
  zone_id    = "Z0123456789ABCDEFGHIJ"
  regions = {
    us-east-1 = { dns_name = "one.elb.us-east-1.amazonaws.com", zone_id = "Z26RNL4JYFTOTI", alarm = "acme-nobody-serves", stale_alarm = "acme-none-current", public = true, own_name = "east.example.com" }
    eu-west-1 = { dns_name = "two.elb.eu-west-1.amazonaws.com", zone_id = "Z2IFOLAFXWLO4F", alarm = "acme-nobody-serves" }
  }
}

run "clients_come_to_the_nearest_region_that_serves" {
  command = plan
  assert {
    condition = alltrue([for record in aws_route53_record.nearest :
      record.set_identifier == one(record.latency_routing_policy).region && one(record.alias).name == "${record.set_identifier}.ready.flags.example.com"
    ]) && length(aws_route53_record.nearest) == 4
    error_message = "each region has its records"
  }
  assert {
    condition     = { for region, check in aws_route53_health_check.region : region => "${check.cloudwatch_alarm_region} ${check.cloudwatch_alarm_name}" } == { us-east-1 = "us-east-1 acme-nobody-serves", eu-west-1 = "eu-west-1 acme-nobody-serves" }
    error_message = "a region that serves nobody gets no clients"
  }
  assert {
    condition     = length(aws_cloudfront_distribution.config) == 0 && output.endpoints.cdn == null
    error_message = "no CDN without a certificate"
  }
  assert {
    condition     = output.agent_endpoints == "us-east-1=https://east.example.com:443" && output.agents["us-east-1"].MERIDIAN_ENDPOINTS == output.agent_endpoints
    error_message = "agents get each region that has a name"
  }
}

run "the_cdn_keeps_answers_apart_and_not_for_long" {
  variables {
    cdn_certificate_arn = "arn:aws:acm:us-east-1:123456789012:certificate/11111111-2222-3333-4444-555555555555"
  }
  assert {
    condition     = one(one(one(aws_cloudfront_cache_policy.config[0].parameters_in_cache_key_and_forwarded_to_origin).headers_config).headers).items == toset(["Authorization", "Statsig-Api-Key", "Unleash-Client-Spec", "Origin", "Access-Control-Request-Method", "Access-Control-Request-Headers"])
    error_message = "nobody gets what another one's key reads"
  }
  assert {
    condition     = one(one(aws_cloudfront_cache_policy.config[0].parameters_in_cache_key_and_forwarded_to_origin).query_strings_config).query_string_behavior == "all"
    error_message = "nodes get the whole query, and each query has its own answer"
  }
  assert {
    condition     = aws_cloudfront_cache_policy.config[0].min_ttl == 5 && aws_cloudfront_cache_policy.config[0].max_ttl == 5
    error_message = "five seconds"
  }
  assert {
    condition     = aws_cloudfront_distribution.config[0].web_acl_id == aws_wafv2_web_acl.cdn[0].arn && one([for rule in aws_wafv2_web_acl.cdn[0].rule : one(one(rule.statement).rate_based_statement).limit if rule.name == "rate"]) == 20000
    error_message = "one address cannot ask without end"
  }
  assert {
    condition     = one(aws_cloudfront_distribution.config[0].default_cache_behavior[0].function_association).event_type == "viewer-request" && strcontains(aws_cloudfront_function.uncacheable[0].code, output.endpoints.http)
    error_message = "demands are refused before the cache, with the address that serves them"
  }
  assert {
    condition     = alltrue([for record in aws_route53_record.ready : record.health_check_id == aws_route53_health_check.both[record.set_identifier].id]) && [for check in aws_route53_health_check.outside : check.disabled] == [true, false]
    error_message = "a public region is also checked from outside"
  }
}

run "a_cdn_before_an_internal_balancer_is_refused" {
  command = plan
  variables {
    regions             = { us-east-1 = { dns_name = "one", zone_id = "Z26RNL4JYFTOTI", alarm = "acme-nobody-serves", internal = true } }
    cdn_certificate_arn = "arn:aws:acm:us-east-1:123456789012:certificate/11111111-2222-3333-4444-555555555555"
  }
  expect_failures = [var.cdn_certificate_arn]
}

run "bad_input_is_refused" {
  command = plan
  variables {
    domain                 = "flags"
    zone_id                = "flags.example.com"
    cdn_certificate_arn    = "arn:aws:acm:eu-west-1:123456789012:certificate/11111111-2222-3333-4444-555555555555"
    cdn_seconds            = 3600
    requests_per_5_minutes = 5
  }
  expect_failures = [var.domain, var.zone_id, var.cdn_certificate_arn, var.cdn_seconds, var.requests_per_5_minutes]
}

run "no_region_is_refused" {
  command = plan
  variables {
    regions = {}
  }
  expect_failures = [var.regions]
}
