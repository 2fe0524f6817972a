//! Brings the documents that edges and agents have kept through a restore or a recovery to the members (ADR 0025).
//!
//! Each process keeps the best offer for each locked environment, and an edge passes those of its own followers on. Offers are
//! only in memory, so they are repeated while the lock lasts.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_client::{Error, FreshnessProver};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Version, wire};
use meridian_proto::raft::UptakeRequest;
use meridian_proto::relay::{Offer, OfferDocumentsRequest, OfferDocumentsResponse};
use meridian_replication::edge::EdgeReplica;
use meridian_replication::{Catalog, Handle};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::parse;

const OFFER_INTERVAL: Duration = Duration::from_secs(2);

/// Fits the largest document on a slow link.
const OFFER_TIMEOUT: Duration = Duration::from_secs(30);

/// Keeps a request without documents below 200 KB.
const MAX_OFFERS_PER_CALL: usize = 1_000;

const MAX_HOLDER_BYTES: usize = 200;

/// Clones share it. It holds one document for each locked environment at most.
#[derive(Clone)]
pub struct Offers {
    catalog: Arc<Catalog>,
    best: Arc<Mutex<BTreeMap<EnvironmentRef, Offer>>>,
}

/// The edge or the agent that makes a call.
pub(crate) struct Offerer<'a> {
    /// Names it to the operator.
    pub(crate) name: String,
    /// Its key has targets.
    pub(crate) is_partial: bool,
    pub(crate) reads: &'a dyn Fn(&EnvironmentRef) -> bool,
}

impl Offers {
    pub(super) fn new(catalog: Arc<Catalog>) -> Self {
        Self { catalog, best: Arc::default() }
    }

    /// Keeps each offer that is the best so far, or asks for its document.
    pub(crate) fn take(&self, offers: Vec<Offer>, from: &Offerer<'_>) -> OfferDocumentsResponse {
        let view = self.catalog.view();
        let mut best = self.best.lock();
        let mut wanted = Vec::new();
        for mut offer in offers {
            let Some(at) = parse(&offer.environment).filter(from.reads) else { continue };
            offer.is_partial |= from.is_partial;
            let is_better = best.get(&at).is_none_or(|known| rank(&offer) > rank(known));
            if !is_better || !may_be_lost(&view.directory, &at, offer.version) {
                continue;
            }
            if offer.document.is_empty() {
                wanted.push(offer.environment);
                continue;
            }
            offer.holder.truncate(offer.holder.floor_char_boundary(MAX_HOLDER_BYTES));
            offer.holder = match offer.holder.as_str() {
                "" => from.name.clone(),
                first => format!("{first}, through {}", from.name),
            };
            best.insert(at, offer);
        }
        OfferDocumentsResponse { wanted }
    }

    /// The best offer that any member has. That of a member which does not answer is missing.
    pub async fn gather(handle: &Handle, at: &EnvironmentRef) -> Option<Offer> {
        let responses =
            handle.adoption(&UptakeRequest { offer_of: at.to_string(), ..UptakeRequest::default() }).await;
        responses.into_iter().filter_map(|(_, response)| response.offer).max_by_key(rank)
    }

    pub(super) fn of(&self, environment: &str) -> Option<Offer> {
        self.best.lock().get(&parse(environment)?).cloned()
    }

    pub(super) fn forget_unlocked(&self) {
        let view = self.catalog.view();
        self.best.lock().retain(|at, _| view.directory.is_locked(at));
    }

    /// Makes the offers of an edge or an agent to its upstream, until cancelled.
    pub async fn send_to(
        self,
        upstream: FreshnessProver,
        replica: EdgeReplica,
        stopping: CancellationToken,
    ) -> Result<(), Infallible> {
        let offering = async {
            let mut ticks = crate::ticks(OFFER_INTERVAL);
            loop {
                ticks.tick().await;
                if let Err(error) = self.send_all(&upstream, &replica).await {
                    tracing::debug!(%error, "the upstream has not taken the offers for locked environments");
                }
            }
        };
        stopping.run_until_cancelled(offering).await.unwrap_or(Ok(()))
    }

    async fn send_all(&self, upstream: &FreshnessProver, replica: &EdgeReplica) -> Result<(), Error> {
        let send = |offers| upstream.offer_documents(OfferDocumentsRequest { offers }, OFFER_TIMEOUT);
        let own = replica.before_locks().into_iter().map(|(at, served)| {
            let offer =
                Offer { environment: at.to_string(), version: served.release.version, ..Offer::default() };
            (offer, Some(served))
        });
        let mut all: Vec<_> = own.collect();
        all.extend(self.best.lock().values().map(|offer| (offer.clone(), None)));
        for some in all.chunks(MAX_OFFERS_PER_CALL) {
            let versions = some.iter().map(|(offer, _)| Offer { document: Bytes::new(), ..offer.clone() });
            let OfferDocumentsResponse { wanted } = send(versions.collect()).await?;
            for (offer, own) in some.iter().filter(|(offer, _)| wanted.contains(&offer.environment)) {
                let document =
                    own.as_ref().map_or(offer.document.clone(), |it| wire::encode_document(&it.document));
                send(vec![Offer { document, ..offer.clone() }]).await?;
            }
        }
        Ok(())
    }
}

/// A newer version wins even if it is partial, because an older one may lack its stops.
fn rank(offer: &Offer) -> (Version, bool) {
    (offer.version, !offer.is_partial)
}

/// Versions continue above all lost ones.
fn may_be_lost(directory: &Directory, at: &EnvironmentRef, version: Version) -> bool {
    directory.is_locked(at) && directory.environment(at).is_some_and(|it| version < it.version_floor)
}
