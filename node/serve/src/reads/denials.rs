//! Decides which denied requests may come from a client that the cluster has served, and lists them for the count.

use std::net::SocketAddr;

use axum::http::HeaderMap;
use meridian_model::credential::parse_secret;
use meridian_model::{EnvironmentRef, KeyKind};
use meridian_proto::SIGN_IN_PREFIX;
use meridian_proto::relay::denial::Asker;

use super::access::Access;
use crate::adoption::{ClientId, Counted, DeniedClient};

/// How the credentials of pages and operators begin. Their clients never count.
const UNCOUNTED_PREFIXES: [&str; 5] = ["public-", "client-", "op-", "operator-", SIGN_IN_PREFIX];

/// A credential that is not valid here, and may have been.
#[derive(Debug)]
pub(crate) struct EndedKey {
    id: u64,
    /// `None` if the directory does not know the key.
    at: Option<EnvironmentRef>,
    is_canary: bool,
    pub(crate) asker: Asker,
}

impl Access {
    pub(crate) fn ended_key(&self, secret: &str, asker: Asker) -> Option<EndedKey> {
        let (hash, _) = parse_secret(secret).ok()?;
        let directory = &self.replica.catalog().view().directory;
        let is_valid = directory.key(&hash).is_some() || self.auth.operator(&hash).is_some();
        let known = directory.known_key(hash.id());
        let counts = match known {
            Some(key) => matches!(key.kind, KeyKind::Service | KeyKind::Canary),
            None => asker == Asker::Edge || !UNCOUNTED_PREFIXES.iter().any(|it| secret.starts_with(it)),
        };
        (counts && !is_valid && !self.auth.is_agent() && self.ready().is_ok()).then(|| EndedKey {
            id: u64::from_be_bytes(hash.id().0),
            at: known.map(|key| key.environment.clone()),
            is_canary: known.is_some_and(|key| key.kind == KeyKind::Canary),
            asker,
        })
    }

    /// Also for a request that a limit has refused, or that a cut-off node could not judge, because it gets no config either.
    pub(crate) fn count_denial(&self, key: Option<&EndedKey>, headers: &HeaderMap, from: Option<SocketAddr>) {
        let (Some(key), Some(from)) = (key, from) else { return };
        let client = DeniedClient {
            key: key.id,
            name: ClientId::of_session(headers).name,
            address: Some(from.ip()),
            asker: key.asker,
        };
        let known = key.at.as_ref().map(|at| Counted { at, id: key.id, is_canary: key.is_canary });
        self.adoption.clients.denied(client, known);
    }
}
