//! Reads the body of `initialize`. No error quotes it, because it holds personal data.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use meridian_evaluation::read_context;
use meridian_evaluation::statsig::{Device, NameHash, User};
use serde::{Deserialize, Deserializer};

use crate::http::evaluation::{ContextError, MAX_CONTEXT_BYTES};

/// Fits the largest context of the other protocols in base64, and the SDK's metadata.
pub const MAX_BODY_BYTES: usize = 2 * MAX_CONTEXT_BYTES;

/// `statsig-js` sends no more.
const MAX_PREFETCHED_USERS: usize = 5;

/// SDKs write `null` for what they lack.
#[derive(Debug, Deserialize)]
pub struct Request {
    #[serde(default, deserialize_with = "or_default")]
    pub user: User,
    #[serde(default, deserialize_with = "or_default", rename = "statsigMetadata")]
    pub device: Device,
    #[serde(default, deserialize_with = "or_default")]
    pub hash: NameHash,
    #[serde(rename = "full_checksum")]
    pub checksum: Option<String>,
    /// The time of the values that the client holds for this user.
    #[serde(default, deserialize_with = "or_default", rename = "sinceTime")]
    since_ms: u64,
    /// The time of the values that it holds for the same ids, whatever their attributes.
    #[serde(default, deserialize_with = "or_default", rename = "partialUserMatchSinceTime")]
    same_ids_since_ms: u64,
    /// Further users, by their key in the cache of `statsig-js`. It does not ask for them again, so it would keep their
    /// old values if an answer lacked them.
    #[serde(default, deserialize_with = "or_default", rename = "prefetchUsers")]
    pub(super) prefetched: BTreeMap<String, User>,
}

impl Request {
    /// A browser encodes its body as reversed base64 of Latin-1.
    pub fn read(body: &[u8], is_encoded: bool) -> Result<Self, ContextError> {
        let request: Option<Self> = if is_encoded {
            let reversed: Vec<_> = body.iter().rev().copied().collect();
            let latin_1 = BASE64_STANDARD.decode(reversed).map_err(|_| ContextError::Malformed)?;
            read_context(latin_1.into_iter().map(char::from).collect::<String>().as_bytes())
        } else {
            read_context(body)
        };
        request.filter(|it| it.prefetched.len() <= MAX_PREFETCHED_USERS).ok_or(ContextError::Malformed)
    }

    pub(super) fn since_ms(&self) -> u64 {
        self.since_ms
    }

    /// The time of the newest release that the client has seen.
    pub(super) fn seen_ms(&self) -> u64 {
        self.since_ms.max(self.same_ids_since_ms)
    }

    /// Whether "no updates" leaves the client with this user's values.
    pub(super) fn holds_values(&self) -> bool {
        self.since_ms > 0
    }
}

fn or_default<'de, D: Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}
