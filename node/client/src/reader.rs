//! Reading one environment again and again, with a memory.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use meridian_proto::config::{Demand, Freshness, GetConfigRequest};

use crate::{Client, Config, Error, Fetched};

/// Reads the config of one environment whenever it is asked to, from whichever node answers.
///
/// Guarantees that versions never fall: a node that is behind what this reader has handed out is answered over with
/// what the reader holds. It fetches a document once; later reads ask only whether there is a newer one, and what is
/// different in it.
///
/// Cheap to clone; clones share what they hold. Applications that want the config at hand without a request for each
/// look want a [`Subscription`](crate::Subscription).
#[derive(Clone)]
pub struct Reader {
    client: Client,
    message: GetConfigRequest,
    held: Arc<ArcSwapOption<Config>>,
}

impl Client {
    /// Reads the config of an environment again and again, and never a lower version than before. See [`Reader`].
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

    /// Alias of [`Reader::consistency`].
    pub fn demand(self, demand: Demand) -> Self {
        self.consistency(demand)
    }

    /// The newest config that the node which answered or this reader knows. Its freshness is that of the answer.
    pub async fn read(&self) -> Result<Arc<Config>, Error> {
        let held = self.held.load_full();
        let since_version = held.as_ref().map_or(0, |held| held.release.version);
        let message = GetConfigRequest { since_version, ..self.message.clone() };
        let held = held.map(|held| held.document.clone());
        let answer = match self.client.fetch(message, held).await?.try_into()? {
            Fetched::Config(config) => Answer::Config(Arc::new(config)),
            Fetched::NotModified(freshness) => Answer::NotModified(freshness),
        };
        let mut newest = None;
        self.held.rcu(|held| {
            newest = answer.over(held.as_ref());
            newest.clone()
        });
        newest.ok_or(Error::Malformed { missing: "Release" })
    }

    /// The version held; 0 before the first successful read.
    pub fn version(&self) -> u64 {
        self.held.load().as_ref().map_or(0, |held| held.release.version)
    }
}

enum Answer {
    Config(Arc<Config>),
    NotModified(Freshness),
}

impl Answer {
    /// The newer of this and what is held, with the freshness of this: whatever it does not lack, a newer config does
    /// not lack either. Another read may have brought that one meanwhile, whose stamp says nothing about this moment.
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
    fn each_read_has_the_stamp_of_its_own_answer() {
        for (answer, held, expected) in [
            (Answer::Config(config(5, 10)), None, Some(config(5, 10))),
            (Answer::Config(config(5, 10)), Some(config(4, 20)), Some(config(5, 10))),
            (Answer::Config(config(4, 10)), Some(config(5, 20)), Some(config(5, 10))),
            (Answer::NotModified(stamp(10)), Some(config(5, 20)), Some(config(5, 10))),
            (Answer::NotModified(stamp(10)), None, None),
        ] {
            assert_eq!(answer.over(held.as_ref()), expected);
        }
    }
}
