//! The client and its calls for reading configs.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use meridian_proto::config::{GetConfigRequest, GetConfigResponse};
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};

use crate::budget::Budget;
use crate::call::{Caller, Counters};
use crate::credential::{Credential, Renew};
use crate::health::Circuit;
use crate::pool::Pool;
use crate::read::ReadMode;
use crate::stubs::Stubs;
use crate::sync::lock;
use crate::upstream::Role;
use crate::{Config, Endpoint, Error, Fetched, Options, Secret, Tls, Upstream, Watch};

/// A client of one cluster. Clones are cheap, and share connections and node health.
///
/// Every call ends within [`Options::deadline`]. A change uses the request id in its message, or a new one if
/// that is empty. Repeat a change with the same id after [`Error::Unknown`].
///
/// A read of the admin API prefers a current node. If only stale ones answer, it returns the least stale response, and logs a
/// warning.
#[derive(Clone)]
pub struct Client {
    pub(crate) caller: Arc<Caller>,
}

impl Client {
    /// A client of these endpoints. Connects on first use.
    ///
    /// Fails with [`Error::Options`] for no or too many endpoints, or a token or trace that is not a valid
    /// header. Fails with [`Error::Tls`] for an unusable certificate or key.
    pub fn new(options: Options) -> Result<Self, Error> {
        Self::build(options, None, None)
    }

    /// Like [`Client::new`], for a token that expires. When a node denies the token, the client calls `renew`. If that
    /// gives another token, the call or the stream goes on with it. The time in `renew` can exceed a call's deadline.
    ///
    /// If a new key has other targets, watches, subscriptions and readers get the held version again, with the new objects.
    pub fn renewing<F>(options: Options, renew: impl Fn() -> F + Send + Sync + 'static) -> Result<Self, Error>
    where
        F: Future<Output = Result<Secret, Error>> + Send + 'static,
    {
        Self::build(options, Some(Box::new(move || Box::pin(renew()))), None)
    }

    /// Calls the `renew` of [`Client::renewing`] now, and returns whether it gave another token. Open streams keep the
    /// token that they began with.
    pub async fn renew_token(&self) -> Result<bool, Error> {
        self.caller.credential.renew().await
    }

    /// Uses the authorities and the client certificate of `tls` for new connections. The server name stays.
    /// If `tls` drops an authority, the open connections take no further byte, and the client connects again.
    ///
    /// Fails with [`Error::Options`] if the client was made without TLS, and with [`Error::Tls`] as [`Client::new`] does.
    pub fn replace_certificates(&self, tls: &Tls) -> Result<(), Error> {
        let own =
            self.caller.pool.dialer.tls.as_ref().ok_or(Error::Options("this client was made without TLS"))?;
        let next = tls.trust()?;
        lock(&own.current).replace(next);
        Ok(())
    }

    pub(crate) fn build(
        options: Options,
        renew: Option<Renew>,
        forwarded_for: Option<MetadataValue<Ascii>>,
    ) -> Result<Self, Error> {
        if options.endpoints.is_empty() {
            return Err(Error::Options("no endpoint was given"));
        }
        if options.endpoints.len() > Options::MAX_ENDPOINTS {
            return Err(Error::Options("more than 64 endpoints were given"));
        }
        let dialer = options.dialer()?;
        let own_region = options.own_region().and_then(|region| region.parse().ok());
        let Options { endpoints, region, token, deadline, attempt_timeout, resolver, .. } = options;
        let credential = Credential::new(token.as_ref(), renew)?;
        let traceparent = options.traceparent.map(|text| text.parse()).transpose();
        let traceparent = traceparent
            .map_err(|_| Error::Options("the traceparent holds characters that cannot be sent"))?;
        let caller = Caller {
            pool: Pool::new(endpoints, region.as_deref(), dialer, &resolver),
            credential,
            traceparent,
            region: own_region,
            forwarded_for,
            deadline: deadline.min(Options::MAX_DEADLINE),
            attempt_timeout: attempt_timeout.min(Options::MAX_DEADLINE),
            hedges: Budget::of_hedges(),
            retries: Budget::of_retries(),
            fresh_retries: Budget::of_retries(),
            counters: Counters::default(),
            has_warned_of_staleness: false.into(),
        };
        Ok(Self { caller: Arc::new(caller) })
    }

    /// Fetches the current config, if it is newer than `since_version`. The request is hedged.
    ///
    /// Without `since_version`, a lagging node may return an older version than an earlier call did.
    /// [`Client::reader`] prevents that.
    ///
    /// With a `demand`, the client skips nodes that cannot meet it, and fails with [`Error::Stale`] if none
    /// can. It then reports an unknown environment or key only if no healthy node knows it.
    ///
    /// The document always comes whole, regardless of `takes_patch`.
    pub async fn get_config(&self, message: GetConfigRequest) -> Result<Fetched, Error> {
        self.fetch(message, None).await?.try_into()
    }

    /// Like [`Client::get_config`]. Also returns the newer version that a rollout has yet to bring to the
    /// responding node's region.
    pub async fn get_config_and_coming(
        &self,
        message: GetConfigRequest,
    ) -> Result<(Fetched, Option<u64>), Error> {
        const COMING: &str = "meridian-coming-version";
        let send = |stubs: Stubs, mut request: tonic::Request<GetConfigRequest>| async move {
            request.get_mut().takes_patch = false;
            request.metadata_mut().insert(COMING, MetadataValue::from_static("true"));
            let response = stubs.config().get_config(request).await?;
            let coming = response
                .metadata()
                .get(COMING)
                .and_then(|version| version.to_str().ok()?.parse::<u64>().ok());
            Ok::<_, tonic::Status>(response.map(|response| (response, coming)))
        };
        let mode = ReadMode::Hedged { demand: message.demand };
        let (response, coming) = self.caller.read(mode, message, send).await?;
        Ok((response.try_into()?, coming))
    }

    /// Fetches a config, as a patch if the caller holds that of `since_version`. A lagging node can send an older one.
    pub(crate) async fn fetch(
        &self,
        mut message: GetConfigRequest,
        held: Option<&Config>,
    ) -> Result<GetConfigResponse, Error> {
        message.takes_patch = held.is_some();
        let mut response = self.ask(message.clone()).await?;
        let patch = std::mem::take(&mut response.patch);
        let (Some(held), Some(release)) = (held, &response.release) else { return Ok(response) };
        if response.not_modified && held.yields_to(release) {
            return self.ask(GetConfigRequest { since_version: 0, takes_patch: false, ..message }).await;
        }
        if patch.is_empty() {
            return Ok(response);
        }
        match self.caller.patched(&held.document, &patch, release) {
            Some(document) => Ok(GetConfigResponse { document, ..response }),
            None => self.ask(GetConfigRequest { takes_patch: false, ..message }).await,
        }
    }

    async fn ask(&self, message: GetConfigRequest) -> Result<GetConfigResponse, Error> {
        let mode = ReadMode::Hedged { demand: message.demand };
        let send = |stubs: Stubs, request| async move { stubs.config().get_config(request).await };
        self.caller.read(mode, message, send).await
    }

    /// Follows the config of an environment from `since_version` (0: from the one served now). See [`Watch`].
    ///
    /// Both names may be empty when the credential is an SDK key: the key names its environment.
    pub fn watch(&self, project: &str, environment: &str, since_version: u64) -> Watch {
        Watch::new(self.caller.clone(), project, environment, since_version)
    }

    /// Streams all state that the token may read, as an edge does. See [`Upstream`].
    pub fn upstream(&self) -> Upstream {
        Upstream::new(self.caller.clone(), Role::Edge)
    }

    /// Streams what the SDK key may read, as an agent does.
    pub fn agent_upstream(&self) -> Upstream {
        Upstream::new(self.caller.clone(), Role::Agent { id: fastrand::u64(1..) })
    }

    /// Returns [`Options::attempt_timeout`].
    pub fn attempt_timeout(&self) -> Duration {
        self.caller.attempt_timeout
    }

    /// Returns the health of each node, most preferred first. Unresolved endpoints come last.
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

    /// Returns the request counters of this client and its clones.
    pub fn counts(&self) -> Counts {
        let counters = &self.caller.counters;
        Counts {
            reads: counters.reads.load(Relaxed),
            attempts: counters.attempts.load(Relaxed),
            answered: counters.answered.load(Relaxed),
            hedges: counters.hedges.load(Relaxed),
            retries: counters.retries.load(Relaxed),
            held_back: counters.held_back.load(Relaxed),
            patches: counters.patches.load(Relaxed),
            misfits: counters.misfits.load(Relaxed),
        }
    }
}

/// One node, as a client sees it.
#[derive(Clone, Debug)]
pub struct NodeHealth {
    /// The node's endpoint. A host name appears once for each of its addresses.
    pub endpoint: Endpoint,
    /// The state of its circuit breaker.
    pub circuit: Circuit,
    /// Requests to it have gone unanswered for unusually long.
    pub is_silent: bool,
    /// The 95th percentile of its recent latency; `None` before 16 responses.
    pub p95: Option<Duration>,
    /// Why it failed last, if it did not serve since.
    pub last_failure: Option<String>,
}

/// Request counters of a client. `hedges + retries` is the load that failover added to the reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Reads that the application started.
    pub reads: u64,
    /// Requests that went out, for reads and changes.
    pub attempts: u64,
    /// Attempts that succeeded.
    pub answered: u64,
    /// Reads for which a second node was asked before the first one had answered.
    pub hedges: u64,
    /// Attempts at reads after one that failed.
    pub retries: u64,
    /// Times that a retry waited for the retry budget.
    pub held_back: u64,
    /// Configs that arrived as a patch.
    pub patches: u64,
    /// Patches that did not apply, so that the client fetched the whole document.
    pub misfits: u64,
}
