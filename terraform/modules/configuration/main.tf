# What the daemon of each node is told. JSON, since Terraform can read that back.

locals {
  common = {
    cluster_id = var.cluster_id
    data_dir   = var.data_dir
    listen     = { grpc = "0.0.0.0:7400", peer = "0.0.0.0:7401", http = "0.0.0.0:7402", admin = "0.0.0.0:7403" }
    auth       = { operator_token_sha256 = var.operator_token_sha256 }
    # Founders need them too, to ask whether they are still members.
    join = { token_sha256 = var.join_token_sha256, seeds = [for voter in var.voters : "${voter.address}:7401"] }
    # Beside the configuration. They get there when the machine starts.
    tls      = { certificate_file = "public.pem", key_file = "public-key.pem" }
    peer_tls = { certificate_file = "peer.pem", key_file = "peer-key.pem", ca_file = "ca.pem" }
    # Those that began the cluster, also if they have lost their disks since: the same list on every node.
    founders = [for voter in var.voters : {
      node_id = voter.founder_id
      region  = voter.region
      zone    = voter.zone
      peer    = "${voter.address}:7401"
      grpc    = "${voter.address}:7400"
    }]
  }
  with_settings = merge(local.common, { for table, keys in var.settings : table => merge(try(local.common[table], {}), keys) })

  voters = { for name, voter in var.voters : name => merge(local.with_settings, {
    node_id   = voter.node_id
    region    = voter.region
    zone      = voter.zone
    role      = "voter"
    advertise = { grpc = "${voter.address}:7400", peer = "${voter.address}:7401" }
  }) }
  learners = { for region in var.learner_regions : region => merge(local.with_settings, {
    region = region
    role   = "learner"
    # Its machine is replaced by another one, under another id. Long enough for one that starts again.
    join = merge({ forget_after_ms = 900000 }, local.with_settings.join)
  }) }

  # What an edge knows of it: it serves as nodes do, and has no part in the cluster.
  serving = ["auth", "bundle", "events", "freshness", "http", "limits", "log", "metrics", "network", "telemetry", "tls"]
  edges = { for region in var.edge_regions : region => merge({ for table, keys in local.with_settings : table => keys if contains(local.serving, table) }, {
    cluster_id = var.cluster_id
    data_dir   = var.data_dir
    region     = region
    listen     = { for name, address in local.with_settings.listen : name => address if name != "peer" }
    upstream = {
      endpoints = [for voter in var.voters : "${voter.region}=https://${voter.address}:7400"]
      ca_file   = "ca.pem"
    }
  }) }

  # Every key of the daemon, with what it takes: `meridian interface --settings`.
  known = jsondecode(file("${path.module}/known.json"))
  given = merge([for table, keys in var.settings : { for key, value in keys : "${table}.${key}" => value }]...)
  kinds = { "\"" = "text", "[" = "list", "t" = "truth", "f" = "truth", "{" = "table" }

  unknown = [for key in keys(local.given) : key if !anytrue([for known in keys(local.known) : known == key || startswith(known, "${key}.")])]
  misfits = [for key, value in local.given : "${key} = ${jsonencode(value)}, which takes ${join(" ", [
    "a ${local.known[key].takes}",
    can(local.known[key].from) ? "from ${local.known[key].from} to ${local.known[key].to}" : join(", ", try(local.known[key].among, [])),
    ])}" if try(anytrue([
    local.known[key].takes != lookup(local.kinds, substr(jsonencode(value), 0, 1), "number"),
    try(value < local.known[key].from || value > local.known[key].to, false),
    try(!contains(local.known[key].among, value), false),
  ]), false)]
}
