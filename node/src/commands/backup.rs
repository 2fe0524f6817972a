//! `meridian backup`: takes or verifies one backup.

use std::io::{self, IsTerminal as _, Write};
use std::path::Path;

use anyhow::{Context as _, ensure};
use clap::{Args, Subcommand};
use futures::future::BoxFuture;
use meridian_control::backup::{Progress, STDIO, Target, spool_directory, store, temporary_file, verified};
use meridian_ctl::Global;
use meridian_proto::admin::BackupHeader;
use meridian_replication::offline::recovery::Archive;
use serde_json::json;

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct Backup {
    #[command(subcommand)]
    verify: Option<BackupCommand>,

    /// Destination: a path, - for stdout, file:///path, or s3://bucket/key with credentials from the AWS_… variables
    #[arg(value_name = "FILE|URL", required = true)]
    target: Option<String>,

    /// Replace an existing backup
    #[arg(long)]
    overwrite: bool,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Read a whole backup and report its content or its damage
    #[command(after_help = "Example:\n  \
        meridian backup verify prod.backup")]
    Verify {
        /// The backup, or - for stdin
        #[arg(value_name = "FILE|URL")]
        target: String,
    },
}

/// Returns the text to print, unless the backup itself went to stdout.
pub fn run(global: Global, command: Backup) -> BoxFuture<'static, anyhow::Result<Option<String>>> {
    Box::pin(execute(global, command))
}

async fn execute(global: Global, command: Backup) -> anyhow::Result<Option<String>> {
    let as_json = global.output == meridian_ctl::OutputFormat::Json;
    let progress = &Progress::printed(as_json);
    if let Some(BackupCommand::Verify { target }) = command.verify {
        let (archive, fetched) = verified(&target, &spool_directory(None), progress).await?;
        let shown = if fetched.is_some() { target } else { archive.path.display().to_string() };
        return Ok(Some(describe("verified", &archive, &shown, as_json)));
    }
    let target = command.target.unwrap_or_default();
    if target == STDIO {
        return stream(global, as_json, progress).await.map(|()| None);
    }
    let target = Target::file(&target)?;
    progress.begin("checking the destination", None);
    ensure!(
        !target.exists().await? || command.overwrite,
        "{target} exists: choose another name, or pass --overwrite"
    );
    // The directory of a local backup must have space for the file anyway.
    let mut received = temporary_file(&spool_directory(target.local().as_deref().and_then(Path::parent)))?;
    receive(global, &mut received, progress).await?;
    let archive = store(received.path(), &target, progress).await?;
    Ok(Some(describe("backed up", &archive, &target.to_string(), as_json)))
}

/// Uses no temporary file, so that a backup that is piped into encryption never rests on a disk in plain.
async fn stream(global: Global, as_json: bool, progress: &Progress) -> anyhow::Result<()> {
    ensure!(
        !io::stdout().is_terminal(),
        "stdout is a terminal: pipe the backup into a program, or name a file"
    );
    let BackupHeader { cluster_id, revision, size_bytes, .. } =
        receive(global, io::stdout(), progress).await?;
    let summary = if as_json {
        json!({ "cluster_id": cluster_id, "revision": revision, "size_bytes": size_bytes }).to_string()
    } else {
        format!(
            "sent cluster {cluster_id} at revision {revision} to stdout: check the stored copy with `meridian backup verify`"
        )
    };
    // A closed stderr does not harm the backup.
    let _ = writeln!(io::stderr(), "{summary}");
    Ok(())
}

async fn receive(global: Global, mut to: impl Write, progress: &Progress) -> anyhow::Result<BackupHeader> {
    const NOT_SENT: &str = "the cluster sent no backup";
    let client = global.client().await.context(NOT_SENT)?;
    progress.begin("waiting for a node to write the backup", None);
    let mut backup = client.backup().await.context(NOT_SENT)?;
    progress.begin("receiving the backup", Some(backup.header().size_bytes));
    while let Some(chunk) = backup.next().await.context(NOT_SENT)? {
        to.write_all(&chunk).and_then(|()| to.flush()).context("cannot write the backup")?;
        progress.advance(chunk.len());
    }
    Ok(backup.header().clone())
}

fn describe(done: &str, archive: &Archive, target: &str, as_json: bool) -> String {
    let Archive { cluster_id, revision, fresh_as_of_ms, environments, documents, .. } = archive;
    if as_json {
        let facts = json!({
            "target": target,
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
