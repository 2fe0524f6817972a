//! Keeps the discovery document and the keys of each issuer.
//!
//! A node has one fetch under way for an issuer, and pauses between two. Tokens with unknown key ids therefore
//! cannot make it flood the issuer.

use std::sync::Arc;
use std::time::Duration;

use jsonwebtoken::DecodingKey;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use meridian_api::provider::{Metadata, Provider, ProviderError};
use meridian_model::bounds::MAX_ISSUERS;
use meridian_replication::platform::offload;
use quick_cache::sync::Cache;
use serde::Deserialize;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::{IdentityError, WAIT};

/// Below a client's deadline, so that its retries outlast the pause after a rotation of the keys.
const FETCH_PAUSE: Duration = Duration::from_secs(5);

/// A key that the issuer has withdrawn is accepted for this long.
const FRESH_FOR: Duration = Duration::from_secs(10 * 60);

/// While the issuer does not answer, its last keys are accepted up to this age.
const USABLE_FOR: Duration = Duration::from_secs(24 * 3_600);

/// A token without a key id is held against all keys. Issuers have fewer than ten.
const MAX_KEYS: usize = 64;

/// By address.
pub(crate) struct Issuers(Cache<String, watch::Sender<Known>>);

/// What an issuer has published.
pub(crate) struct Published {
    pub(crate) provider: Provider,
    pub(crate) metadata: Metadata,
    keys: Vec<Key>,
    fetched_at: Instant,
}

struct Key {
    id: Option<String>,
    key: DecodingKey,
}

#[derive(Clone, Default)]
struct Known {
    published: Option<Arc<Published>>,
    last_fetch: Fetch,
}

#[derive(Clone, Default)]
enum Fetch {
    #[default]
    None,
    UnderWay,
    Ended {
        at: Instant,
        error: Option<ProviderError>,
    },
}

impl Published {
    fn keys_with(&self, id: Option<&str>) -> impl Iterator<Item = &DecodingKey> {
        self.keys.iter().filter(move |it| id.is_none() || it.id.as_deref() == id).map(|it| &it.key)
    }
}

impl Issuers {
    pub(crate) fn new() -> Self {
        // Has spare capacity, because an eviction would end the pause of an issuer.
        Self(Cache::new(4 * MAX_ISSUERS))
    }

    pub(crate) async fn published(&self, url: &str) -> Result<Arc<Published>, IdentityError> {
        self.with(url, |_| true).await
    }

    /// The keys that have this id. Empty if the issuer has just said that it has none.
    pub(super) async fn keys(&self, url: &str, id: Option<&str>) -> Result<Vec<DecodingKey>, IdentityError> {
        let published = self.with(url, |it| it.keys_with(id).next().is_some()).await?;
        Ok(published.keys_with(id).cloned().collect())
    }

    /// Fetches anew unless what is kept is fresh and `suffices`.
    async fn with(
        &self,
        url: &str,
        suffices: impl Fn(&Published) -> bool,
    ) -> Result<Arc<Published>, IdentityError> {
        let asked_at = Instant::now();
        let Ok(slot) =
            self.0.get_or_insert_with(url, || Ok::<_, std::convert::Infallible>(Default::default()));
        let kept = |known: &Known, max_age| {
            known.published.clone().filter(|it| it.fetched_at.elapsed() < max_age && suffices(it))
        };
        if let Some(fresh) = kept(&slot.borrow(), FRESH_FOR) {
            return Ok(fresh);
        }
        start_fetch(url, &slot);
        let mut changes = slot.subscribe();
        let _ = timeout(WAIT, changes.wait_for(|known| !matches!(known.last_fetch, Fetch::UnderWay))).await;
        let known = slot.borrow().clone();
        if let Some(usable) = kept(&known, USABLE_FOR) {
            return Ok(usable);
        }
        match (known.last_fetch, known.published) {
            (Fetch::Ended { error: Some(error), .. }, _) => Err(error.into()),
            (Fetch::Ended { at, error: None }, Some(published)) if at >= asked_at => Ok(published),
            _ => Err(IdentityError::Pending),
        }
    }
}

/// Does nothing during a fetch and during the pause after it. The task ends by the deadlines of its two calls.
fn start_fetch(url: &str, slot: &watch::Sender<Known>) {
    let is_due = slot.send_if_modified(|known| {
        let is_due = match known.last_fetch {
            Fetch::None => true,
            Fetch::UnderWay => false,
            Fetch::Ended { at, .. } => at.elapsed() >= FETCH_PAUSE,
        };
        if is_due {
            known.last_fetch = Fetch::UnderWay;
        }
        is_due
    });
    if !is_due {
        return;
    }
    let (url, slot) = (url.to_owned(), slot.clone());
    tokio::spawn(async move {
        let fetched =
            fetch(url).await.inspect_err(|error| tracing::warn!(%error, "cannot fetch an issuer's keys"));
        slot.send_modify(|known| {
            let error = fetched.map(|published| known.published = Some(Arc::new(published))).err();
            known.last_fetch = Fetch::Ended { at: Instant::now(), error };
        });
    });
}

async fn fetch(url: String) -> Result<Published, ProviderError> {
    #[derive(Deserialize)]
    struct KeySet {
        keys: Vec<serde_json::Value>,
    }
    let stopping = ProviderError::unusable(&url, "this node is stopping");
    let provider = offload(move || Provider::new(&url)).await.map_err(|_| stopping)??;
    let metadata = provider.discover().await?;
    let KeySet { keys } = provider.get(&metadata.jwks_uri, None).await?;
    // One key of an unknown type must not hide the others.
    let keys = keys.into_iter().filter_map(|key| serde_json::from_value::<Jwk>(key).ok());
    let keys = keys.filter(|jwk| jwk.common.public_key_use != Some(PublicKeyUse::Encryption));
    let keys =
        keys.filter_map(|jwk| Some(Key { key: DecodingKey::from_jwk(&jwk).ok()?, id: jwk.common.key_id }));
    Ok(Published { provider, metadata, keys: keys.take(MAX_KEYS).collect(), fetched_at: Instant::now() })
}
