//! Takes the batches of SDK events, which come over HTTP, from an agent or from an edge (ADR 0047).
//!
//! A batch is acknowledged when each of its places has it: a spool of this process, or the upstream. SDKs drop a batch
//! after a few attempts, so every refusal is counted.
//!
//! Events do not slow down reads, because they have their own budgets and charge no read quota. Visitors do not slow
//! down the events of servers, because each kind has a lane. One project gets half of a lane's budget at most.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use meridian_model::{EnvironmentRef, Name};
use meridian_proto::relay::SendEventsRequest;
use meridian_ratelimit::{ByteBudget, LimitError, RetryAfter, budget};
use meridian_replication::platform::offload;
use tokio::sync::Semaphore;

use crate::events::batch::{BatchError, parts};
use crate::events::forward::{NoRoom, Outbox};
use crate::events::relay::Relays;
use crate::events::upstream::{self, Upstream};
use crate::events::{Events, Received, Sender};
use crate::render::coding::Coding;
use crate::uptake::Uptake;

/// A lane's budget for bodies that are being received or wait to be parsed, in its largest bodies.
const BUDGET_BODIES: u64 = 4;

const MAX_QUEUED_BATCHES: usize = 1_000;

/// The drain rate of the queue until one is measured.
const ASSUMED_BYTES_PER_S: u64 = 10 << 20;

pub struct Intake {
    servers: Lane,
    visitors: Lane,
    pub(crate) events: Events,
    uptake: Arc<Uptake>,
    /// Set before the listeners start.
    pub outboxes: OnceLock<Outboxes>,
    /// Set if a relay to Unleash is configured.
    pub relays: OnceLock<Relays>,
    /// Set on an edge and on an agent.
    pub upstream: Option<Upstream>,
}

struct Lane {
    budget: ByteBudget<Name>,
    /// One parser leaves the other cores to config reads.
    parser: Arc<Semaphore>,
}

/// The spools of this process.
#[derive(Default)]
pub struct Outboxes {
    pub sink: Option<Outbox>,
    pub vendors: BTreeMap<EnvironmentRef, Outbox>,
    pub upstream: Option<Outbox>,
    /// The spool of an earlier run that had `events.spool`. It only empties.
    pub earlier_upstream: Option<Outbox>,
}

/// A batch as the SDK has sent it.
pub struct Upload {
    pub(crate) body: Bytes,
    pub(crate) coding: Coding,
    pub(crate) session_id: Option<String>,
    pub(crate) sender: Sender,
    /// Whether an edge has counted its events already.
    pub(crate) is_counted: bool,
    pub(crate) room: budget::Held<Name>,
}

#[derive(Debug, thiserror::Error)]
pub enum IntakeError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("reading the batch was interrupted")]
    Interrupted,
    #[error(transparent)]
    NoRoom(#[from] NoRoom),
    #[error("the upstream has not taken the batch: {0}")]
    Upstream(Box<meridian_client::Error>),
}

impl IntakeError {
    /// Whether the same batch would fail again.
    pub(crate) fn is_permanent(&self) -> bool {
        match self {
            Self::Batch(_) => true,
            Self::Interrupted | Self::NoRoom(_) => false,
            Self::Upstream(error) => upstream::is_permanent(error),
        }
    }
}

impl From<IntakeError> for tonic::Status {
    fn from(error: IntakeError) -> Self {
        let code = if error.is_permanent() { tonic::Code::InvalidArgument } else { tonic::Code::Unavailable };
        Self::new(code, error.to_string())
    }
}

impl Lane {
    fn new(sender: Sender) -> Self {
        let options = budget::Options {
            bytes: BUDGET_BODIES * sender.max_body_bytes() as u64,
            waiting: MAX_QUEUED_BATCHES,
            assumed_bytes_per_s: ASSUMED_BYTES_PER_S,
        };
        Self { budget: ByteBudget::new(options, RetryAfter::default()), parser: Arc::new(Semaphore::new(1)) }
    }
}

impl Intake {
    pub fn new(events: Events, uptake: Arc<Uptake>, upstream: Option<Upstream>) -> Self {
        Self {
            servers: Lane::new(Sender::Server),
            visitors: Lane::new(Sender::Visitor),
            events,
            uptake,
            outboxes: OnceLock::new(),
            relays: OnceLock::new(),
            upstream,
        }
    }

    fn lane(&self, sender: Sender) -> &Lane {
        match sender {
            Sender::Server => &self.servers,
            Sender::Visitor => &self.visitors,
        }
    }

    /// Waits for room for a body that has yet to be read.
    pub(crate) async fn reserve(
        &self,
        project: &Name,
        sender: Sender,
        bytes: u64,
    ) -> Result<budget::Held<Name>, LimitError> {
        self.lane(sender).budget.hold(project, bytes).await
    }

    /// Returns whether a sink or a vendor will get the events. An edge with a place of its own passes nothing up.
    pub async fn take(&self, at: EnvironmentRef, mut upload: Upload) -> Result<bool, IntakeError> {
        let all = self.outboxes.get_or_init(Outboxes::default);
        let mut outboxes = Vec::from_iter(all.sink.iter().chain(all.vendors.get(&at)).cloned());
        let mut is_passed = false;
        if let Some(upstream) =
            self.upstream.as_ref().filter(|it| outboxes.is_empty() && it.may_have_place(&at))
        {
            upload.is_counted |= upstream.counts_events();
            match &all.upstream {
                Some(spool) => outboxes.push(spool.clone()),
                None => {
                    let batch = SendEventsRequest {
                        body: upload.body.clone(),
                        coding: upload.coding.name().to_owned(),
                        session_id: upload.session_id.clone(),
                        is_of_public_key: upload.sender == Sender::Visitor,
                    };
                    let request = upstream::request(&at, batch);
                    is_passed = upstream.pass(&at, request).await.map_err(IntakeError::Upstream)?;
                }
            }
        }
        let is_spooled = !outboxes.is_empty();
        if is_spooled || !upload.is_counted {
            self.read(at, upload, outboxes, is_passed).await?;
        }
        Ok(is_spooled || is_passed)
    }

    /// The last process that reads a batch counts what is dropped from it.
    async fn read(
        &self,
        at: EnvironmentRef,
        upload: Upload,
        outboxes: Vec<Outbox>,
        is_passed: bool,
    ) -> Result<(), IntakeError> {
        let Upload { body, coding, session_id, sender, is_counted, room } = upload;
        let turn =
            self.lane(sender).parser.clone().acquire_owned().await.expect("the semaphore is never closed");
        let events = self.events.clone();
        let uptake = self.uptake.clone();
        let read = offload(move || {
            // Held here, because the work continues if the client disconnects.
            let _held = (turn, room);
            let mut malformed = 0;
            let dropped = parts::for_each(&body, coding, sender.max_unpacked_bytes(), |batch, json| {
                let session_id = batch.session_id().or(session_id.as_deref().map(Into::into));
                let instance = session_id.as_deref();
                let received = Received { at: &at, sender, instance, batch, json };
                outboxes.iter().try_for_each(|outbox| outbox.store(&received))?;
                malformed += batch.malformed_count();
                if !is_counted {
                    events.received(&at, batch, instance);
                }
                // Any visitor could otherwise keep a flag in use, or revert a rollout.
                if !is_counted && sender == Sender::Server {
                    uptake.names.received(&at.to_string(), batch, instance);
                }
                Ok::<_, IntakeError>(())
            })?;
            if !is_passed {
                events.count_dropped(sender, malformed + dropped.unreadable, dropped.oversized);
            }
            Ok(())
        });
        read.await.map_err(|_| IntakeError::Interrupted)?
    }
}
