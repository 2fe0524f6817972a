//! Polls the certificate files and activates replaced certificates.

use std::convert::Infallible;
use std::time::Duration;

use meridian_replication::PeerTls;
use rustls::pki_types::UnixTime;
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::files::{File, FileError};
use super::material::{CertificateInfo, Peers, Server};
use super::metrics::Metrics;
use super::{Listeners, Tls, settings, unusable, warnings_of};

const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// How often the node repeats its warnings about an active certificate.
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// A set of files that is reloaded as a whole, with the configuration that it updates.
#[derive(Clone, Debug)]
pub(super) enum FileSet {
    Listeners(settings::Tls, Listeners),
    Peers(settings::PeerTls, PeerTls, String),
}

impl FileSet {
    fn files(&self) -> Vec<File> {
        match self {
            Self::Listeners(config, _) => Server::files(config),
            Self::Peers(config, ..) => Peers::files(config),
        }
    }

    /// Describes the files on disk, which need not be the active ones.
    fn info(&self, now: UnixTime) -> Result<CertificateInfo, FileError> {
        match self {
            Self::Listeners(config, _) => Server::read(config, now).map(|server| server.info),
            Self::Peers(config, _, name) => Peers::read(config, name, now).map(|peers| peers.info),
        }
    }

    /// Activates the files on disk. A failure changes nothing.
    fn reload(&self, now: UnixTime) -> Result<CertificateInfo, FileError> {
        let timely = |info: &mut CertificateInfo| info.validity_errors.pop().map_or(Ok(()), Err);
        let refused = |error: &dyn std::fmt::Display| unusable(&self.files(), error);
        match self {
            Self::Listeners(config, listeners) => {
                let mut server = Server::read(config, now)?;
                timely(&mut server.info)?;
                listeners.replace(&server).map_err(|error| refused(&error))?;
                Ok(server.info)
            }
            Self::Peers(config, peers, name) => {
                let Peers { chain, key, authorities, mut info } = Peers::read(config, name, now)?;
                timely(&mut info)?;
                peers.replace(chain, key, authorities).map_err(|error| refused(&error))?;
                Ok(info)
            }
        }
    }
}

/// A hash of the content of several files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fingerprint([u8; 32]);

impl Fingerprint {
    /// Returns `None` if a file cannot be read.
    pub(super) fn of(files: &[File]) -> Option<Self> {
        let mut all = Sha256::new();
        for file in files {
            let bytes = file.read().ok()?;
            all.update((bytes.len() as u64).to_le_bytes());
            all.update(bytes);
        }
        Some(Self(all.finalize().into()))
    }
}

#[derive(Clone, Debug)]
pub(super) struct Watched {
    part: FileSet,
    active: Option<Fingerprint>,
    /// The unusable files of the last poll, and whether the failure was reported.
    failed: Option<(Option<Fingerprint>, bool)>,
    repeated: Instant,
}

impl Watched {
    pub(super) fn new(part: FileSet, active: Option<Fingerprint>) -> Self {
        Self { part, active, failed: None, repeated: Instant::now() }
    }

    /// Reports a failure only on the second poll with the same content, because a renewal replaces the files
    /// one at a time.
    fn poll(&mut self, metrics: &Metrics, now: UnixTime) {
        let found = Fingerprint::of(&self.part.files());
        if found == self.active {
            self.failed = None;
            return self.repeat(now);
        }
        match (self.part.reload(now), self.failed) {
            (Ok(info), _) => {
                self.active = found;
                self.failed = None;
                metrics.reloads.inc();
                metrics.show(&info);
                let file = &self.part.files()[0];
                tracing::info!(setting = file.key, file = %file.path.display(), "the new certificate is in force");
            }
            (Err(_), failed) if failed.is_none_or(|(seen, _)| seen != found) => {
                self.failed = Some((found, false));
            }
            (Err(_), Some((_, true))) => {}
            (Err(error), _) => {
                self.failed = Some((found, true));
                metrics.reload_failures.inc();
                tracing::error!(%error, "the certificate on disk cannot be used: the one before it stays in force");
            }
        }
    }

    fn repeat(&mut self, now: UnixTime) {
        if self.repeated.elapsed() >= WARNING_INTERVAL {
            self.repeated = Instant::now();
            for warning in self.part.info(now).map(|info| warnings_of(info, now)).unwrap_or_default() {
                tracing::warn!("{warning}");
            }
        }
    }
}

impl Tls {
    /// Makes [`Self::watch`] read the files at once.
    pub fn poll_now(&self) {
        self.poll_requested.notify_one();
    }

    /// Reloads changed certificates until cancelled.
    pub async fn watch(self, metrics: Metrics, stopping: CancellationToken) -> Result<(), Infallible> {
        self.watch_every(POLL_INTERVAL, metrics, stopping).await
    }

    pub(super) async fn watch_every(
        self,
        interval: Duration,
        metrics: Metrics,
        stopping: CancellationToken,
    ) -> Result<(), Infallible> {
        let mut watched = self.watched;
        for Watched { part, .. } in &watched {
            if let Ok(info) = part.info(UnixTime::now()) {
                metrics.show(&info);
            }
        }
        let mut ticks = tokio::time::interval(interval);
        loop {
            tokio::select! {
                () = stopping.cancelled() => return Ok(()),
                () = self.poll_requested.notified() => {}
                _ = ticks.tick() => {}
            }
            for part in &mut watched {
                part.poll(&metrics, UnixTime::now());
            }
        }
    }
}
