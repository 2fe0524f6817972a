//! Monotonic reads of one environment.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use meridian_proto::config::{Demand, Freshness, GetConfigRequest};

use crate::{Client, Config, Error, Fetched};

/// Reads the config of one environment, with a request for each read.
///
/// Versions never decrease: if a node lags, the reader returns the config that it holds. After the first read
/// it fetches only patches.
///
/// Clones are cheap and share the config. A [`Subscription`](crate::Subscription) reads without requests.
#[derive(Clone)]
pub struct Reader {
    client: Client,
    message: GetConfigRequest,
    held: Arc<ArcSwapOption<Config>>,
}

impl Client {
    /// Creates a [`Reader`], whose reads never return a lower version than before.
    ///
    /// Both names may be empty when the credential is an SDK key: the key names its environment.
    pub fn reader(&self, project: &str, environment: &str) -> Reader {
        let (project, environment) = (project.to_owned(), environment.to_owned());
        let message = GetConfigRequest { project, environment, ..GetConfigRequest::default() };
        Reader { client: self.clone(), message, held: Arc::default() }
    }
}

impl Reader {
    /// Accepts only responses that meet this requirement. Reads fail with [`Error::Stale`] if no node can.
    pub fn consistency(mut self, consistency: Demand) -> Self {
        self.message.demand = Some(consistency);
        self
    }

    /// Returns the newer of the node's config and the held one, with the freshness of this response.
    pub async fn read(&self) -> Result<Arc<Config>, Error> {
        let held = self.held.load_full();
        let since_version = held.as_ref().map_or(0, |held| held.release.version);
        let message = GetConfigRequest { since_version, ..self.message.clone() };
        let response = match self.client.fetch(message, held.as_deref()).await?.try_into()? {
            Fetched::Config(config) => Response::Config(Arc::new(config)),
            Fetched::NotModified(freshness) => Response::NotModified(freshness),
        };
        let mut newest = None;
        self.held.rcu(|held| {
            newest = response.over(held.as_ref());
            newest.clone()
        });
        newest.ok_or(Error::Malformed { missing: "Release" })
    }

    /// The version held; 0 before the first successful read.
    pub fn version(&self) -> u64 {
        self.held.load().as_ref().map_or(0, |held| held.release.version)
    }
}

enum Response {
    Config(Arc<Config>),
    NotModified(Freshness),
}

impl Response {
    /// Picks the newer config, but always this response's freshness. That freshness holds for any newer
    /// config too, while the freshness from a concurrent read describes another moment.
    fn over(&self, held: Option<&Arc<Config>>) -> Option<Arc<Config>> {
        let freshness = match (self, held) {
            #[cfg(feature = "simulation")]
            (Self::Config(new), _) if crate::planted("hand-out-older") => return Some(new.clone()),
            (Self::Config(new), Some(held)) if new.release.version < held.release.version => &new.freshness,
            (Self::Config(new), _) => return Some(new.clone()),
            (Self::NotModified(freshness), _) => freshness,
        };
        held.map(|held| Arc::new(Config { freshness: freshness.clone(), ..(**held).clone() }))
    }
}

#[cfg(test)]
mod tests {
    use meridian_proto::config::Release;

    use super::*;

    fn config(version: u64, staleness_ms: u64) -> Arc<Config> {
        let release = Release { version, ..Release::default() };
        Arc::new(Config { release, freshness: stamp(staleness_ms), document: Default::default() })
    }

    fn stamp(staleness_ms: u64) -> Freshness {
        Freshness { staleness_ms: Some(staleness_ms), ..Freshness::default() }
    }

    #[test]
    fn reader_keeps_freshness_of_each_response() {
        for (response, held, expected) in [
            (Response::Config(config(5, 10)), None, Some(config(5, 10))),
            (Response::Config(config(5, 10)), Some(config(4, 20)), Some(config(5, 10))),
            (Response::Config(config(4, 10)), Some(config(5, 20)), Some(config(5, 10))),
            (Response::NotModified(stamp(10)), Some(config(5, 20)), Some(config(5, 10))),
            (Response::NotModified(stamp(10)), None, None),
        ] {
            assert_eq!(response.over(held.as_ref()), expected);
        }
    }
}
