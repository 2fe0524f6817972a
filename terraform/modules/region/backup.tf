# Where the leader puts backups while it is in this region. The daemon removes the oldest ones; what is removed stays for a month.

resource "aws_s3_bucket" "backups" {
  #checkov:skip=CKV_AWS_144:Each region of the cluster has all data and a bucket of its own.
  #checkov:skip=CKV_AWS_18:Only the voters' role may read it, and the account's CloudTrail tells who else tried.
  #checkov:skip=CKV2_AWS_62:Nothing waits for a backup. A missing one is an alarm.
  bucket        = local.backups
  force_destroy = var.may_be_destroyed
  tags          = local.tags
}

resource "aws_s3_bucket_versioning" "backups" {
  bucket = aws_s3_bucket.backups.id
  versioning_configuration {
    status = "Enabled"
  }
}

resource "aws_s3_bucket_server_side_encryption_configuration" "backups" {
  bucket = aws_s3_bucket.backups.id
  rule {
    bucket_key_enabled = true
    apply_server_side_encryption_by_default {
      sse_algorithm     = "aws:kms"
      kms_master_key_id = aws_kms_key.this.arn
    }
  }
}

resource "aws_s3_bucket_public_access_block" "backups" {
  bucket                  = aws_s3_bucket.backups.id
  block_public_acls       = true
  block_public_policy     = true
  ignore_public_acls      = true
  restrict_public_buckets = true
}

resource "aws_s3_bucket_policy" "backups" {
  bucket = aws_s3_bucket.backups.id
  policy = jsonencode({
    Version = "2012-10-17"
    Statement = [{
      Sid       = "EncryptedOnTheWay"
      Effect    = "Deny"
      Principal = "*"
      Action    = "s3:*"
      Resource  = [aws_s3_bucket.backups.arn, "${aws_s3_bucket.backups.arn}/*"]
      Condition = { Bool = { "aws:SecureTransport" = "false" } }
    }]
  })
  depends_on = [aws_s3_bucket_public_access_block.backups]
}

resource "aws_s3_bucket_lifecycle_configuration" "backups" {
  bucket = aws_s3_bucket.backups.id
  rule {
    id     = "forget"
    status = "Enabled"
    filter {}
    noncurrent_version_expiration {
      noncurrent_days = 30
    }
    abort_incomplete_multipart_upload {
      days_after_initiation = 1
    }
  }
  depends_on = [aws_s3_bucket_versioning.backups]
}

locals {
  backup_url = try(var.settings.backup.url, "s3://")
  # The voters may also write to the place in S3 that `settings` names.
  named_backups = [for url in regexall("^s3://(([^/]+).*?)/?$", local.backup_url) :
    { bucket = "arn:aws:s3:::${url[1]}", objects = "arn:aws:s3:::${url[0]}/*" }
  ]
  # The bucket's region, if it needs an endpoint here.
  backup_regions = local.own_endpoints ? setsubtract(compact([var.backup_region]), [var.region]) : []
}

# The gateway endpoint leads only to this region's buckets, and nodes have no route to the internet.
resource "aws_vpc_endpoint" "backups" {
  count               = length(local.backup_regions)
  vpc_id              = local.vpc_id
  service_name        = "com.amazonaws.${var.backup_region}.s3"
  service_region      = var.backup_region
  vpc_endpoint_type   = "Interface"
  private_dns_enabled = true
  subnet_ids          = local.node_subnet_ids
  security_group_ids  = [aws_security_group.endpoints.id]
  tags                = local.tags
  dns_options {
    # By default, S3's private names would resolve only for queries from outside the VPC.
    private_dns_only_for_inbound_resolver_endpoint = false
  }
  # Endpoints take addresses at random.
  depends_on = [aws_ec2_subnet_cidr_reservation.voters]
}

check "backup_bucket_can_be_reached" {
  assert {
    condition     = length(local.named_backups) == 0 || !local.own_endpoints || var.backup_region != null
    error_message = "Backups to ${local.backup_url} fail while the leader is in ${var.region}, unless the bucket is there too: set backup_region to the bucket's region."
  }
}

check "backups_can_be_written" {
  assert {
    condition     = can(regex("^(s3://|file:///(tmp|var/lib/meridian)(/|$))", local.backup_url))
    error_message = "Every backup to ${local.backup_url} fails, unless your image adds that directory to ReadWritePaths of meridian.service: leave settings.backup.url out, and backups go to the region's bucket."
  }
}
