//! Takes the batches of SDK events, which come over HTTP, from an agent or from an edge (ADR 0047).
//!
//! A batch is acknowledged when each of its places has it: a spool of this process, or the upstream. SDKs drop a batch
//! after a few attempts, so every refusal is counted.
//!
//! Events do not slow down reads, because they have their own budgets and charge no read quota. Client-side SDKs do not slow
//! down the events of servers, because each kind has a lane.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use meridian_model::{EnvironmentRef, KeyId, Name};
use meridian_replication::Handle;
use meridian_replication::platform::offload;
use tokio_util::sync::CancellationToken;

use crate::adoption::{AdoptionTracker, Subject};
use crate::capacity::{CapacityPool, Claim, Client, Crowded};
use crate::claimant::Claimant;
use crate::events::batch::{BatchError, parts};
use crate::events::forward::{NoSpace, Outbox};
use crate::events::relay::Relays;
use crate::events::upstream::{self, Upstream};
use crate::events::{Events, Received, Sender};
use crate::render::coding::Coding;
use crate::workers::{Turn, Workers};

/// Each lane's capacity for bodies that arrive or wait to be parsed. It fits thousands of usual batches, and at least seven
/// of the largest.
const SERVERS_BYTES: usize = 64 << 20;
const CLIENT_SIDE_BYTES: usize = 32 << 20;

/// For each lane. A project gets one of them, which leaves the other cores to config reads.
const PARSERS: usize = 2;
const MAX_QUEUED_BATCHES: usize = 1_000;

/// An SDK has given its attempt up by then.
const PARSER_TIMEOUT: Duration = Duration::from_secs(30);

/// A member's claim has space for the publishes of this time.
const YIELD_INTERVAL: Duration = Duration::from_secs(1);

pub struct Intake {
    servers: Lane,
    client_side: Lane,
    pub(crate) events: Events,
    adoption: Arc<AdoptionTracker>,
    /// Set before the listeners start.
    pub outboxes: OnceLock<Outboxes>,
    /// Set if a relay to Unleash is configured.
    pub relays: OnceLock<Relays>,
    /// Set on an edge and on an agent.
    pub upstream: Option<Upstream>,
}

struct Lane {
    pool: CapacityPool,
    parsers: Workers,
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
    /// That of the client. `None` if an edge passes the batch on.
    pub(crate) key: Option<KeyId>,
    /// Whether an edge has counted its events already.
    pub(crate) is_counted: bool,
    pub(crate) claim: Claim,
}

#[derive(Debug, thiserror::Error)]
pub enum IntakeError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("reading the batch was interrupted")]
    Interrupted,
    #[error(transparent)]
    NoSpace(#[from] NoSpace),
    #[error(transparent)]
    Crowded(#[from] Crowded),
    #[error("the upstream has not taken the batch: {0}")]
    Upstream(Box<meridian_client::Error>),
}

impl IntakeError {
    /// Whether the same batch would fail again.
    pub(crate) fn is_permanent(&self) -> bool {
        match self {
            Self::Batch(_) => true,
            Self::Interrupted | Self::NoSpace(_) | Self::Crowded(_) => false,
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
        let bytes = match sender {
            Sender::Server => SERVERS_BYTES,
            Sender::ClientSide => CLIENT_SIDE_BYTES,
        };
        Self { pool: CapacityPool::new(bytes), parsers: Workers::new(PARSERS, MAX_QUEUED_BATCHES) }
    }
}

impl Outboxes {
    /// Keeps a member's spools out of the disk space that its publishes need, until the node stops.
    pub fn yield_to_publishes(
        &self,
        member: Handle,
        stopping: CancellationToken,
    ) -> impl Future<Output = Result<(), Infallible>> + Send + use<> {
        let outboxes: Arc<[Outbox]> = self.sink.iter().chain(self.vendors.values()).cloned().collect();
        async move {
            let mut ticks = crate::ticks(YIELD_INTERVAL);
            while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
                let Some(claim) = member.disk_claim() else { continue };
                let outboxes = outboxes.clone();
                let yielding = offload(move || outboxes.iter().for_each(|outbox| outbox.yield_to(claim)));
                stopping.run_until_cancelled(yielding).await;
            }
            Ok(())
        }
    }
}

impl Intake {
    pub fn new(events: Events, adoption: Arc<AdoptionTracker>, upstream: Option<Upstream>) -> Self {
        Self {
            servers: Lane::new(Sender::Server),
            client_side: Lane::new(Sender::ClientSide),
            events,
            adoption,
            outboxes: OnceLock::new(),
            relays: OnceLock::new(),
            upstream,
        }
    }

    fn lane(&self, sender: Sender) -> &Lane {
        match sender {
            Sender::Server => &self.servers,
            Sender::ClientSide => &self.client_side,
        }
    }

    /// The claim that reads a batch's body.
    pub(crate) fn reserve(&self, claimant: Claimant<'_>, from: Option<SocketAddr>, sender: Sender) -> Claim {
        self.lane(sender).pool.claim(Client::new(claimant, from), CancellationToken::new())
    }

    /// Waits until a body may be unpacked.
    pub(crate) async fn turn(
        &self,
        project: &Name,
        sender: Sender,
        claim: &Claim,
    ) -> Result<Turn, IntakeError> {
        let turn = self.lane(sender).parsers.turn_of(project, claim.client(), PARSER_TIMEOUT);
        Ok(claim.unless_displaced(turn).await?.ok_or(Crowded)?)
    }

    /// Returns whether a sink or a vendor will get the events. An edge with a place of its own passes nothing up.
    pub async fn take(&self, at: EnvironmentRef, mut upload: Upload) -> Result<bool, IntakeError> {
        let all = self.outboxes.get_or_init(Outboxes::default);
        let mut outboxes: Vec<_> = all.sink.iter().chain(all.vendors.get(&at)).cloned().collect();
        let mut is_passed = false;
        if let Some(upstream) =
            self.upstream.as_ref().filter(|it| outboxes.is_empty() && it.may_have_place(&at))
        {
            // An edge counts its events itself.
            upload.is_counted |= upstream.is_of_agent();
            match &all.upstream {
                Some(spool) => outboxes.push(spool.clone()),
                None => {
                    let Upload { body, coding, session_id, sender, claim, .. } = &upload;
                    let request =
                        upstream::request(&at, *sender, body.clone(), *coding, session_id.as_deref());
                    let passed = claim.unless_displaced(upstream.pass(&at, request)).await?;
                    if passed.as_ref().is_err_and(|error| upstream::is_permanent(error)) {
                        // The reader finds the same fault here, so that the client gets the answer of a node.
                        self.read(at, Upload { is_counted: true, ..upload }, Vec::new(), true).await?;
                        return passed.map_err(IntakeError::Upstream);
                    }
                    is_passed = passed.map_err(IntakeError::Upstream)?;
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
        let Upload { body, coding, session_id, sender, key, is_counted, claim } = upload;
        let turn = self.turn(&at.project, sender, &claim).await?;
        let events = self.events.clone();
        let adoption = self.adoption.clone();
        let read = turn.run(move || {
            // Held here, because the work continues if the client disconnects.
            let _claim = claim;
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
                // Anyone with a public key could otherwise keep a flag in use, or revert a rollout.
                if !is_counted && sender == Sender::Server {
                    adoption.names.received(&at.to_string(), key, batch, instance);
                }
                Ok::<_, IntakeError>(())
            })?;
            if !is_counted && sender == Sender::Server && dropped.unreadable + dropped.oversized > 0 {
                adoption.names.note(&at.to_string(), Subject::Gap);
            }
            if !is_passed {
                events.count_dropped(sender, malformed + dropped.unreadable, dropped.oversized);
            }
            Ok(())
        });
        read.await.ok_or(IntakeError::Interrupted)?
    }
}
