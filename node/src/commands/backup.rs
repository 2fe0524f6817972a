//! `meridian backup`: takes or verifies one backup.

use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use futures::future::BoxFuture;
use meridian_ctl::Global;
use meridian_replication::offline::recovery::Archive;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::backup::{Target, store, temporary_file, verified};

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Backup {
    #[command(subcommand)]
    verify: Option<BackupCommand>,

    /// Destination: a path, file:///path, or s3://bucket/key with credentials from the AWS_… variables
    #[arg(value_name = "FILE|URL", required = true)]
    target: Option<String>,

    /// Replace an existing backup
    #[arg(long)]
    overwrite: bool,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Read a whole backup and report its content or its damage
    Verify {
        /// The backup
        #[arg(value_name = "FILE|URL")]
        target: String,
    },
}

pub fn run(global: Global, command: Backup) -> BoxFuture<'static, anyhow::Result<String>> {
    Box::pin(execute(global, command))
}

async fn execute(global: Global, command: Backup) -> anyhow::Result<String> {
    let as_json = global.output == meridian_ctl::OutputFormat::Json;
    if let Some(BackupCommand::Verify { target }) = command.verify {
        let target = Target::file(&target)?;
        let (archive, _fetched) = verified(&target, &std::env::temp_dir()).await?;
        return Ok(describe("verified", &archive, &target, as_json));
    }
    let target = Target::file(&command.target.unwrap_or_default())?;
    ensure!(
        command.overwrite || !target.exists().await?,
        "{target} exists: choose another name, or pass --overwrite"
    );
    let received = receive(global, &spool(&target)).await?;
    let archive = store(received.path(), &target).await?;
    Ok(describe("backed up", &archive, &target, as_json))
}

/// Prefers the directory of a local backup, because it must have room for the file anyway.
fn spool(target: &Target) -> PathBuf {
    let beside = target.local().and_then(|path| path.parent().map(Path::to_owned));
    beside.unwrap_or_else(std::env::temp_dir)
}

const NOT_SENT: &str = "the cluster sent no backup";

async fn receive(global: Global, spool: &Path) -> anyhow::Result<NamedTempFile> {
    let client = global.client().context(NOT_SENT)?;
    let mut file = temporary_file(spool)?;
    let mut backup = client.backup().await.context(NOT_SENT)?;
    while let Some(chunk) = backup.next().await.context(NOT_SENT)? {
        file.write_all(&chunk).with_context(|| format!("cannot write {}", file.path().display()))?;
    }
    Ok(file)
}

fn describe(done: &str, archive: &Archive, target: &Target, as_json: bool) -> String {
    let Archive { cluster_id, revision, fresh_as_of_ms, environments, documents, .. } = archive;
    if as_json {
        let facts = json!({
            "target": target.to_string(),
            "cluster_id": cluster_id,
            "revision": revision,
            "fresh_as_of_ms": fresh_as_of_ms,
            "environments": environments,
            "documents": documents,
        });
        return facts.to_string();
    }
    format!(
        "{done}: cluster {cluster_id} at revision {revision}, {environments} environments, {documents} documents, in \
         {target}"
    )
}
