//! One config as an application reads it.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use meridian_proto::documents::Format;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::sync::lock;
use crate::{Config, Reporter};

/// Bounds the paths with a value of another type that a snapshot remembers. Further ones are not reported.
const MAX_MISMATCHED_PATHS: usize = 64;

/// Where a config comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// The application's defaults: no node has responded and there is no cached config.
    Defaults,
    /// A signed [bundle](crate::bundle). No node has confirmed it since this process started.
    Bundled,
    /// From the cache on disk; no node has confirmed it since this process started.
    Cached,
    /// A node. The source stays `Live` when the node is lost; [`Status`](super::Status) reports the
    /// staleness.
    Live,
}

impl std::fmt::Display for Source {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Defaults => "defaults",
            Self::Bundled => "bundled",
            Self::Cached => "cached",
            Self::Live => "live",
        })
    }
}

/// A value cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValueError {
    /// The path does not exist.
    #[error("the config has no {path:?}")]
    Missing {
        /// The requested path.
        path: String,
    },
    /// The value has another type.
    #[error("{path:?} in the config is of another type: {why}")]
    Type {
        /// The requested path.
        path: String,
        /// The expected and the actual type.
        why: String,
    },
    /// The document is not JSON, so it has no paths.
    #[error("the config is not JSON: {why}")]
    NotJson {
        /// The parse error.
        why: String,
    },
}

/// One immutable version of a config, or the defaults. Read related values from the same snapshot.
///
/// # Paths
///
/// `checkout.timeout_ms` is a member of the object `checkout`, and `hosts.0` is the first element of an
/// array. A member whose name contains dots takes precedence: in `{"a.b": 1, "a": {"b": 2}}`, `a.b` is 1. A
/// path that the document lacks is looked up in the defaults.
#[derive(Debug)]
pub struct Snapshot {
    source: Source,
    config: Option<Config>,
    /// The document, if it is JSON; parsed once, when it arrives.
    document: Result<Value, String>,
    defaults: Arc<Value>,
    mismatches: Arc<AtomicU64>,
    /// The mismatches of this snapshot alone. The first is logged.
    own_mismatches: AtomicU64,
    /// Paths whose value is known to have another type. The client does not reject a version for them, because an
    /// earlier version brought the mismatch.
    mismatched: Mutex<BTreeSet<String>>,
    pub(super) reporter: AssertUnwindSafe<Reporter>,
}

impl Snapshot {
    pub(super) fn of_defaults(defaults: Arc<Value>) -> Self {
        Self {
            source: Source::Defaults,
            config: None,
            document: Ok(Value::Null),
            defaults,
            mismatches: Arc::default(),
            mismatched: Mutex::default(),
            reporter: AssertUnwindSafe::default(),
            own_mismatches: AtomicU64::default(),
        }
    }

    /// The snapshot that follows this one. Reports its version.
    pub(super) fn next(&self, source: Source, config: Config) -> Self {
        let document = serde_json::from_slice(&config.document).map_err(|error| error.to_string());
        let mut mismatched = lock(&self.mismatched).clone();
        match &document {
            Ok(new) => {
                mismatched.retain(|path| {
                    self.document.as_ref().is_ok_and(|old| find(old, path) == find(new, path))
                });
                self.reporter.applied(config.release.version);
            }
            // The application parses a text itself.
            Err(_) if Format::from_proto(config.release.format).is_some_and(Format::is_opaque) => {
                self.reporter.applied(config.release.version);
            }
            Err(why) => {
                self.reporter.rejected(config.release.version, &format!("the config is not JSON: {why}"))
            }
        }
        Self {
            source,
            config: Some(config),
            document,
            defaults: self.defaults.clone(),
            mismatches: self.mismatches.clone(),
            mismatched: Mutex::new(mismatched),
            reporter: AssertUnwindSafe(self.reporter.0.clone()),
            own_mismatches: AtomicU64::default(),
        }
    }

    /// Where it comes from.
    pub fn source(&self) -> Source {
        self.source
    }

    /// The release, its freshness on arrival, and the document; `None` for the defaults.
    pub fn config(&self) -> Option<&Config> {
        self.config.as_ref()
    }

    /// The version; 0 for the defaults.
    pub fn version(&self) -> u64 {
        self.config.as_ref().map_or(0, |config| config.release.version)
    }

    /// The value at a path, as the caller's type.
    pub fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, ValueError> {
        let in_document = self.document.as_ref().ok().and_then(|document| find(document, path));
        let Some(value) = in_document.or_else(|| find(&self.defaults, path)) else {
            return Err(match &self.document {
                Ok(_) => ValueError::Missing { path: path.to_owned() },
                Err(why) => ValueError::NotJson { why: why.clone() },
            });
        };
        T::deserialize(value)
            .map_err(|error| ValueError::Type { path: path.to_owned(), why: error.to_string() })
    }

    /// Returns the value at a path, or `default` if it is missing or has another type. Type errors are
    /// counted in [`Status::mismatches`](super::Status::mismatches) and logged once per version.
    /// A new one also [rejects](Self::reject) the version.
    pub fn get_or<T: DeserializeOwned>(&self, path: &str, default: T) -> T {
        match self.get(path) {
            Ok(value) => value,
            Err(ValueError::Missing { .. }) => default,
            Err(error @ (ValueError::Type { .. } | ValueError::NotJson { .. })) => {
                self.mismatches.fetch_add(1, Relaxed);
                if self.own_mismatches.fetch_add(1, Relaxed) == 0 {
                    tracing::warn!(%error, version = self.version(), "a default is used instead of the config's value");
                }
                // A read never waits. The next one reports what this one skips.
                if let Ok(mut known) = self.mismatched.try_lock()
                    && known.len() < MAX_MISMATCHED_PATHS
                    && known.insert(path.to_owned())
                {
                    self.reject(&error.to_string());
                }
                default
            }
        }
    }

    /// Tells the cluster that the application cannot use this version, which can revert a running rollout.
    /// The subscription serves the version until a newer one arrives.
    pub fn reject(&self, reason: &str) {
        self.reporter.rejected(self.version(), reason);
    }

    pub(super) fn mismatches(&self) -> u64 {
        self.mismatches.load(Relaxed)
    }
}

/// The recursion is bounded, because `serde_json` parses at most 128 levels.
fn find<'a>(value: &'a Value, path: &str) -> Option<&'a Value> {
    let child = |name: &str| match value {
        Value::Object(members) => members.get(name),
        Value::Array(elements) => elements.get(name.parse::<usize>().ok()?),
        _ => None,
    };
    child(path).or_else(|| {
        let (first, rest) = path.split_once('.')?;
        find(child(first)?, rest)
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn snapshot(document: &str) -> Snapshot {
        let defaults = Arc::new(json!({"checkout": {"retries": 3, "timeout_ms": 1}}));
        let config = Config {
            release: Default::default(),
            freshness: Default::default(),
            document: document.to_owned().into(),
        };
        Snapshot::of_defaults(defaults).next(Source::Live, config)
    }

    #[test]
    fn snapshot_resolves_paths() {
        let document = json!({
            "checkout": {"timeout_ms": 800, "name": "x", "nothing": null},
            "hosts": [{"port": 1}, {"port": 2}],
            "a.b": 1, "a": {"b": 2, "c.d": 3}, "": 4,
        });
        for (path, value) in [
            ("checkout.timeout_ms", Some(json!(800))),
            ("checkout.retries", Some(json!(3))),
            ("checkout.nothing", Some(json!(null))),
            ("checkout", Some(document["checkout"].clone())),
            ("hosts.1.port", Some(json!(2))),
            ("hosts.2.port", None),
            ("hosts.x", None),
            ("a.b", Some(json!(1))),
            ("a.c.d", Some(json!(3))),
            ("", Some(json!(4))),
            ("checkout.timeout_ms.more", None),
            ("..", None),
            ("nowhere", None),
        ] {
            let found = snapshot(&document.to_string()).get::<Value>(path);
            let missing = ValueError::Missing { path: path.to_owned() };
            assert_eq!(found, value.ok_or(missing), "{path:?}");
        }
    }

    #[test]
    fn snapshot_deserializes_caller_types() {
        #[derive(serde::Deserialize, PartialEq, Debug)]
        struct Checkout {
            timeout_ms: u32,
        }
        let snapshot = snapshot(r#"{"checkout": {"timeout_ms": 800}, "on": true, "ratio": 0.5, "s": "t"}"#);
        assert_eq!(snapshot.get("checkout"), Ok(Checkout { timeout_ms: 800 }));
        assert_eq!(snapshot.get_or("checkout.timeout_ms", 5_u64), 800);
        assert!(snapshot.get_or("on", false));
        assert_eq!(snapshot.get_or("ratio", 1.0), 0.5);
        assert_eq!(snapshot.get_or("s", String::new()), "t");
        assert_eq!(snapshot.get_or("nowhere", 7), 7);
        assert_eq!(snapshot.mismatches(), 0, "what is not there is no mistake");
    }

    #[test]
    fn snapshot_type_mismatch_uses_default_and_counts() {
        let snapshot = snapshot(r#"{"n": "800", "big": 3000000000, "negative": -1}"#);
        assert_eq!(snapshot.get_or("n", 5), 5);
        assert_eq!(snapshot.get_or("big", 5_i32), 5);
        assert_eq!(snapshot.get_or("negative", 5_u32), 5);
        assert_eq!(snapshot.mismatches(), 3);
        assert!(matches!(snapshot.get::<u32>("n"), Err(ValueError::Type { .. })));
    }

    #[test]
    fn snapshot_of_non_json_uses_defaults() {
        let snapshot = snapshot("not json");
        assert_eq!(snapshot.get_or("checkout.retries", 0), 3, "those given at the start");
        assert_eq!(snapshot.get_or("other", 9), 9);
        assert_eq!(snapshot.mismatches(), 1);
        assert!(matches!(snapshot.get::<u32>("other"), Err(ValueError::NotJson { .. })));
    }
}
