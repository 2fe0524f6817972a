//! `meridian restore`: starts a new cluster from a backup, in the empty data directory of a stopped node.

use std::os::unix::fs::MetadataExt as _;

use clap::Args;
use futures::future::BoxFuture;
use meridian_control::backup::{Progress, blocking, spool_directory, verified};
use meridian_ctl::shell_word;
use meridian_replication::offline::recovery::{self, Restore};
use meridian_serve::config::Config;

use super::continuation::{self, Floor, LAST_STEPS, UNLESS_REHEARSAL};

#[derive(Debug, Args)]
pub struct Source {
    /// The backup: a path, - for stdin, file:///path, or s3://bucket/key with credentials from AWS_… in the environment
    #[arg(value_name = "FILE|URL")]
    target: String,

    /// Accept a backup of this other cluster, and restore it under the configured cluster_id
    #[arg(long, value_name = "CLUSTER")]
    from_cluster: Option<String>,

    #[command(flatten)]
    floor: Floor,
}

/// Verifies and restores the backup, and returns the text to print.
pub fn run(source: Source, config: &Config, as_json: bool) -> BoxFuture<'_, anyhow::Result<String>> {
    Box::pin(restored(source, config, as_json))
}

async fn restored(source: Source, config: &Config, as_json: bool) -> anyhow::Result<String> {
    let progress = Progress::printed(as_json);
    // Downloads next to the data directory, because that disk must have space for the data anyway.
    let (archive, fetched) =
        verified(&source.target, &spool_directory(config.data_dir.parent()), &progress).await?;
    let options = config.replication();
    let restore = Restore {
        cluster_id: options.cluster_id,
        from_cluster: source.from_cluster,
        node_id: options.node_id,
        own: options.own,
        data_dir: options.data_dir,
        min_version: source.floor.min_version,
    };
    let (node_id, cluster_id) = (restore.node_id, restore.cluster_id.clone());
    let revision = archive.revision;
    progress.begin("writing the data directory", None);
    let continuation = blocking(move || recovery::restore(&archive, &restore)).await?;
    drop(fetched);
    if as_json {
        let facts = serde_json::json!({
            "cluster_id": cluster_id, "node_id": node_id, "revision": revision, "continuation": continuation,
        });
        return Ok(facts.to_string());
    }
    let data_dir = config.data_dir.to_string_lossy();
    let roots = match std::fs::metadata(&config.data_dir) {
        Ok(found) if found.uid() == 0 => format!(
            "\n{data_dir} belongs to root. if the node runs as another user, first run `chown -R USER: {}`",
            shell_word(&data_dir)
        ),
        _ => String::new(),
    };
    Ok(format!(
        "restored cluster {cluster_id} at revision {revision} on node {node_id}, its only voter
{}{roots}
Next steps (`meridian help restore-a-backup`):
{UNLESS_REHEARSAL}
  1. Start this node.
  2. On each other node, move the data directory aside and start the node. Do not restore there.
{LAST_STEPS}",
        continuation::text(continuation)
    ))
}
