//! Passes the events of an edge or an agent to the node that it follows.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use meridian_client::{Error, FreshnessProver};
use meridian_model::EnvironmentRef;
use meridian_proto::relay::{PassEventsRequest, SendEventsRequest};
use prost::Message as _;
use quick_cache::sync::Cache;

use super::forward::{self, Delivery, Destination, ForwardError, Forwarding, Outbox};
use super::metrics::{Metrics, Recipient};
use super::spool::{Chunk, Tenant};
use super::{Received, Sender, gzip, part_of_batch};
use crate::render::coding::Coding;

/// Fits the largest batch on a link of 10 Mbit/s.
const TIMEOUT: Duration = Duration::from_secs(10);

/// For this time an edge sends no events of an environment that has no place in the cluster. A node that gets a sink
/// takes about as long to restart.
const NO_PLACE_TIME: Duration = Duration::from_secs(5);

/// The environments whose events an edge gets. One that is forgotten costs a call.
const MAX_REMEMBERED: usize = 10_000;

type IsServed = dyn Fn(&EnvironmentRef) -> bool + Send + Sync;

/// Cheap to clone.
#[derive(Clone)]
pub struct Upstream {
    prover: FreshnessProver,
    /// When the cluster last said that it has no place for an environment's events. `None` on an agent, whose upstream
    /// counts its events in any case.
    without_place: Option<Arc<Cache<EnvironmentRef, Instant>>>,
    is_served: Option<Arc<IsServed>>,
}

impl Upstream {
    pub fn of_agent(prover: FreshnessProver) -> Self {
        Self { prover, without_place: None, is_served: None }
    }

    pub fn of_edge(prover: FreshnessProver) -> Self {
        Self { prover, without_place: Some(Arc::new(Cache::new(MAX_REMEMBERED))), is_served: None }
    }

    /// An agent then keeps the spooled events of other environments, which its present key may not send.
    #[must_use]
    pub fn serving(self, is_served: impl Fn(&EnvironmentRef) -> bool + Send + Sync + 'static) -> Self {
        Self { is_served: Some(Arc::new(is_served)), ..self }
    }

    pub(crate) fn is_of_agent(&self) -> bool {
        self.without_place.is_none()
    }

    pub(crate) fn may_have_place(&self, at: &EnvironmentRef) -> bool {
        self.said_no_place(at).is_none_or(|said| said.elapsed() >= NO_PLACE_TIME)
    }

    fn said_no_place(&self, at: &EnvironmentRef) -> Option<Instant> {
        self.without_place.as_ref()?.get(at)
    }

    /// Returns whether the cluster keeps the events. A cluster that had no place at its last answer loses nothing by a
    /// failure, so the edge then needs no answer.
    pub(crate) async fn pass(
        &self,
        at: &EnvironmentRef,
        request: PassEventsRequest,
    ) -> Result<bool, Box<Error>> {
        let Some(without_place) = &self.without_place else {
            let PassEventsRequest { body, coding, session_id, is_of_public_key, .. } = request;
            let environment = Some(at.to_string());
            let batch = SendEventsRequest { body, coding, session_id, is_of_public_key, environment };
            self.prover.send_events(batch, TIMEOUT).await?;
            return Ok(true);
        };
        match self.prover.pass_events(request, TIMEOUT).await {
            Ok(response) if response.is_kept => {
                without_place.remove(at);
                Ok(true)
            }
            Err(error) if is_permanent(&error) || self.said_no_place(at).is_none() => Err(error.into()),
            Ok(_) | Err(_) => {
                without_place.insert(at.clone(), Instant::now());
                Ok(false)
            }
        }
    }

    pub fn spawn_spool(
        &self,
        directory: &Path,
        spool_bytes: u64,
        metrics: &Metrics,
    ) -> Result<(Outbox, Forwarding), ForwardError> {
        forward::start(self.clone(), directory, spool_bytes, metrics)
    }
}

pub(crate) fn request(
    at: &EnvironmentRef,
    sender: Sender,
    body: Bytes,
    coding: Coding,
    session_id: Option<&str>,
) -> PassEventsRequest {
    PassEventsRequest {
        project: at.project.to_string(),
        environment: at.environment.to_string(),
        is_of_public_key: sender == Sender::ClientSide,
        body,
        coding: coding.name().to_owned(),
        session_id: session_id.map(str::to_owned),
    }
}

/// Whether the batch itself is wrong.
pub(crate) fn is_permanent(error: &Error) -> bool {
    matches!(error, Error::Invalid { .. })
}

fn by_environment(received: &Received<'_>) -> Tenant {
    Tenant::of(&received.at.to_string(), received.sender)
}

impl Destination for Upstream {
    const RECIPIENT: Recipient = Recipient::Upstream;
    const EXTENSION: &'static str = "pb";

    /// What an agent took under the key of another environment must not hold up its present events.
    fn tenant(&self) -> fn(&Received<'_>) -> Tenant {
        if self.is_of_agent() { by_environment } else { forward::by_project }
    }

    fn chunks(received: &Received<'_>) -> Vec<Chunk> {
        let body = gzip([&*received.well_formed_json()]).into();
        let request = request(received.at, received.sender, body, Coding::Gzip, received.instance);
        vec![Chunk { events: received.batch.events.len() as u64, content: request.encode_to_vec().into() }]
    }

    fn open(content: Bytes, part: Option<Range<usize>>) -> io::Result<Bytes> {
        let Some(part) = part else { return Ok(content) };
        let whole = PassEventsRequest::decode(content)?;
        Ok(PassEventsRequest { body: part_of_batch(&whole.body, part)?, ..whole }.encode_to_vec().into())
    }

    fn name(&self) -> String {
        self.prover.endpoint().map_or_else(|| "no node".to_owned(), |endpoint| endpoint.to_string())
    }

    async fn deliver(&self, chunk: Chunk) -> Delivery {
        let request = PassEventsRequest::decode(chunk.content).unwrap_or_default();
        let Ok(at) = EnvironmentRef::parse(&request.project, &request.environment) else {
            return Delivery::Refused("a file of the spool is damaged".to_owned());
        };
        if self.is_of_agent() && self.is_served.as_ref().is_some_and(|is_served| !is_served(&at)) {
            return Delivery::Failed(format!(
                "events of {at} go out only while the agent serves that environment"
            ));
        }
        match self.pass(&at, request).await {
            Ok(_) => Delivery::Accepted,
            Err(error) if is_permanent(&error) => Delivery::Refused(error.to_string()),
            Err(error) => Delivery::Failed(error.to_string()),
        }
    }
}
