//! Hands the readers that count to the guards of rollouts: those with an SDK key that is neither public nor a job's.
//!
//! A `meridian follow` with a token counts too, but only for waits, because the guards judge only the groups of SDK keys.

use std::hash::BuildHasher as _;
use std::net::SocketAddr;

use axum::http::HeaderMap;
use foldhash::quality::FixedState;
use meridian_model::state::Directory;
use meridian_model::{Format, KeyKind, Release, Version};
use meridian_proto::config::ReportConfigRequest;
use meridian_proto::formats::{OLD_TOO_METADATA, RECOVERED_METADATA};
use meridian_proto::raft::ClientReport;

use super::access::{Access, Reader};
use super::payloads::Held;
use super::rare_header::rare_header;
use super::visible::Visible;
use crate::adoption::{ClientId, Counted, Delivery, Holds, Poll, SESSION_IDS, UNKNOWN_VERSION, stable_hash};
use crate::auth::Holder;

impl Reader {
    fn key_id(&self) -> Option<u64> {
        let Holder::Key(hash) = &self.holder else { return None };
        Some(u64::from_be_bytes(hash.id().0))
    }

    fn token_id(&self) -> Option<u64> {
        let (Holder::Operator(hash) | Holder::Configured(hash)) = &self.holder else { return None };
        Some(u64::from_be_bytes(hash.id().0))
    }

    pub(crate) fn counted(&self, directory: &Directory) -> Option<Counted<'_>> {
        let id = self.key_id()?;
        let is_canary = match directory.key(self.holder.hash())?.kind {
            KeyKind::Service => false,
            KeyKind::Canary => true,
            KeyKind::Job | KeyKind::Public => return None,
        };
        Some(Counted { at: &self.environment, id, is_canary })
    }

    /// Leaves out the other streams of tokens, because no program depends on a person's `meridian watch`.
    pub(crate) fn counted_stream(&self, directory: &Directory, client: ClientId) -> Option<Counted<'_>> {
        match self.token_id() {
            Some(id) => client.keeps_file.then_some(Counted { at: &self.environment, id, is_canary: false }),
            None => self.counted(directory),
        }
    }
}

/// Who sends a request that is not a stream.
#[derive(Clone, Copy)]
pub(crate) struct Poller<'a> {
    pub(crate) headers: &'a HeaderMap,
    pub(crate) from: Option<SocketAddr>,
    pub(crate) holds: Holds,
    pub(crate) held: Option<Held>,
    /// The only format that it can read. `None` if it takes any.
    pub(crate) format: Option<Format>,
}

impl Access {
    /// Counts a request as a sign of life, or of a restart.
    pub(crate) fn count_poll(&self, reader: &Reader, visible: &Visible<'_>, poller: Poller<'_>) {
        let Poller { headers, from, holds, held, format } = poller;
        let id = SESSION_IDS.iter().find_map(|name| rare_header(headers, name));
        let address = from.map(|from| from.ip());
        let session = match (id, address) {
            (Some(id), _) => stable_hash(id.as_bytes()),
            (None, Some(address)) => FixedState::default().hash_one(address),
            (None, None) => return,
        };
        let (Some(key), Some(served)) = (reader.key_id(), visible.served()) else { return };
        let version = counted_version(visible, &served.release, held, format);
        let is_cross_region = reader.home.is_some();
        let poll = Poll { session, has_session_id: id.is_some(), holds, address, is_cross_region, version };
        self.adoption.clients.poll(
            &reader.environment,
            key,
            || reader.counted(visible.directory()),
            poll,
            || delivery(visible, version),
        );
    }

    /// Returns false if the client should repeat the report, because its stream counts and was not found.
    pub(crate) async fn count_report(
        &self,
        reader: &Reader,
        request: ReportConfigRequest,
        headers: &HeaderMap,
    ) -> bool {
        let counted = reader.counted(&self.replica.catalog().view().directory);
        let token = reader.token_id();
        let Some(key) = token.or(counted.map(|counted| counted.id)) else { return true };
        let report = ClientReport {
            key,
            client_id: request.client_id,
            version: request.version,
            rejected: request.rejected,
            rejects_old_too: headers.contains_key(OLD_TOO_METADATA),
            has_recovered: headers.contains_key(RECOVERED_METADATA),
            environment: token.map(|_| reader.environment.to_string()).unwrap_or_default(),
        };
        let is_found = self.adoption.deliver_report(&self.replica, &reader.environment.project, report).await;
        // Asked last, because the `follow` of 0.7.0 names itself only on its stream.
        is_found || token.is_some() && !ClientId::from_headers(headers).keeps_file
    }
}

/// The served version, unless the client reads only another format, or holds a release above the newest one of any region.
pub(super) fn counted_version(
    visible: &Visible<'_>,
    served: &Release,
    held: Option<Held>,
    format: Option<Format>,
) -> Version {
    let is_after_head = |held: Held| {
        visible.directory().environment(visible.environment()).is_none_or(|environment| {
            // A restore moves `last_time_ms` past the lost releases.
            environment.head == served.version || held.is_after(environment.head, environment.last_time_ms)
        })
    };
    let is_ahead =
        held.is_some_and(|held| held.is_after(served.version, served.time_ms) && is_after_head(held));
    let is_unreadable = format.is_some_and(|format| format != served.format);
    if is_ahead || is_unreadable { UNKNOWN_VERSION } else { served.version }
}

/// Whether a rollout brings the version that a reader is served.
pub(super) fn delivery(visible: &Visible<'_>, version: Version) -> Delivery {
    let environment = visible.directory().environment(visible.environment()).filter(|it| it.head == version);
    match environment.and_then(|environment| environment.staged) {
        Some(staged) if !visible.has_same_payload(Held::Version(staged.from)) => {
            Delivery { version, rollout: Some(staged.version), from: staged.from }
        }
        Some(_) | None => Delivery { version, ..Delivery::default() },
    }
}
