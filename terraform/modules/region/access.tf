# What machines may do in AWS, each kind for itself, and the key of everything that rests on a disk.

locals {
  root = "arn:aws:iam::${var.account_id}:root"

  # With which a machine is let in: where each kind finds it.
  token_secrets = merge({ voter = var.join_token_secret_arn, learner = var.join_token_secret_arn }, var.edges == null ? {} : { edge = var.edges.token_secret_arn })

  # IAM cannot restrict the names in a certificate, so only a second authority keeps a learner from signing as a voter.
  signers = { voter = var.authority_arn, learner = var.learner_authority_arn == null ? var.authority_arn : var.learner_authority_arn }
  may_sign = { for kind, authority in local.signers : kind => [
    {
      Sid      = "SignCertificates"
      Effect   = "Allow"
      Action   = ["acm-pca:IssueCertificate"]
      Resource = [authority]
      # Certificates of nodes, never an authority's.
      Condition = { StringEquals = { "acm-pca:TemplateArn" = local.certificate_template } }
    },
    { Sid = "ReadCertificates", Effect = "Allow", Action = ["acm-pca:GetCertificate"], Resource = [authority] },
  ] }

  # Not AmazonSSMManagedInstanceCore, which may read every parameter of the account.
  may_open_shell = {
    Sid       = "Shell"
    Effect    = "Allow"
    Action    = ["ssm:UpdateInstanceInformation", "ssmmessages:CreateControlChannel", "ssmmessages:CreateDataChannel", "ssmmessages:OpenControlChannel", "ssmmessages:OpenDataChannel"]
    Resource  = ["*"]
    Condition = { StringEquals = { "aws:RequestedRegion" = var.region } }
  }

  log_group_arn = "arn:aws:logs:${var.region}:${var.account_id}:log-group:${local.prefix}"

  may = merge({
    all = [
      { Sid = "Authorities", Effect = "Allow", Action = ["ssm:GetParameter"], Resource = ["arn:aws:ssm:${var.region}:${var.account_id}:parameter${local.prefix}/*"] },
      { Sid = "Logs", Effect = "Allow", Action = ["logs:CreateLogStream", "logs:PutLogEvents"], Resource = ["${local.log_group_arn}:*"] },
      {
        # CloudWatch Logs can use the log group's key on behalf of the caller.
        Sid       = "EncryptLogs"
        Effect    = "Allow"
        Action    = ["kms:Encrypt", "kms:Decrypt", "kms:GenerateDataKey", "kms:DescribeKey"]
        Resource  = [aws_kms_key.this.arn]
        Condition = { StringEquals = { "kms:ViaService" = "logs.${var.region}.amazonaws.com" } }
      },
      {
        Sid       = "Report"
        Effect    = "Allow"
        Action    = ["cloudwatch:PutMetricData"]
        Resource  = ["*"]
        Condition = { StringEquals = { "cloudwatch:namespace" = "Meridian" } }
      },
    ]
    voter = [
      {
        Sid       = "AttachVolume"
        Effect    = "Allow"
        Action    = ["ec2:AttachVolume"]
        Resource  = ["arn:aws:ec2:${var.region}:${var.account_id}:volume/*", "arn:aws:ec2:${var.region}:${var.account_id}:instance/*"]
        Condition = { StringEquals = { "aws:ResourceTag/Cluster" = var.cluster_id } }
      },
      {
        Sid       = "AttachEncrypted"
        Effect    = "Allow"
        Action    = ["kms:CreateGrant"]
        Resource  = [aws_kms_key.this.arn]
        Condition = { Bool = { "kms:GrantIsForAWSResource" = "true" } }
      },
      {
        Sid       = "UseEncrypted"
        Effect    = "Allow"
        Action    = ["kms:Decrypt", "kms:DescribeKey", "kms:GenerateDataKeyWithoutPlaintext", "kms:ReEncryptFrom", "kms:ReEncryptTo"]
        Resource  = [aws_kms_key.this.arn]
        Condition = { StringEquals = { "kms:ViaService" = "ec2.${var.region}.amazonaws.com" } }
      },
      { Sid = "ListBackups", Effect = "Allow", Action = ["s3:ListBucket"], Resource = concat([aws_s3_bucket.backups.arn], local.named_backups[*].bucket) },
      { Sid = "Backups", Effect = "Allow", Action = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"], Resource = concat(["${aws_s3_bucket.backups.arn}/${var.cluster_id}/*"], local.named_backups[*].objects) },
      { Sid = "EncryptBackups", Effect = "Allow", Action = ["kms:GenerateDataKey", "kms:Decrypt"], Resource = [aws_kms_key.this.arn] },
    ]
    }, { for kind, group in local.readers : kind => [
      {
        Sid      = "JoinAndLeave"
        Effect   = "Allow"
        Action   = ["autoscaling:CompleteLifecycleAction", "autoscaling:SetInstanceHealth"]
        Resource = ["arn:aws:autoscaling:${var.region}:${var.account_id}:autoScalingGroup:*:autoScalingGroupName/${group.name}"]
      },
    ]
  })
}

check "learners_cannot_sign_for_voters" {
  assert {
    condition     = var.may_be_destroyed || var.learner_authority_arn != null
    error_message = "A learner in ${var.region} can sign itself a voter's certificate: set learner_authority_arn, or separate_learners in the three-region example. Roll older voters first, because they would refuse the learners."
  }
}

resource "aws_iam_role" "node" {
  for_each             = local.token_secrets
  name                 = "${var.cluster_id}-${each.key}-${var.region}"
  permissions_boundary = var.permissions_boundary_arn
  assume_role_policy = jsonencode({
    Version   = "2012-10-17"
    Statement = [{ Effect = "Allow", Action = "sts:AssumeRole", Principal = { Service = "ec2.amazonaws.com" } }]
  })
  tags = local.tags
}

resource "aws_iam_role_policy" "node" {
  for_each = aws_iam_role.node
  name     = "node"
  role     = each.value.name
  policy = jsonencode({ Version = "2012-10-17", Statement = flatten([
    [{ Sid = "Token", Effect = "Allow", Action = ["secretsmanager:GetSecretValue"], Resource = [local.token_secrets[each.key]] }],
    local.may.all,
    [for kind, statements in local.may_sign : statements if kind == each.key],
    var.shell ? [local.may_open_shell] : [],
    local.may[each.key],
  ]) })
}

resource "aws_iam_instance_profile" "node" {
  for_each = aws_iam_role.node
  name     = each.value.name
  role     = each.value.name
  tags     = local.tags
}

resource "aws_kms_key" "this" {
  description         = "Meridian ${var.cluster_id}: volumes of voters, backups, alarms"
  enable_key_rotation = true
  tags                = local.tags
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [
      { Sid = "Account", Effect = "Allow", Principal = { AWS = local.root }, Action = "kms:*", Resource = "*" },
      {
        Sid       = "Alarms"
        Effect    = "Allow"
        Principal = { Service = "cloudwatch.amazonaws.com" }
        Action    = ["kms:Decrypt", "kms:GenerateDataKey*"]
        Resource  = "*"
        Condition = { StringEquals = { "aws:SourceAccount" = var.account_id } }
      },
      {
        Sid       = "Logs"
        Effect    = "Allow"
        Principal = { Service = "logs.${var.region}.amazonaws.com" }
        Action    = ["kms:Encrypt*", "kms:Decrypt*", "kms:ReEncrypt*", "kms:GenerateDataKey*", "kms:Describe*"]
        Resource  = "*"
        Condition = { ArnEquals = { "kms:EncryptionContext:aws:logs:arn" = local.log_group_arn } }
      },
    ]
  })
}

resource "aws_kms_alias" "this" {
  name          = "alias/${var.cluster_id}"
  target_key_id = aws_kms_key.this.key_id
}
