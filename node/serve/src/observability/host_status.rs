//! Measures the node's host: disk space, file descriptors, connections and certificate expiry.
//!
//! The values only feed the cluster status and `meridian doctor`. The node does not act on them.

use std::collections::HashMap;
use std::convert::Infallible;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meridian_proto::admin::Vitals;
use meridian_replication::Handle;
use meridian_replication::platform::offload;
use rustix::fs::statvfs;
use rustix::process::{Resource, getrlimit};
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::derived::Derived;
use crate::listener::ConnectionLimits;
use crate::observability::metrics::process::Process;
use crate::tls;

/// Each measurement lists the data directory, which has some tens of files.
const MEASURE_INTERVAL: Duration = Duration::from_secs(5);

pub struct Measured {
    pub vitals: Vitals,
    /// By setting. They are not among the vitals, because that message is frozen.
    pub certificate_lives_ms: HashMap<String, u64>,
}

pub struct Source {
    data_dir: PathBuf,
    /// Of the public listeners.
    places: ConnectionLimits,
    certificates: tls::Metrics,
    /// The values that come from the configuration.
    configured: Vitals,
    derived: Option<Derived>,
}

impl Source {
    pub fn new(config: &Config, places: ConnectionLimits, certificates: tls::Metrics) -> Self {
        Self {
            data_dir: config.data_dir.clone(),
            places,
            certificates,
            configured: configured(config),
            derived: None,
        }
    }

    /// Also warns while this budget is too small.
    pub fn with_budget(self, derived: Derived) -> Self {
        Self { derived: Some(derived), ..self }
    }

    /// Blocks for a few system calls.
    fn measure(&self) -> Measured {
        // Simulated runs must not depend on the real machine.
        if cfg!(feature = "simulation") {
            return Measured { vitals: self.configured.clone(), certificate_lives_ms: HashMap::new() };
        }
        let expiries = self.certificates.certificates();
        let mut vitals = Vitals {
            open_descriptors: Process::read().map_or(0, |process| process.open_descriptors),
            descriptors_max: getrlimit(Resource::Nofile).current,
            connections: self.places.taken() as u64,
            connections_max: self.places.count() as u64,
            certificates: expiries.certificates,
            ..with_disk(self.configured.clone(), &self.data_dir)
        };
        vitals.configuration_warnings.extend(self.derived.as_ref().and_then(Derived::shortage));
        Measured { vitals, certificate_lives_ms: expiries.lives_ms }
    }
}

/// Publishes measurements for the status, until cancelled.
pub async fn run(source: Source, handle: Handle, stopping: CancellationToken) -> Result<(), Infallible> {
    let source = Arc::new(source);
    let mut ticks = crate::ticks(MEASURE_INTERVAL);
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        let looked = source.clone();
        if let Ok(Measured { vitals, certificate_lives_ms }) = offload(move || looked.measure()).await {
            handle.report_certificate_lives(certificate_lives_ms);
            handle.report_slow_start(restarts_slow_start());
            handle.report_vitals(vitals);
        }
    }
    Ok(())
}

/// The kernel answers from memory. The setting is that of this network namespace.
fn restarts_slow_start() -> bool {
    !cfg!(feature = "simulation")
        && fs::read_to_string("/proc/sys/net/ipv4/tcp_slow_start_after_idle").is_ok_and(|it| it.trim() != "0")
}

/// Measures the host of a node that is not running.
pub fn before_start(config: &Config) -> Measured {
    // A starting node raises its limit to the maximum.
    let descriptors = getrlimit(Resource::Nofile).maximum;
    let limits = &config.limits;
    let places = ConnectionLimits::within(descriptors, limits.connections, limits.connections_per_peer);
    let expiries = tls::certificates(&config.into());
    let vitals = Vitals {
        descriptors_max: descriptors,
        connections_max: places.count() as u64,
        certificates: expiries.certificates,
        ..with_disk(configured(config), &config.data_dir)
    };
    Measured { vitals, certificate_lives_ms: expiries.lives_ms }
}

fn configured(config: &Config) -> Vitals {
    Vitals {
        connections_configured: config.limits.connections as u64,
        heartbeat_interval_ms: config.timing.heartbeat_interval_ms,
        election_timeout_max_ms: config.timing.election_timeout_max_ms,
        configuration_warnings: config.warnings(),
        ..Vitals::default()
    }
}

/// Leaves the disk's fields zero if it cannot be queried.
fn with_disk(vitals: Vitals, data_dir: &Path) -> Vitals {
    // A node makes its directory when it starts for the first time.
    let existing =
        data_dir.ancestors().map(|path| if path.as_os_str().is_empty() { Path::new(".") } else { path });
    let Some(disk) = existing.filter(|path| path.exists()).find_map(|path| statvfs(path).ok()) else {
        return vitals;
    };
    Vitals {
        disk_free_bytes: disk.f_bavail.saturating_mul(disk.f_frsize),
        disk_total_bytes: disk.f_blocks.saturating_mul(disk.f_frsize),
        data_bytes: disk_usage(data_dir),
        ..vitals
    }
}

/// Skips files that vanish during the walk.
fn disk_usage(directory: &Path) -> u64 {
    /// `stat` counts blocks of this size on every file system.
    const BLOCK_BYTES: u64 = 512;
    let (mut bytes, mut directories) = (0, vec![directory.to_owned()]);
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(&directory).into_iter().flatten().flatten() {
            match entry.metadata() {
                Ok(found) if found.is_dir() => directories.push(entry.path()),
                Ok(found) => bytes += found.blocks() * BLOCK_BYTES,
                Err(_) => {}
            }
        }
    }
    bytes
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn disk_is_measured_before_data_dir_exists() {
        let temp = tempfile::tempdir().unwrap();
        let data_dir = temp.path().join("not/yet");
        let before = with_disk(Vitals::default(), &data_dir);
        assert!(before.disk_total_bytes > 0 && before.disk_free_bytes <= before.disk_total_bytes);
        assert_eq!(before.data_bytes, 0);

        fs::create_dir_all(data_dir.join("log")).unwrap();
        fs::write(data_dir.join("log/1"), vec![1; 100_000]).unwrap();
        fs::write(data_dir.join("identity"), vec![1; 100_000]).unwrap();
        // Some file systems decide later how much a file takes.
        fs::File::open(data_dir.join("log/1")).unwrap().sync_all().unwrap();
        fs::File::open(data_dir.join("identity")).unwrap().sync_all().unwrap();
        assert!(with_disk(Vitals::default(), &data_dir).data_bytes >= 200_000);
    }
}
