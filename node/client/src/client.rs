//! A client and what applications do with it: read and follow configs.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use meridian_proto::config::{GetConfigRequest, GetConfigResponse};
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};

use crate::budget::Budget;
use crate::call::{Caller, Tally};
use crate::health::Circuit;
use crate::limit::Gate;
use crate::line::Line;
use crate::pool::Pool;
use crate::read::Manner;
use crate::{Endpoint, Error, Fetched, Options, Secret, Upstream, Watch};

/// A client of one cluster. Cheap to clone; clones share connections and what they know of the nodes.
///
/// Every call ends within [`Options::deadline`]. A change keeps the request id of its message, so that one whose
/// outcome stayed [`Error::Unknown`] can be repeated; where it is empty, a new one is made.
#[derive(Clone)]
pub struct Client {
    pub(crate) caller: Arc<Caller>,
}

impl Client {
    /// A client of these endpoints. Connects on first use.
    ///
    /// Fails with [`Error::Options`] if the options hold no endpoint or too many, or a token or trace that cannot be sent; with
    /// [`Error::Tls`] if the certificates or the key cannot be used.
    pub fn new(options: Options) -> Result<Self, Error> {
        if options.endpoints.is_empty() {
            return Err(Error::Options("no endpoint was given"));
        }
        if options.endpoints.len() > Options::MAX_ENDPOINTS {
            return Err(Error::Options("more than 64 endpoints were given"));
        }
        let dialer = options.dialer()?;
        let Options { endpoints, region, token, deadline, attempt_timeout, resolver, .. } = options;
        let authorization = token.as_ref().map(bearer).transpose()?;
        let traceparent = options.traceparent.map(|text| text.parse()).transpose();
        let traceparent = traceparent
            .map_err(|_| Error::Options("the traceparent holds characters that cannot be sent"))?;
        let caller = Caller {
            pool: Pool::new(endpoints, region.as_deref(), dialer, &resolver),
            authorization,
            traceparent,
            deadline: deadline.min(Options::MAX_DEADLINE),
            attempt_timeout: attempt_timeout.min(Options::MAX_DEADLINE),
            gate: Gate::default(),
            hedges: Budget::of_hedges(),
            retries: Budget::of_retries(),
            tally: Tally::default(),
        };
        Ok(Self { caller: Arc::new(caller) })
    }

    /// The config served now, if it is newer than the one the caller holds. Hedged: a node that is slow to answer does
    /// not make the caller wait.
    ///
    /// Any node's word is taken, and one that is behind may answer with an older version than another one did before,
    /// unless the message says with `since_version` what the caller holds. [`Client::reader`] does that.
    ///
    /// With a `demand`, nodes that cannot prove it are passed by; [`Error::Stale`] when nobody can until the deadline.
    /// That a node does not know the environment or the key is believed then only if no sound node knows better.
    ///
    /// The document comes whole, whatever `takes_patch` says.
    pub async fn get_config(&self, message: GetConfigRequest) -> Result<Fetched, Error> {
        self.fetch(message, None).await?.try_into()
    }

    /// As [`Client::get_config`], as the node said it. A caller who has the document of `since_version` may be sent less.
    pub(crate) async fn fetch(
        &self,
        mut message: GetConfigRequest,
        held: Option<Bytes>,
    ) -> Result<GetConfigResponse, Error> {
        message.takes_patch = held.is_some();
        let mut answer = self.ask(message.clone()).await?;
        let patch = std::mem::take(&mut answer.patch);
        let (Some(held), Some(release), false) = (held, &answer.release, patch.is_empty()) else {
            return Ok(answer);
        };
        match self.caller.patched(&held, &patch, release) {
            Some(document) => Ok(GetConfigResponse { document, ..answer }),
            None => self.ask(GetConfigRequest { takes_patch: false, ..message }).await,
        }
    }

    async fn ask(&self, message: GetConfigRequest) -> Result<GetConfigResponse, Error> {
        let is_demanding = message.demand.is_some();
        let send = |line: Line, request| async move { line.config().get_config(request).await };
        self.caller.read(Manner::Hedged { is_demanding }, message, send).await
    }

    /// Follows the config of an environment from `since_version` (0: from the one served now). See [`Watch`].
    ///
    /// Both names may be empty when the credential is an SDK key: the key names its environment.
    pub fn watch(&self, project: &str, environment: &str, since_version: u64) -> Watch {
        Watch::new(self.caller.clone(), project, environment, since_version)
    }

    /// Follows everything that the token reads, as nodes keep it. See [`Upstream`].
    pub fn upstream(&self) -> Upstream {
        Upstream::new(self.caller.clone())
    }

    /// What this client thinks of each node behind its endpoints, most preferred first; endpoints behind which no node
    /// is known stand at the end.
    pub fn nodes(&self) -> Vec<NodeHealth> {
        let now = Instant::now();
        let known = self.caller.pool.peers().map(|peer| {
            let health = peer.health();
            NodeHealth {
                endpoint: peer.endpoint.clone(),
                circuit: health.circuit(now),
                is_silent: health.is_silent(now),
                p95: health.measured_p95(),
                last_failure: health.last_failure(),
            }
        });
        let unresolved = self.caller.pool.unresolved().into_iter().map(|(endpoint, why)| NodeHealth {
            endpoint,
            circuit: Circuit::Open,
            is_silent: false,
            p95: None,
            last_failure: Some(why),
        });
        known.chain(unresolved).collect()
    }

    /// What this client and its clones have sent so far.
    pub fn counts(&self) -> Counts {
        let tally = &self.caller.tally;
        Counts {
            reads: tally.reads.load(Relaxed),
            attempts: tally.attempts.load(Relaxed),
            answered: tally.answered.load(Relaxed),
            hedges: tally.hedges.load(Relaxed),
            retries: tally.retries.load(Relaxed),
            held_back: tally.held_back.load(Relaxed),
            patches: tally.patches.load(Relaxed),
            misfits: tally.misfits.load(Relaxed),
        }
    }
}

/// One node, as a client sees it.
#[derive(Clone, Debug)]
pub struct NodeHealth {
    /// Where it is. An endpoint whose host is a name may stand here once for each of its addresses.
    pub endpoint: Endpoint,
    /// Whether it is asked.
    pub circuit: Circuit,
    /// Nothing has come back for suspiciously long.
    pub is_silent: bool,
    /// 95 of 100 of its last answers took no longer; absent before the first 16.
    pub p95: Option<Duration>,
    /// Why it failed last, if it did not serve since.
    pub last_failure: Option<String>,
}

/// Requests of a client. All rise from 0; `hedges + retries` is what failover added to the reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Reads that were asked for.
    pub reads: u64,
    /// Requests that went out, for reads and changes.
    pub attempts: u64,
    /// Those of them that brought what was asked for.
    pub answered: u64,
    /// Reads for which a second node was asked before the first one had answered.
    pub hedges: u64,
    /// Attempts at reads after one that failed.
    pub retries: u64,
    /// Retries that had to wait, because those before them had used the budget up.
    pub held_back: u64,
    /// Configs of which only what was different came.
    pub patches: u64,
    /// Times that this did not fit, so that the whole document had to be asked for.
    pub misfits: u64,
}

fn bearer(token: &Secret) -> Result<MetadataValue<Ascii>, Error> {
    let mut value: MetadataValue<Ascii> = format!("Bearer {}", token.expose())
        .parse()
        .map_err(|_| Error::Options("the token holds characters that cannot be sent"))?;
    value.set_sensitive(true);
    Ok(value)
}
