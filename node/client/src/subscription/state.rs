//! The shared state of a subscription.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use meridian_proto::config::{Freshness, Release};
use tokio::sync::watch;
use tokio::time::Instant;

use super::cache_writer::CacheWriter;
use super::{Changes, Link, Snapshot, Source, Status};
use crate::cache::Cache;
use crate::sync::lock;
use crate::{Config, Endpoint};

/// Read by the application, and written by [`follow`](super::follow).
pub(super) struct State {
    current: ArcSwap<Snapshot>,
    /// Mirrors `current` for waiting tasks.
    changed: watch::Sender<Arc<Snapshot>>,
    /// Whether a stream is open and has delivered a message.
    streaming: watch::Sender<bool>,
    contact: Mutex<Contact>,
    /// Serialises updates.
    taking: tokio::sync::Mutex<()>,
    cache_writer: Arc<CacheWriter>,
    bundle_problem: Option<String>,
}

/// The last contact with a node.
struct Contact {
    link: Link,
    endpoint: Option<Endpoint>,
    freshness: Freshness,
    heard_at: Option<Instant>,
    problem: Option<String>,
}

impl State {
    pub(super) fn new(
        first: Snapshot,
        cache: Option<Cache>,
        cache_problem: Option<String>,
        bundle_problem: Option<String>,
    ) -> Self {
        let freshness = first.config().map(|config| config.freshness.clone()).unwrap_or_default();
        let first = Arc::new(first);
        Self {
            current: ArcSwap::new(first.clone()),
            changed: watch::Sender::new(first),
            streaming: watch::Sender::new(false),
            contact: Mutex::new(Contact {
                link: Link::Down,
                endpoint: None,
                freshness,
                heard_at: None,
                problem: Some("no node has answered yet".to_owned()),
            }),
            taking: tokio::sync::Mutex::default(),
            cache_writer: Arc::new(CacheWriter::new(cache, cache_problem)),
            bundle_problem,
        }
    }

    pub(super) fn current(&self) -> Arc<Snapshot> {
        self.current.load_full()
    }

    pub(super) fn peek(&self) -> Guard<Arc<Snapshot>> {
        self.current.load()
    }

    pub(super) fn changes(&self) -> Changes {
        Changes::new(self.changed.subscribe())
    }

    pub(super) fn streaming(&self) -> watch::Receiver<bool> {
        self.streaming.subscribe()
    }

    /// Waits until a node has supplied or confirmed the config.
    pub(super) async fn live(&self) {
        // The sender is in `self`, so there is no error.
        let _ = self.changed.subscribe().wait_for(|snapshot| snapshot.source() == Source::Live).await;
    }

    /// Uses a bundle's config at the start, unless the cached one is at least as new.
    pub(super) async fn begin_with_bundled(&self, config: Config) {
        let _taking = self.taking.lock().await;
        if config.release.version > self.peek().version() {
            self.cache_writer.keep(config.clone()).await;
            lock(&self.contact).freshness = config.freshness.clone();
            self.replace(self.peek().next(Source::Bundled, config));
        }
    }

    /// Takes a node's config if the held one yields to it, or is from a file and no newer. Saves it before serving it, so
    /// that a restart cannot go back.
    pub(super) async fn offer(&self, config: Config, link: Link, endpoint: Option<&Endpoint>) {
        let _taking = self.taking.lock().await;
        let current = self.current();
        // A poll that ends after a stream has opened may have been sent with an earlier key.
        let is_late = link == Link::Polling && *self.streaming.borrow();
        let is_newer = match current.config() {
            Some(held) if current.source() == Source::Live && is_late => {
                config.release.version > held.release.version
            }
            Some(held) if current.source() == Source::Live => held.yields_to(&config.release),
            Some(_) | None => config.release.version >= current.version(),
        };
        if is_newer {
            self.cache_writer.keep(config.clone()).await;
        }
        // The status is updated first, so that a reader woken by the config sees its origin.
        self.heard(&config.freshness, link, endpoint);
        if is_newer {
            self.replace(self.peek().next(Source::Live, config));
        }
    }

    /// Handles "not modified". A config from a file becomes live only if the node `serves` the same bytes,
    /// because the node may be lagging.
    pub(super) async fn confirm(
        &self,
        serves: Option<&Release>,
        freshness: &Freshness,
        link: Link,
        endpoint: Option<&Endpoint>,
    ) {
        let _taking = self.taking.lock().await;
        self.heard(freshness, link, endpoint);
        let current = self.current();
        if let Some(config) = current.config()
            && current.source() != Source::Live
            && serves.is_some_and(|served| {
                served.version >= current.version() && served.digest == config.release.digest
            })
        {
            self.replace(current.next(Source::Live, config.clone()));
        }
    }

    fn replace(&self, snapshot: Snapshot) {
        let snapshot = Arc::new(snapshot);
        self.current.store(snapshot.clone());
        self.changed.send_replace(snapshot);
    }

    fn heard(&self, freshness: &Freshness, link: Link, endpoint: Option<&Endpoint>) {
        let mut contact = lock(&self.contact);
        // A poll that ends after a stream has opened does not take its place.
        if link == Link::Streaming || contact.link != Link::Streaming {
            contact.link = link;
            contact.endpoint = endpoint.cloned();
        }
        contact.freshness = freshness.clone();
        contact.heard_at = Some(Instant::now());
        if link == Link::Streaming {
            contact.problem = None;
            self.streaming.send_if_modified(|streaming| !std::mem::replace(streaming, true));
        }
    }

    /// Records that the stream is lost.
    pub(super) fn lost(&self, problem: String) {
        let mut contact = lock(&self.contact);
        if contact.link == Link::Streaming {
            contact.link = Link::Down;
        }
        contact.endpoint = None;
        contact.problem = Some(problem);
        self.streaming.send_if_modified(|streaming| std::mem::replace(streaming, false));
    }

    /// Records a failed poll.
    pub(super) fn poll_failed(&self, problem: String) {
        let mut contact = lock(&self.contact);
        if contact.link != Link::Streaming {
            contact.link = Link::Down;
            contact.problem = Some(problem);
        }
    }

    pub(super) fn status(&self) -> Status {
        let snapshot = self.current();
        let contact = lock(&self.contact);
        let last_heard = contact.heard_at.map(|at| at.elapsed());
        let reported = contact.freshness.staleness_ms.map(Duration::from_millis);
        Status {
            source: snapshot.source(),
            version: snapshot.version(),
            digest: snapshot.config().map(|config| config.release.digest.clone()).unwrap_or_default(),
            link: contact.link,
            endpoint: contact.endpoint.clone(),
            freshness: contact.freshness.clone(),
            last_heard,
            staleness: last_heard.zip(reported).map(|(since, reported)| since.saturating_add(reported)),
            problem: contact.problem.clone(),
            cache_problem: self.cache_writer.problem(),
            bundle_problem: self.bundle_problem.clone(),
            mismatches: snapshot.mismatches(),
        }
    }
}
