//! How a subscription begins.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use meridian_proto::config::Demand;
use serde_json::Value;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::follow;
use super::handle::{Inner, Subscription};
use super::snapshot::{Snapshot, Source};
use super::state::State;
use crate::bundle::{Bundle, PublicKey};
use crate::cache::{Cache, Error as CacheError, Owner};
use crate::{Client, Config, Options};

/// How long [`Builder::init`] waits for a node unless it is told otherwise: a region that is silent is noticed, and
/// another one asked, within it.
const WAIT: Duration = Duration::from_secs(3);

/// How often nodes are polled while no stream can be had, unless told otherwise.
const POLL_EVERY: Duration = Duration::from_secs(5);

/// What a subscription is to be. Made with [`Client::subscribe`].
#[must_use = "a subscription begins with `init`"]
pub struct Builder {
    client: Client,
    project: String,
    environment: String,
    cache_file: Option<PathBuf>,
    bundle: Option<(PathBuf, Vec<PublicKey>)>,
    defaults: Value,
    wait: Duration,
    poll_every: Duration,
    max_staleness: Option<Duration>,
}

impl Client {
    /// Keeps the config of an environment at hand, whatever happens to the cluster: what an application wants. See
    /// [`Subscription`](crate::Subscription).
    ///
    /// Both names may be empty when the credential is an SDK key: the key names its environment.
    pub fn subscribe(&self, project: &str, environment: &str) -> Builder {
        Builder {
            client: self.clone(),
            project: project.to_owned(),
            environment: environment.to_owned(),
            cache_file: None,
            bundle: None,
            defaults: Value::Null,
            wait: WAIT,
            poll_every: POLL_EVERY,
            max_staleness: None,
        }
    }
}

impl Builder {
    /// Keeps the newest config in this file, and starts from it when no node can be reached. Directories are made.
    /// None by default: then nothing is remembered over a restart.
    ///
    /// One file for one environment and one process. After the cluster was set up anew its versions begin at 1 again:
    /// remove the file then, or the lower versions are not taken.
    pub fn cache_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.cache_file = Some(path.into());
        self
    }

    /// Starts from this [bundle](crate::bundle) when no node can be reached and nothing newer is in the cache file, if it was
    /// signed with one of these keys. It must be of this environment, whose names must have been given. Once it was used,
    /// no older version is taken from a node either.
    pub fn bundle(mut self, path: impl Into<PathBuf>, keys: impl IntoIterator<Item = PublicKey>) -> Self {
        self.bundle = Some((path.into(), keys.into_iter().collect()));
        self
    }

    /// Values for what the config lacks, and for as long as there is none. The same can be said at each
    /// [`Subscription::get_or`]; this is for those who read with [`Subscription::get`], or have many.
    pub fn defaults(mut self, defaults: Value) -> Self {
        self.defaults = defaults;
        self
    }

    /// How long [`Builder::init`] waits for a node at most; 3 s by default, zero not to wait.
    pub fn wait(mut self, wait: Duration) -> Self {
        self.wait = wait;
        self
    }

    /// How often a node is asked while no stream can be had; 5 s by default, half of it to one and a half. From
    /// 100 ms to one day.
    pub fn poll_every(mut self, interval: Duration) -> Self {
        self.poll_every = interval.clamp(Duration::from_millis(100), Options::MAX_DEADLINE);
        self
    }

    /// Takes configs only from nodes that have missed nothing older than this, as they can prove, and leaves a node
    /// that no longer can. Without it, a node that is cut off from its leader is not left while it answers. Streams take
    /// 1 s and more: less is refused. What is held goes on being served when no node can: [`Subscription::status`] tells.
    pub fn max_staleness(mut self, max_staleness: Duration) -> Self {
        self.max_staleness = Some(max_staleness);
        self
    }

    /// Reads the cache file and the bundle, begins to follow, and waits until a node has answered or the wait is over.
    ///
    /// Never fails: it says what there is. [`Status::problem`](super::Status::problem) has the reason when that is not
    /// [`Source::Live`], naming each endpoint, and [`Status::cache_problem`](super::Status::cache_problem) if the file
    /// was refused, as [`Status::bundle_problem`](super::Status::bundle_problem) has it of the bundle. Must be called within a tokio runtime.
    pub async fn init(self) -> (Subscription, Source) {
        let authorization = self.client.caller.authorization.as_ref();
        let owner = Owner::new(&self.project, &self.environment, authorization.map(|value| value.as_bytes()));
        let (cache, cached, cache_problem) = match self.cache_file {
            None => (None, None, None),
            Some(path) => open(Cache { path, owner }).await,
        };
        let (bundled, bundle_problem) = match self.bundle {
            None => (None, None),
            Some((path, keys)) => match read(path, keys, &self.project, &self.environment).await {
                Ok(config) => (Some(config), None),
                Err(problem) => {
                    tracing::warn!(problem, "the bundle is not used");
                    (None, Some(problem))
                }
            },
        };
        let defaults = Snapshot::of_defaults(Arc::new(self.defaults));
        let first = match cached {
            Some(config) => defaults.next(Source::Cached, config),
            None => defaults,
        };
        let state = Arc::new(State::new(first, cache, cache_problem, bundle_problem));
        if let Some(config) = bundled {
            state.begin_with_bundled(config).await;
        }
        let demand = self.max_staleness.map(|max_staleness| Demand {
            max_staleness_ms: Some(u64::try_from(max_staleness.as_millis()).unwrap_or(u64::MAX)),
            ..Demand::default()
        });
        let follow = follow::Follow {
            client: self.client,
            project: self.project,
            environment: self.environment,
            demand,
            poll_every: self.poll_every,
            state: state.clone(),
        };
        let following = tokio::spawn(follow.run()).abort_handle();
        let subscription = Subscription { inner: Arc::new(Inner { state: state.clone(), following }) };
        let _ = timeout(self.wait, state.live()).await;
        let source = state.current().source();
        (subscription, source)
    }
}

/// The config in a bundle, if it is of this environment.
async fn read(
    path: PathBuf,
    keys: Vec<PublicKey>,
    project: &str,
    environment: &str,
) -> Result<Config, String> {
    let shown = path.display().to_string();
    let read = spawn_blocking(move || Bundle::read(&path, &keys)).await.map_err(|error| error.to_string())?;
    let (bundle, _) = read.map_err(|error| format!("cannot use the bundle {shown}: {error}"))?;
    if (&*bundle.project, &*bundle.environment) != (project, environment) {
        let (of, of_environment) = (bundle.project, bundle.environment);
        return Err(format!(
            "the bundle {shown} is of {of}/{of_environment}, not of {project}/{environment}"
        ));
    }
    Ok(bundle.config)
}

/// What the file holds. A file that belongs to somebody else is left alone.
async fn open(cache: Cache) -> (Option<Cache>, Option<Config>, Option<String>) {
    let opened = cache.clone();
    // The task only ends otherwise when the runtime is shut down.
    let loaded = spawn_blocking(move || opened.load()).await.unwrap_or(Ok(None));
    match loaded {
        Ok(config) => (Some(cache), config, None),
        Err(error) => {
            tracing::warn!(%error, "the cached config is not used");
            let cache = (!matches!(error, CacheError::Foreign { .. })).then_some(cache);
            (cache, None, Some(error.to_string()))
        }
    }
}
