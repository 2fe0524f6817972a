//! `meridian.relay.v1.AgentService`: streams to an agent what its SDK key may read.
//!
//! Only a stream counts against the key's quota. The other calls are the upkeep of that stream, and a fleet of agents
//! would otherwise use up the quota of their applications.

mod calls;

use std::sync::Arc;

use axum::body::Body;
use axum::http::Response;
use bytes::Bytes;
use futures::StreamExt as _;
use meridian_model::bounds::MAX_STORED_BYTES;
use meridian_model::patch::Patch;
use meridian_model::{Document, KeyHash};
use meridian_proto::relay::{
    FollowRequest, Offer, OfferDocumentsRequest, ProveRequest, ReportClientsRequest, ReportClientsResponse,
    SendEventsRequest, SendEventsResponse, agent_service_server,
};
use meridian_replication::edge::{Change, Excerpts};
use meridian_replication::reads::catalog::{Served, Subscription};
use prost::Message;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use self::calls::{Calls, Responder};
use super::call::AuthError;
use super::methods::read_body;
use super::response::PREFIX_BYTES;
use super::{
    CallKind, Caller, FrameStream, GrpcFrame, Handler, MAX_SDK_REQUEST_BYTES, SdkService, SharedFields,
    decode, edge,
};
use crate::admission::BytePermit;
use crate::adoption::{ClientId, Offerer};
use crate::auth::{self, Holder};
use crate::events::Sender;
use crate::events::batch::{BATCH_BYTES, BatchError};
use crate::intake::Upload;
use crate::lifecycle::StreamDeadline;
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::agents::Agent;
use crate::reads::consistency::Consistency;
use crate::reads::streams::StreamPermit;
use crate::reads::visible::Visible;
use crate::render::coding::Coding;

pub(super) const SERVICE: SdkService = SdkService {
    name: agent_service_server::SERVICE_NAME,
    key_header: None,
    unserved: None,
    methods: &[
        ("Follow", Handler::Stream(|caller, body| Box::pin(follow(caller, body)))),
        ("Attach", Handler::Duplex(|caller, body| Box::pin(attach(caller, body)))),
        ("Prove", Handler::Upkeep(|caller, body| Box::pin(prove(caller, body)))),
        ("ReportClients", Handler::Upkeep(|caller, body| Box::pin(report_clients(caller, body)))),
        ("SendEvents", Handler::Upkeep(|caller, body| Box::pin(send_events(caller, body)))),
        ("OfferDocuments", Handler::Upkeep(|caller, body| Box::pin(offer_documents(caller, body)))),
    ],
};

/// The number of `FollowResponse.documents`.
const DOCUMENTS_FIELD: u32 = 3;

type UnaryResult = Result<Response<GrpcFrame>, Status>;

async fn follow(caller: &Caller<'_>, body: Bytes) -> Result<Response<FrameStream>, Status> {
    let request = decode(body)?;
    Ok(Response::new(open(caller, admit(caller).await?, request)?.frames()))
}

async fn attach(caller: &Caller<'_>, body: Body) -> Result<Response<FrameStream>, Status> {
    let reader = admit(caller).await?;
    let mut calls = Calls::new(body);
    let stream = open(caller, reader, calls.first().await?)?;
    let answers = Responder::new(caller, &stream.reader, &stream.agent).answer_all(calls);
    Ok(Response::new(futures::stream::select(stream.frames(), answers).boxed()))
}

async fn admit(caller: &Caller<'_>) -> Result<Reader, Status> {
    caller.admit(&Consistency::default(), || sdk_key(caller, CallKind::Stream)).await
}

fn open(caller: &Caller<'_>, reader: Reader, request: FollowRequest) -> Result<AgentStream, Status> {
    let access = caller.access;
    let key = *reader.holder.hash();
    let open = access.open_stream(&reader, Some(caller.from))?;
    access.events.connected(&reader.environment, Some(caller.from));
    let client = ClientId::from_headers(caller.headers);
    let agent = access.agents.join(key, client.id);
    agent.track(&reader, client.name, caller.from.ip(), access);
    Ok(AgentStream {
        excerpts: Excerpts::new(access.replica.cluster_id(), key.id(), edge::digests(&request.held)?),
        takes_patch: edge::takes_patch(caller.headers),
        takes_public_keys: request.takes_public_keys,
        takes_expired_key: request.takes_expired_key,
        change: None,
        patch: None,
        sent_revision: None,
        releases: access.replica.catalog().subscribe(&reader.environment, caller.from),
        proofs: agent.proofs.subscribe(),
        stream_deadline: access.health.service().stream_deadline(),
        ends: Instant::now() + access.admission.stream_age(),
        access: access.clone(),
        agent,
        reader,
        open,
    })
}

/// Also answers an agent without a stream, which looks for a fresh node.
async fn prove(caller: &Caller<'_>, body: Body) -> UnaryResult {
    let reader = keeper(caller)?;
    let request: ProveRequest = decode(read_body(body).await?)?;
    let proof = edge::proof(&*caller.access.replica, request.confirm).await?;
    if let Some(agent) = agent(caller, &reader) {
        agent.proofs.send_replace(());
    }
    Ok(respond(&proof))
}

async fn report_clients(caller: &Caller<'_>, body: Body) -> UnaryResult {
    let reader = keeper(caller)?;
    let report: ReportClientsRequest = decode(read_body(body).await?)?;
    let agent = agent(caller, &reader).ok_or_else(|| Status::not_found("this agent has no stream here"))?;
    let (visible, _) = caller.access.look_now(&reader, 0).await?;
    agent.take_report(&report, &reader, &visible, caller.access);
    Ok(respond(&ReportClientsResponse {}))
}

async fn send_events(caller: &Caller<'_>, body: Body) -> UnaryResult {
    let reader = keeper(caller)?;
    let at = reader.environment.clone();
    let invalid = |error: BatchError| Status::invalid_argument(error.to_string());
    let intake = &caller.access.intake;
    let sender = caller.access.sender_of(&reader);
    let mut claim = intake.reserve(reader.claimant(), Some(caller.from), sender);
    let bytes = claim.read(body, PREFIX_BYTES + BATCH_BYTES + MAX_SDK_REQUEST_BYTES).await?;
    let SendEventsRequest { body, coding, session_id, is_of_public_key, environment } = decode(bytes)?;
    if environment.is_some_and(|named| named != at.to_string()) {
        return Err(Status::permission_denied(format!("this key sends only the events of {at}")));
    }
    let upload = Upload {
        body,
        coding: Coding::named(&coding).map_err(invalid)?,
        session_id,
        sender: if is_of_public_key { Sender::ClientSide } else { sender },
        key: Some(reader.holder.hash().id()),
        is_counted: false,
        claim,
    };
    intake.take(at, upload).await?;
    Ok(respond(&SendEventsResponse {}))
}

async fn offer_documents(caller: &Caller<'_>, body: Body) -> UnaryResult {
    let (access, reader) = (caller.access, keeper(caller)?);
    // Anyone can read a key in a page.
    if access.sender_of(&reader) != Sender::Server {
        return Err(Status::permission_denied("this key is for pages, so it offers no document"));
    }
    let mut claim = access.intake.reserve(reader.claimant(), Some(caller.from), Sender::Server);
    let bytes = claim.read(body, PREFIX_BYTES + MAX_STORED_BYTES + MAX_SDK_REQUEST_BYTES).await?;
    super::uploads::check_fields("OfferDocuments", bytes.get(PREFIX_BYTES..).unwrap_or_default())?;
    let OfferDocumentsRequest { offers } = decode(bytes)?;
    let view = access.replica.catalog().view();
    let key = view.directory.key(reader.holder.hash()).ok_or(AccessError::Revoked)?;
    let from = Offerer {
        name: format!("the agent at {} with key {}", caller.from.ip(), key.hash.id()),
        is_partial: key.targets.is_some(),
        reads: &|at| *at == reader.environment,
    };
    // An SDK key must not choose the words that an admin reads.
    let offers = offers.into_iter().map(|offer| Offer { holder: String::new(), ..offer });
    Ok(respond(&access.adoption.offers.take(offers.collect(), &from)))
}

fn sdk_key(caller: &Caller<'_>, call: CallKind) -> Result<Reader, AuthError> {
    let is_operator = |token| caller.access.auth.operator(&KeyHash::of(token)).is_some();
    if auth::bearer(caller.headers).is_some_and(is_operator) {
        let text =
            "this is an operator token, and an agent needs an sdk key: make one with `meridian key create`";
        return Err(Status::permission_denied(text).into());
    }
    caller.by_bearer(call, "", "").map_err(AuthError::of_agent)
}

/// The sender of a call that is not charged.
fn keeper(caller: &Caller<'_>) -> Result<Reader, Status> {
    sdk_key(caller, CallKind::Read).map_err(|refused| caller.deny(refused))
}

fn agent(caller: &Caller<'_>, reader: &Reader) -> Option<Arc<Agent>> {
    let Holder::Key(key) = reader.holder else { return None };
    caller.access.agents.get(key, ClientId::from_headers(caller.headers).id)
}

fn respond(message: &impl Message) -> Response<GrpcFrame> {
    Response::new(GrpcFrame::new(message, SharedFields::default(), BytePermit::default()))
}

struct AgentStream {
    access: Arc<Access>,
    reader: Reader,
    agent: Arc<Agent>,
    excerpts: Excerpts,
    takes_patch: bool,
    /// The newest that the agent's program knows.
    takes_public_keys: bool,
    takes_expired_key: bool,
    /// The change that is being sent.
    change: Option<Change>,
    /// Goes instead of the document of that change.
    patch: Option<Patch>,
    sent_revision: Option<u64>,
    releases: Subscription,
    /// Each proof of freshness wakes the stream to send the newest revision, because changes of other projects do not.
    proofs: watch::Receiver<()>,
    stream_deadline: StreamDeadline,
    ends: Instant,
    open: StreamPermit,
}

impl AgentStream {
    fn frames(self) -> FrameStream {
        let frames = futures::stream::try_unfold(self, |mut stream| async {
            let frame = stream.next().await.inspect_err(|_| stream.agent.cut())?;
            Ok(Some((frame, stream)))
        });
        frames.boxed()
    }

    async fn next(&mut self) -> Result<GrpcFrame, Status> {
        loop {
            if let Some(change) = &mut self.change
                && let Some(bytes) = change.next_bytes()
            {
                let Access { admission, agents, .. } = &*self.access;
                let project = &self.reader.environment.project;
                let patch = self.patch.take();
                let bytes = patch.as_ref().map_or(bytes, |patch| patch.frame.len() as u64);
                let permit = if change.has_document() {
                    admission.deliver(project, bytes).await
                } else {
                    admission.deliver_copy(project, bytes).await
                };
                let permit = permit.map_err(AccessError::from)?;
                let (message, document) = change.next_parts();
                let encoded = document.map(|document| agents.encoded(&document, patch.as_ref()));
                let shared = encoded.map(|encoded| SharedFields::plain(DOCUMENTS_FIELD, encoded));
                let frame = GrpcFrame::new(&message, shared.unwrap_or_default(), permit);
                self.change.take_if(|change| change.next_bytes().is_none());
                return Ok(frame);
            }
            if self.sent_revision.is_some() {
                tokio::select! {
                    biased;
                    end = self.stream_deadline.due() => return Err(AccessError::from(end).into()),
                    () = sleep_until(self.ends) => return Err(AccessError::Aged.into()),
                    () = self.open.displaced() => return Err(AccessError::Displaced.into()),
                    _ = self.releases.changed() => {}
                    _ = self.proofs.changed() => {}
                }
            }
            self.look().await?;
        }
    }

    async fn look(&mut self) -> Result<(), Status> {
        let (visible, _) = self.access.look_now(&self.reader, 0).await?;
        let (directory, revision) = (visible.directory(), visible.revision());
        if self.sent_revision.replace(revision) == Some(revision) {
            return Ok(());
        }
        let key = directory.key(self.reader.holder.hash()).ok_or(AccessError::Revoked)?;
        let served = visible.served();
        let release = served.map(|served| &*served.release);
        self.agent.sent(release.map_or(0, |release| release.version));
        let reads_list = |list: &_| visible.has_id_list(list);
        let excerpt = directory.excerpt(
            key,
            release,
            visible.awaited_digest(),
            self.takes_public_keys,
            self.takes_expired_key,
            reads_list,
        );
        let document = served.map(|served| &served.document);
        self.patch =
            match served.filter(|served| self.takes_patch && !self.excerpts.holds(&served.release.digest)) {
                // Boxed, so that idle streams do not hold the memory for this future.
                Some(served) => Box::pin(patch_for(&self.excerpts, &visible, served, &self.access)).await,
                None => None,
            };
        self.change = Some(self.excerpts.change(excerpt, document, directory, revision));
        Ok(())
    }
}

async fn patch_for(
    agent: &Excerpts,
    visible: &Visible<'_>,
    served: &Served,
    access: &Access,
) -> Option<Patch> {
    let base = visible.replaced(access.replica.catalog(), |digest| agent.holds(digest))?;
    let frame = access.renderings.patch_from(&base, served).await?;
    let Document { format, digest, .. } = served.document;
    Some(Patch { format, digest, base: base.release.digest, frame })
}
