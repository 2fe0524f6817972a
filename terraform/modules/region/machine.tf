# The user data of each machine. It holds no secret and no authority: machines fetch those.

locals {
  certificate_template = "arn:aws:acm-pca:::template/EndEntityCertificate/V1"

  # The filter of the gRPC port also guards the listener for SDKs, unless that has its own.
  sdk_filters = join("\n", [for list, networks in try(var.settings.network.grpc, {}) :
    "MERIDIAN_NETWORK__SDK_GRPC__${upper(list)}=${join(",", networks)}" if length(networks) > 0 && !can(var.settings.network.sdk_grpc)
  ])

  # The load balancer keeps the addresses of clients, so the CDN is the only proxy. Voters do not get its addresses,
  # because those change.
  cdn_settings = [for list in data.aws_ec2_managed_prefix_list.cdn : {
    network = merge(try(var.settings.network, {}), {
      http = merge(try(var.settings.network.http, {}), {
        forwarded_from = concat(try(var.settings.network.http.forwarded_from, []), sort(list.entries[*].cidr))
      })
    })
  }]

  machines = merge(
    { for name, voter in local.voters : name => {
      configuration = jsonencode(module.configuration.voters[name])
      settings      = { ROLE = "voter", NODE_ID = voter.node_id, VOLUME = local.volume_ids[voter.node_id] }
      verbs         = ["logs", "start"]
    } },
    { for kind, group in local.readers : kind => {
      configuration = jsonencode(merge({ learner = module.configuration.learners, edge = module.configuration.edges }[kind][var.region], one(local.cdn_settings)))
      settings      = { ROLE = kind, GROUP = group.name, OPERATOR_PORT = local.ports.operator, SDK_FILTERS = local.sdk_filters }
      verbs         = ["logs", "start", "join", "watch"]
    } },
  )

  environments = { for name, machine in local.machines : name => merge(machine.settings, {
    NAME                 = name
    CLUSTER              = var.cluster_id
    REGION               = var.region
    TOKEN_SECRET         = local.token_secrets[machine.settings.ROLE]
    PARAMETERS           = local.prefix
    LOG_GROUP            = aws_cloudwatch_log_group.this.name
    CERTIFICATE_TEMPLATE = local.certificate_template
    BACKUP_INTERVAL_MS   = try(var.settings.backup.interval_ms, 3600000)
  }) }

  common_files = merge(
    { for target, source in {
      "/usr/local/bin/meridian-machine"               = "machine.sh"
      "/usr/local/bin/meridian-send-logs"             = "send_logs.py"
      "/etc/systemd/system/meridian-machine@.service" = "meridian-machine@.service"
      # Copies of the package's files, so that this directory works without the rest of the repository.
      "/etc/systemd/system/meridian.service" = "meridian.service"
      "/etc/sysusers.d/meridian.conf"        = "sysusers.conf"
    } : target => file("${path.module}/machine/${source}") },
    { for verb, seconds in { certificates = 300, report = 60 } : "/etc/systemd/system/meridian-${verb}.timer" => <<-UNIT
      [Timer]
      Unit=meridian-machine@${verb}.service
      OnActiveSec=30
      OnUnitActiveSec=${seconds}
      RandomizedDelaySec=${verb == "report" ? 0 : seconds}
      AccuracySec=1ms
    UNIT
    },
  )

  files = { for name, machine in local.machines : name => merge(local.common_files, {
    "/etc/meridian/node.json"   = machine.configuration
    "/etc/meridian/machine.env" = join("", [for key, value in local.environments[name] : "${key}='${value}'\n"])

    "/etc/systemd/system/meridian.service.d/aws.conf" = <<-UNIT
      [Unit]
      ${machine.settings.ROLE == "voter" ? "AssertPathIsMountPoint=/var/lib/meridian" : ""}
      [Service]
      ExecStart=
      ExecStart=meridian ${machine.settings.ROLE == "edge" ? "edge" : "serve"} --config /etc/meridian/node.json
    UNIT
  }) }

  # JSON is YAML, and quotes any content.
  user_data = { for name, machine in local.machines : name => format("#cloud-config\n%s\n", jsonencode({
    write_files = [for path, content in local.files[name] : {
      path        = path
      permissions = startswith(path, "/usr/local/bin/") ? "0755" : "0644"
      # Git on Windows may check files out with CRLF, which bash does not read.
      content = replace(content, "\r\n", "\n")
    }]
    runcmd = [concat(["systemctl", "enable", "--now", "--no-block"], formatlist("meridian-machine@%s.service", machine.verbs))]
  })) }
  packed_user_data = { for name, text in local.user_data : name => base64gzip(text) }
}

# Running machines read these every five to ten minutes, so a new region or authority needs no new machine.
resource "aws_ssm_parameter" "authorities" {
  #checkov:skip=CKV2_AWS_34:Certificates and names of authorities are public.
  #checkov:skip=CKV_AWS_337:As above.
  for_each = {
    "signer/voter"     = local.signers.voter
    "signer/learner"   = local.signers.learner
    "trusted/voters"   = join("\n", var.authority_certificates)
    "trusted/learners" = coalesce(join("\n", var.learner_authority_certificates), "none")
  }
  name           = "${local.prefix}/${each.key}"
  type           = "String"
  tier           = "Intelligent-Tiering"
  insecure_value = each.value
  tags           = local.tags

  lifecycle {
    precondition {
      condition     = length(each.value) <= 8192
      error_message = "The certificates for ${each.key} have ${length(each.value)} bytes, and a parameter takes 8,192: remove authorities that no longer sign."
    }
  }
}

resource "aws_cloudwatch_log_group" "this" {
  #checkov:skip=CKV_AWS_338:log_days decides. The audit log is in the cluster.
  name              = local.prefix
  retention_in_days = var.log_days
  kms_key_id        = aws_kms_key.this.arn
  tags              = local.tags
}

# Groups wait for this, because an endpoint takes minutes and a machine boots in seconds.
resource "terraform_data" "boot_needs" {
  depends_on = [
    aws_iam_role_policy.node, aws_ssm_parameter.authorities, aws_route_table_association.nodes,
    aws_ec2_subnet_cidr_reservation.voters, aws_vpc_endpoint.service, aws_vpc_security_group_egress_rule.https,
    aws_vpc_security_group_ingress_rule.endpoints, aws_vpc_security_group_egress_rule.endpoints,
    aws_vpc_security_group_ingress_rule.peers, aws_vpc_security_group_egress_rule.peers, aws_vpc_security_group_egress_rule.edges,
  ]
}
