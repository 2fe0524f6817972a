//! Passes the events of an edge or an agent to the node that it follows.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use meridian_client::{Error, FreshnessProver};
use meridian_model::EnvironmentRef;
use meridian_proto::relay::{PassEventsRequest, SendEventsRequest};
use prost::Message as _;
use quick_cache::sync::Cache;

use super::forward::{self, Delivery, Destination, ForwardError, Forwarding, Outbox};
use super::metrics::{Metrics, Recipient};
use super::spool::Chunk;
use super::{Received, Sender, gzip};
use crate::render::coding::Coding;

/// Fits the largest batch on a link of 10 Mbit/s.
const TIMEOUT: Duration = Duration::from_secs(10);

/// For this time an edge sends no events of an environment that has no place in the cluster. A node that gets a sink
/// takes about as long to restart.
const NO_PLACE_TIME: Duration = Duration::from_secs(5);

/// The environments whose events an edge gets. One that is forgotten costs a call.
const MAX_REMEMBERED: usize = 10_000;

/// Cheap to clone.
#[derive(Clone)]
pub struct Upstream {
    prover: FreshnessProver,
    /// When the cluster last said that it has no place for an environment's events. `None` on an agent, whose upstream
    /// counts its events in any case.
    without_place: Option<Arc<Cache<EnvironmentRef, Instant>>>,
}

impl Upstream {
    pub fn of_agent(prover: FreshnessProver) -> Self {
        Self { prover, without_place: None }
    }

    pub fn of_edge(prover: FreshnessProver) -> Self {
        Self { prover, without_place: Some(Arc::new(Cache::new(MAX_REMEMBERED))) }
    }

    /// An edge counts its events itself.
    pub(crate) fn counts_events(&self) -> bool {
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
            let batch = SendEventsRequest { body, coding, session_id, is_of_public_key };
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

pub(crate) fn request(at: &EnvironmentRef, batch: SendEventsRequest) -> PassEventsRequest {
    let SendEventsRequest { body, coding, session_id, is_of_public_key } = batch;
    PassEventsRequest {
        project: at.project.to_string(),
        environment: at.environment.to_string(),
        is_of_public_key,
        body,
        coding,
        session_id,
    }
}

/// Whether the batch itself is wrong.
pub(crate) fn is_permanent(error: &Error) -> bool {
    matches!(error, Error::Invalid { .. })
}

impl Destination for Upstream {
    const RECIPIENT: Recipient = Recipient::Upstream;
    const EXTENSION: &'static str = "pb";

    fn chunks(received: &Received<'_>) -> Vec<Chunk> {
        let batch = SendEventsRequest {
            body: gzip([&*received.well_formed_json()]).into(),
            coding: Coding::Gzip.name().to_owned(),
            session_id: received.instance.map(str::to_owned),
            is_of_public_key: received.sender == Sender::Visitor,
        };
        let content = request(received.at, batch).encode_to_vec().into();
        vec![Chunk { events: received.batch.events.len() as u64, content }]
    }

    fn name(&self) -> String {
        self.prover.endpoint().map_or_else(|| "no node".to_owned(), |endpoint| endpoint.to_string())
    }

    async fn deliver(&self, chunk: Chunk) -> Delivery {
        let request = PassEventsRequest::decode(chunk.content).unwrap_or_default();
        let Ok(at) = EnvironmentRef::parse(&request.project, &request.environment) else {
            return Delivery::Refused("a file of the spool is damaged".to_owned());
        };
        match self.pass(&at, request).await {
            Ok(_) => Delivery::Accepted,
            Err(error) if is_permanent(&error) => Delivery::Refused(error.to_string()),
            Err(error) => Delivery::Failed(error.to_string()),
        }
    }
}
