//! The context of all reads, and the checks that every protocol shares.

use std::net::SocketAddr;
use std::sync::Arc;

use meridian_flags::objects::Type;
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyKind, Name, SdkKey, Version};
use meridian_ratelimit::LimitError;
use meridian_ratelimit::request::Purpose;
use meridian_replication::{Handle, Replica};

use crate::admission::{Admission, Entry, Verdict, sender};
use crate::adoption::{AdoptionTracker, Subject, UsageKeeper};
use crate::auth::{Auth, Holder, Reason};
use crate::claimant::Claimant;
use crate::events::{Events, Sender};
use crate::intake::Intake;
use crate::lifecycle::{Health, NotServingError, StreamEnd};
use crate::listener::Origin;
use crate::objects::Objects;
use crate::observability::telemetry::Requests;
use crate::reads::agents::Agents;
use crate::reads::consistency::{Consistency, ConsistencyChecker, ConsistencyError, Stamp, Stamper};
use crate::reads::evaluations::Evaluations;
use crate::reads::payloads::{PayloadError, Payloads};
use crate::reads::streams::{StreamPermit, Streams};
use crate::reads::visible::Visible;
use crate::render::cache::Renderings;
use crate::reviews::Reviews;

/// Everything that a read needs. All listeners share one.
pub struct Access {
    pub replica: Arc<dyn Replica>,
    pub auth: Auth,
    pub health: Health,
    pub stamper: Stamper,
    pub checker: ConsistencyChecker,
    pub admission: Admission,
    pub events: Events,
    pub objects: Objects,
    pub renderings: Renderings,
    pub payloads: Payloads,
    pub streams: Arc<Streams>,
    pub requests: Requests,
    pub adoption: Arc<AdoptionTracker>,
    pub agents: Agents,
    pub intake: Intake,
    pub evaluations: Evaluations,
    pub reviews: Reviews,
}

/// A client that is authorized for one environment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reader {
    pub(crate) environment: EnvironmentRef,
    pub(crate) holder: Holder,
    /// The region that the client runs in, if it has named one that differs from this node's.
    pub(crate) home: Option<Name>,
}

impl Reader {
    pub(crate) fn new(environment: EnvironmentRef, holder: Holder) -> Self {
        Self { environment, holder, home: None }
    }

    pub(crate) fn claimant(&self) -> Claimant<'_> {
        self.holder.claimant(&self.environment)
    }
}

/// Why an authorized reader is not served further. Except after a revocation, another node may serve it.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    #[error("this credential was revoked, or it expired")]
    Revoked,
    #[error("this node is {0}: another one may serve")]
    NotServing(NotServingError),
    #[error("this stream has reached its age: open it again")]
    Aged,
    #[error("this node is stale: connect again, because another one may be current")]
    LetGo,
    #[error("this node is full, and gives this stream's place to a client that holds fewer: open it again")]
    Displaced,
    #[error(transparent)]
    Inconsistent(Box<ConsistencyError>),
    #[error(transparent)]
    Limited(#[from] LimitError),
    #[error(transparent)]
    NoPayload(Box<PayloadError>),
}

impl From<StreamEnd> for AccessError {
    fn from(end: StreamEnd) -> Self {
        match end {
            StreamEnd::NotServing(away) => Self::NotServing(away),
            StreamEnd::LetGo => Self::LetGo,
        }
    }
}

impl From<ConsistencyError> for AccessError {
    fn from(inconsistent: ConsistencyError) -> Self {
        Self::Inconsistent(Box::new(inconsistent))
    }
}

impl From<PayloadError> for AccessError {
    fn from(error: PayloadError) -> Self {
        Self::NoPayload(Box::new(error))
    }
}

impl Access {
    /// Records the evaluation of a flag, or with `None` that the reader has fetched all of them.
    #[inline]
    pub(crate) fn record_use(&self, reader: &Reader, flag: Option<(Type, &str)>) {
        let (names, key) = (&self.adoption.names, reader.holder.hash().id());
        // Anyone with a public key could otherwise keep a flag in use.
        if names.is_news(key, flag.map(|(_, name)| name)) && self.sender_of(reader) == Sender::Server {
            let environment = reader.environment.to_string();
            let Some((of_type, name)) = flag else { return names.note(&environment, Subject::ReadsAll(key)) };
            names.note(&environment, Subject::Object(&of_type.id(name)));
            names.note(&environment, Subject::Reports(key));
        }
    }

    /// Whether this is an agent, and the client runs on its machine. Compressing for it would cost both more time than it saves.
    pub(crate) fn is_sidecar_of(&self, client: Origin) -> bool {
        self.auth.is_agent() && client.is_local && client.address.ip().is_loopback()
    }

    pub fn usage_keeper(&self, handle: &Handle) -> UsageKeeper {
        UsageKeeper {
            handle: handle.clone(),
            objects: self.objects.clone(),
            usage: self.adoption.usage.clone(),
        }
    }

    /// Records that a report of the reader was dropped.
    pub(crate) fn record_gap(&self, reader: &Reader) {
        if self.sender_of(reader) == Sender::Server {
            self.adoption.names.note(&reader.environment.to_string(), Subject::Gap);
        }
    }

    /// What the reader may see, taken after the consistency check.
    pub async fn look<'a>(
        &'a self,
        consistency: &Consistency,
        reader: &'a Reader,
    ) -> Result<(Visible<'a>, Stamp), AccessError> {
        if *consistency != Consistency::default() {
            let kind = self.kind_of(reader);
            // Boxed, so that other readers do not pay for the size of this future.
            Box::pin(self.checker.check_for(consistency, &reader.environment, kind, reader.home.as_ref()))
                .await?;
        }
        self.look_now(reader, consistency.at_least_version).await
    }

    /// Like [`Self::look`], without a consistency check.
    pub(crate) async fn look_now<'a>(
        &'a self,
        reader: &'a Reader,
        at_least_version: Version,
    ) -> Result<(Visible<'a>, Stamp), AccessError> {
        let (view, stamp) = self.stamper.look();
        // A key that was revoked before a linearizable read must not read.
        let key = self.reauthorize(reader, &view.directory)?;
        let kind = key.map_or(KeyKind::Service, |key| key.kind);
        let reads_history = key.is_none_or(|key| !key.no_history);
        // An agent's release is the payload already.
        let targets = if self.auth.is_agent() { None } else { key.and_then(|key| key.targets.clone()) };
        let Some(targets) = targets else {
            return Ok((Visible::whole(view, reader, kind).with_history(reads_history), stamp));
        };
        let bound = Box::pin(Visible::bound(view, reader, kind, targets, at_least_version, &self.payloads));
        Ok((bound.await?.with_history(reads_history), stamp))
    }

    /// A token reads as a service does.
    pub(super) fn kind_of(&self, reader: &Reader) -> KeyKind {
        let view = self.replica.catalog().view();
        let key = reader.holder.still_reads(&reader.environment, &view.directory).ok().flatten();
        key.map_or(KeyKind::Service, |key| key.kind)
    }

    /// The key decides whose events a reader sends, because anyone with a public key can choose the route.
    pub(crate) fn sender_of(&self, reader: &Reader) -> Sender {
        let view = self.replica.catalog().view();
        let key = reader.holder.still_reads(&reader.environment, &view.directory).ok().flatten();
        let is_of_page = key.is_some_and(SdkKey::is_in_page);
        if is_of_page || matches!(reader.holder, Holder::PublicKey(_)) {
            Sender::ClientSide
        } else {
            Sender::Server
        }
    }

    pub fn open_stream(&self, reader: &Reader, from: Option<SocketAddr>) -> Result<StreamPermit, LimitError> {
        let open = self.streams.claim(reader.claimant(), from);
        let open = open.inspect_err(|refused| self.count_refused_stream(reader, from, refused));
        open.inspect_err(|refused| self.events.rejected(&reader.environment, from, refused))
    }

    /// Admits or refuses a request with a valid credential, for all limits.
    pub(crate) fn charge(
        &self,
        entry: &Entry,
        reader: &Reader,
        purpose: Purpose,
        from: Option<SocketAddr>,
    ) -> Verdict {
        let verdict = self.admission.charge(entry, sender(&reader.environment, &reader.holder), purpose);
        self.count_request(reader, purpose, from, &verdict.result);
        if let Err(refused) = &verdict.result {
            self.events.rejected(&reader.environment, from, refused);
        }
        verdict
    }

    /// Checks the credential again, and returns it if it is a key.
    pub(super) fn reauthorize<'d>(
        &self,
        reader: &Reader,
        directory: &'d Directory,
    ) -> Result<Option<&'d SdkKey>, AccessError> {
        if let Ok(key) = reader.holder.still_reads(&reader.environment, directory) {
            return Ok(key);
        }
        self.auth.denials().note(Reason::Revoked, None, None);
        self.events.rejected(&reader.environment, None, &AccessError::Revoked);
        Err(AccessError::Revoked)
    }
}
