//! Scheduled backups.
//!
//! Every node runs this task, and only the leader acts. A new leader waits until the newest backup is one
//! interval old. No node takes more than one backup per interval of monotonic time, so a clock jump cannot
//! rotate the history away. Old backups are removed only after a new one is verified.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Context as _;
use meridian_proto::raft::Backups;
use meridian_replication::{Handle, Readiness, Space};
use meridian_serve::config;
use meridian_serve::observability::telemetry::with_causes;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use tempfile::NamedTempFile;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::retention::BackupName;
use super::{Target, store};

/// Shorter than most backup intervals, so that frequent leader changes do not postpone a backup.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// A new cluster gets its first backup before its operator runs `doctor`.
const LEADER_POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default)]
pub struct Metrics {
    last_success: Gauge,
    size_bytes: Gauge,
    failures: Counter,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        registry.register_with_unit(
            "meridian_backup_last_success",
            "When this node last finished a scheduled backup, Unix time; 0 for never",
            Unit::Seconds,
            metrics.last_success.clone(),
        );
        registry.register_with_unit(
            "meridian_backup_size",
            "Size of the scheduled backup that this node last finished",
            Unit::Bytes,
            metrics.size_bytes.clone(),
        );
        registry.register(
            "meridian_backup_failures",
            "Scheduled backups that this node could not finish",
            metrics.failures.clone(),
        );
        metrics
    }
}

/// Runs until `stopping`. A failed backup is logged, counted, shown in the status, and retried after up to one interval.
pub async fn run(handle: Handle, config: config::Backup, metrics: Metrics, stopping: CancellationToken) {
    let turns = async {
        let mut told = Backups {
            interval_ms: Some(u64::try_from(config.interval.as_millis()).unwrap_or(u64::MAX)),
            is_directory: directory(&config.url).is_some(),
            ..Backups::default()
        };
        let (mut last, mut failures) = (None, 0);
        loop {
            // A new cluster has a leader before it has anything to back up.
            if handle.leader() != Some(handle.node_id()) || !matches!(handle.readiness(), Readiness::Ready) {
                (told.leads_since_ms, failures) = (None, 0);
                handle.report_backups(told, failures);
                sleep(LEADER_POLL_INTERVAL).await;
                continue;
            }
            told.leads_since_ms.get_or_insert(handle.now_ms());
            handle.report_backups(told, failures);
            let taken = take_if_due(&handle, &config, &metrics, &mut last, &mut told.newest_at_ms).await;
            failures = if taken.is_ok() { 0 } else { failures + 1 };
            handle.report_backups(told, failures);
            if let Err(error) = taken {
                tracing::error!(error = with_causes(&*error), "no backup was taken");
                metrics.failures.inc();
                sleep(jittered(config.interval)).await;
            }
            sleep(jittered(POLL_INTERVAL.min(config.interval))).await;
        }
    };
    let _: Option<()> = stopping.run_until_cancelled(turns).await;
}

fn directory(url: &str) -> Option<&Path> {
    url.strip_prefix("file://").map(Path::new)
}

/// Returns 50 to 100 % of `time`, so that nodes that start together do not poll together.
fn jittered(time: Duration) -> Duration {
    time.mul_f64(0.5 + fastrand::f64() / 2.0)
}

/// `last` is the start of this process's last successful backup.
async fn take_if_due(
    handle: &Handle,
    config: &config::Backup,
    metrics: &Metrics,
    last: &mut Option<Instant>,
    newest_at_ms: &mut Option<u64>,
) -> anyhow::Result<()> {
    let began = Instant::now();
    if last.is_some_and(|last| began.duration_since(last) < config.interval) {
        return Ok(());
    }
    if let Some(path) = directory(&config.url) {
        fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))?;
    }
    let place = Target::place(&config.url)?;
    let cluster_id = handle.cluster_id();
    let at_ms = handle.now_ms();
    let kept = BackupName::among(&place.names().await?, cluster_id);
    *newest_at_ms = BackupName::newest_at_ms(&kept, at_ms);
    if !BackupName::is_next_due(&kept, at_ms, config.interval) {
        return Ok(());
    }

    let export = handle.export().await.context("this node wrote no backup")?;
    let (revision, size_bytes) = (export.revision, export.size_bytes);
    let file = pin(&export.path)?;
    let written = BackupName::new(cluster_id, at_ms, revision);
    let target = place.child(&written.name())?;
    if let Some(path) = target.local() {
        require_space(&path, size_bytes)?;
    }
    store(file.path(), &target, &super::Progress::default()).await?;
    (*last, *newest_at_ms) = (Some(began), Some(at_ms));
    tracing::info!(backup = target.to_string(), bytes = size_bytes, "backup taken and verified");
    metrics.last_success.set(i64::try_from(at_ms / 1_000).unwrap_or(i64::MAX));
    metrics.size_bytes.set(i64::try_from(size_bytes).unwrap_or(i64::MAX));

    if let Err(error) = remove_old(&place, cluster_id, &written, config).await {
        tracing::warn!(
            error = with_causes(&*error),
            "the new backup is stored, but old ones were not deleted: allow the node to delete them, or expire them yourself"
        );
    }
    Ok(())
}

async fn remove_old(
    place: &Target,
    cluster_id: &str,
    newest: &BackupName,
    config: &config::Backup,
) -> anyhow::Result<()> {
    let stored = BackupName::among(&place.names().await?, cluster_id);
    for old in BackupName::surplus(stored, newest, config.keep, config.keep_daily) {
        place.child(&old.name())?.remove().await?;
    }
    Ok(())
}

/// Leaves the reserve for emergencies, because the node's data may be on the same disk.
fn require_space(path: &Path, size_bytes: u64) -> anyhow::Result<()> {
    let Some(space) = path.ancestors().find_map(|path| Space::of(path).ok()) else { return Ok(()) };
    let (needed, free) = (size_bytes + space.reserve_bytes(), space.free_bytes);
    anyhow::ensure!(
        free >= needed,
        "{} needs {} MB of free disk space and has {} MB: free space, or lower backup.keep",
        path.display(),
        needed / 1_000_000,
        free / 1_000_000
    );
    Ok(())
}

/// Gives a snapshot a second name, because the node may remove the first one during the backup. The link takes
/// no space, and a start removes it by its suffix.
fn pin(snapshot: &Path) -> anyhow::Result<NamedTempFile<()>> {
    let directory = snapshot.parent().expect("a snapshot is in a directory");
    let link = |path: &Path| {
        fs::hard_link(snapshot, path).or_else(|_unsupported| fs::copy(snapshot, path).map(drop))
    };
    let pinned = tempfile::Builder::new().suffix(".tmp").make_in(directory, link);
    pinned.with_context(|| format!("cannot make a temporary file in {}", directory.display()))
}
