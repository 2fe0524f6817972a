//! `Cache-Control` and `Vary` headers.
//!
//! A shared cache must not store an authenticated response (RFC 9111, 3.5). `public` allows it, and `Vary:
//! authorization` gives each credential its own entry. Some caches honor only `Vary: accept-encoding` and
//! would serve configs without a credential, so the operator has to opt in to `public`.

use axum::http::HeaderValue;

use crate::config;

pub(super) const VARY: HeaderValue = HeaderValue::from_static("accept-encoding, authorization");

/// For polls, streams, reads with a consistency requirement, and refusals.
pub(super) const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");

/// The `Cache-Control` values of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Caching {
    /// For the served release.
    pub(super) newest: HeaderValue,
    /// For an immutable version.
    pub(super) version: HeaderValue,
    /// For all that a canary key gets. A shared cache that ignores `Vary` would hand an untested version to every client.
    pub(super) canary: HeaderValue,
}

impl Caching {
    pub fn new(config: &config::Http) -> Self {
        const YEAR_S: u64 = 31_536_000;
        let config::Http { shared, max_age, stale_if_error, .. } = config;
        let (max_age_s, stale_s) = (max_age.as_secs(), stale_if_error.as_secs());
        // The client revalidates each time, at the cost of a 304.
        let private = format!("private, max-age=0, stale-if-error={stale_s}");
        let newest = match shared {
            // While the nodes respond, a cached config is at most twice `max_age` old.
            true => format!(
                "public, max-age={max_age_s}, stale-while-revalidate={max_age_s}, stale-if-error={stale_s}"
            ),
            false => private.clone(),
        };
        let scope = if *shared { "public" } else { "private" };
        let value = |text| HeaderValue::try_from(text).expect("words and numbers are header text");
        Self {
            canary: value(private),
            newest: value(newest),
            version: value(format!("{scope}, max-age={YEAR_S}, immutable")),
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
