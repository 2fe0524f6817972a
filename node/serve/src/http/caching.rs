//! The `Cache-Control` header.
//!
//! A shared cache must not store an authenticated response (RFC 9111, 3.5). `public` allows it, and `Vary:
//! authorization` gives each credential its own entry. Some caches honor only `Vary: accept-encoding` and
//! would serve configs without a credential, so the operator has to opt in to `public`.

use axum::http::HeaderValue;

use crate::config;

pub(super) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");

/// How long a cache may keep a response, and for which clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifetime {
    /// For long polls, and for reads with a consistency requirement.
    NoStore,
    /// For the protocols of vendors, whose keys a shared cache would not tell apart.
    NoCache,
    /// For the served release.
    Newest,
    /// For an immutable version.
    Version,
    /// For all that a canary key gets. A shared cache that ignores `Vary` would hand an untested version to every client.
    Canary,
}

/// The `Cache-Control` values of a node.
#[derive(Debug)]
pub struct Caching {
    newest: HeaderValue,
    version: HeaderValue,
    canary: HeaderValue,
}

impl Caching {
    pub fn new(config: &config::Http) -> Self {
        const YEAR_S: u64 = 31_536_000;
        let config::Http { shared, max_age, stale_if_error, .. } = config;
        let (max_age_s, stale_s) = (max_age.as_secs(), stale_if_error.as_secs());
        // The client revalidates each time, at the cost of a 304.
        let private = format!("private, max-age=0, stale-if-error={stale_s}");
        let newest = if *shared {
            // While the nodes respond, a cached config is at most twice `max_age` old.
            format!(
                "public, max-age={max_age_s}, stale-while-revalidate={max_age_s}, stale-if-error={stale_s}"
            )
        } else {
            private.clone()
        };
        let scope = if *shared { "public" } else { "private" };
        let value = |text| HeaderValue::try_from(text).expect("words and numbers are header text");
        Self {
            canary: value(private),
            newest: value(newest),
            version: value(format!("{scope}, max-age={YEAR_S}, immutable")),
        }
    }

    pub(super) fn header(&self, lifetime: Lifetime) -> HeaderValue {
        match lifetime {
            Lifetime::NoStore => NO_STORE,
            Lifetime::NoCache => HeaderValue::from_static("private, no-cache"),
            Lifetime::Newest => self.newest.clone(),
            Lifetime::Version => self.version.clone(),
            Lifetime::Canary => self.canary.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_control_is_private_by_default() {
        let check = |config, newest, version| {
            let caching = Caching::new(&config);
            assert_eq!((caching.newest, caching.version), (newest, version));
        };
        check(
            config::Http::default(),
            HeaderValue::from_static("private, max-age=0, stale-if-error=86400"),
            HeaderValue::from_static("private, max-age=31536000, immutable"),
        );
        check(
            config::Http { shared: true, ..config::Http::default() },
            HeaderValue::from_static("public, max-age=5, stale-while-revalidate=5, stale-if-error=86400"),
            HeaderValue::from_static("public, max-age=31536000, immutable"),
        );
    }
}
