//! Moves the uses that a member has heard of into its record, and merges that with those of the other members.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use meridian_model::{Document, EnvironmentRef};
use meridian_proto::raft::{self, UptakeRequest, usage};
use meridian_replication::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::names::Names;
use super::parse;
use super::usage::{Record, Span, Subject, Usage};
use crate::now_ms;
use crate::objects::Objects;

const ABSORB_INTERVAL: Duration = Duration::from_secs(1);

/// The replacement of a member loses the uses that only it has heard of in this time.
const MERGE_INTERVAL: Duration = Duration::from_secs(600);

/// Spreads the calls for many environments.
const MERGE_PAUSE: Duration = Duration::from_millis(100);

pub struct UsageKeeper {
    pub(crate) handle: Handle,
    pub(crate) objects: Objects,
    pub(crate) usage: Usage,
}

pub struct Gathered {
    pub record: Record,
    /// The members whose record is missing in it.
    pub silent: Vec<u64>,
}

/// Answers other members. It has no [`Handle`], because that would make a reference cycle.
#[derive(Clone)]
pub(super) struct Responder {
    usage: Usage,
    /// Asks the keeper to absorb what waits, and to say when it has.
    flushes: mpsc::Sender<oneshot::Sender<()>>,
}

pub(super) type Flushes = mpsc::Receiver<oneshot::Sender<()>>;

impl Responder {
    pub(super) fn new(usage: Usage) -> (Self, Flushes) {
        let (flushes, received) = mpsc::channel(1);
        (Self { usage, flushes }, received)
    }

    pub(super) async fn answer(&self, environment: &str) -> Option<raft::Usage> {
        let (done, flushed) = oneshot::channel();
        self.flushes.send(done).await.ok()?;
        flushed.await.ok()?;
        let rows = self.usage.of(&parse(environment)?).rows.into_iter();
        let rows = rows.map(|(id, Span { first_ms, last_ms })| usage::Row { id, first_ms, last_ms });
        self.usage.is_restored().then(|| raft::Usage { rows: rows.collect() })
    }
}

impl UsageKeeper {
    /// Merges the records of all members that answer into this one's.
    pub async fn gather(&self, at: &EnvironmentRef) -> Result<Gathered, Status> {
        self.follow_flags(at).await?;
        let request = UptakeRequest { usage_of: at.to_string(), ..UptakeRequest::default() };
        let responses = self.handle.adoption(&request).await;
        let view = self.handle.catalog().view();
        let mut silent = Vec::new();
        for (member, response) in responses {
            silent.extend(response.usage.is_none().then_some(member.node_id));
            for usage::Row { id, first_ms, last_ms } in response.usage.unwrap_or_default().rows {
                self.usage.add(at, &id, Span { first_ms, last_ms }, &view.directory);
            }
        }
        Ok(Gathered { record: self.usage.of(at), silent })
    }

    pub(super) async fn run(
        self,
        names: Arc<Names>,
        mut flushes: Flushes,
        stopping: CancellationToken,
    ) -> Result<(), Infallible> {
        let absorbing = async {
            let mut ticks = crate::ticks(ABSORB_INTERVAL);
            loop {
                let asked = tokio::select! {
                    biased;
                    Some(done) = flushes.recv() => Some(done),
                    _ = ticks.tick() => None,
                };
                self.absorb(&names).await;
                let _ = asked.map(|done| done.send(()));
            }
        };
        stopping.run_until_cancelled(futures::future::join(absorbing, self.merge_forever())).await;
        Ok(())
    }

    async fn merge_forever(&self) {
        // A new member has no record until it knows the environments.
        while self.handle.staleness().is_none() {
            tokio::time::sleep(ABSORB_INTERVAL).await;
        }
        loop {
            let view = self.handle.catalog().view();
            let has_flags =
                |at: &&EnvironmentRef| view.directory.settled(at).is_some_and(|it| it.format.has_flags());
            let read: BTreeSet<_> =
                view.directory.keys().map(|key| &key.environment).filter(has_flags).cloned().collect();
            drop(view);
            for at in &read {
                tokio::time::sleep(MERGE_PAUSE).await;
                // The next round repeats it.
                let _ = self.gather(at).await;
            }
            tokio::time::sleep(MERGE_INTERVAL).await;
        }
    }

    async fn absorb(&self, names: &Names) {
        let now = Span { first_ms: now_ms(), last_ms: now_ms() };
        let add = |at: &EnvironmentRef, id: &str| {
            self.usage.add(at, id, now, &self.handle.catalog().view().directory)
        };
        for (environment, id) in names.take_all_changed() {
            let Some(at) = parse(&environment) else { continue };
            if matches!(Subject::parse(&id), Some(Subject::Reports(_))) {
                add(&at, &Subject::AnyReport.to_string());
            }
            // The flag may be newer than the rows.
            if !add(&at, &id) {
                let is_known = self.follow_flags(&at).await.is_ok();
                add(&at, &if is_known { id } else { Subject::Gap.to_string() });
            }
        }
    }

    /// Gives each flag of the documents that regions serve a row.
    async fn follow_flags(&self, at: &EnvironmentRef) -> Result<(), Status> {
        let view = self.handle.catalog().view();
        let directory = &view.directory;
        let Some(newest) =
            directory.release(at, directory.head(at)).filter(|it| !self.usage.knows(at, it.version))
        else {
            return Ok(());
        };
        let mut indexes = Vec::new();
        for release in directory.settled(at).into_iter().chain([newest]).filter(|it| it.format.has_flags()) {
            let load = async {
                let document = self.handle.document(release).await.ok().flatten();
                let document =
                    document.ok_or_else(|| Status::unavailable("the document cannot be read: try again"))?;
                Ok::<_, Status>(Document { format: release.format, ..document })
            };
            indexes.push(self.objects.index_with((release.format, release.digest), None, load).await?);
        }
        let ids = indexes.iter().flat_map(|index| index.objects()).map(|object| &*object.id);
        let ids = ids.filter(|id| Subject::parse(id) == Some(Subject::Object(id)));
        self.usage.set_flags(at, newest.version, newest.time_ms, &ids.collect());
        Ok(())
    }
}
