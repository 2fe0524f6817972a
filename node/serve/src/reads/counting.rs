//! Hands the readers that count to the guards of rollouts: those with an SDK key that is neither public nor a job's.

use std::hash::BuildHasher as _;
use std::net::SocketAddr;

use axum::http::{HeaderMap, HeaderName};
use foldhash::quality::FixedState;
use meridian_model::state::Directory;
use meridian_model::{KeyKind, Version};
use meridian_proto::config::ReportConfigRequest;
use meridian_proto::formats::{CLIENT_ID_METADATA, OBSTACLE_VERSION, OLD_TOO_METADATA};

use super::access::{Access, Reader};
use super::payloads::Held;
use super::rare_header::rare_header;
use super::visible::Visible;
use crate::auth::Holder;
use crate::uptake::{Counted, Delivery, Holds, Poll, Report};

/// The headers by which clients tell one process from another.
static SESSION_IDS: [HeaderName; 3] = [
    HeaderName::from_static("statsig-server-session-id"),
    HeaderName::from_static("unleash-connection-id"),
    HeaderName::from_static(CLIENT_ID_METADATA),
];

impl Reader {
    fn key_id(&self) -> Option<u64> {
        let Holder::Key(hash) = &self.holder else { return None };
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
}

/// Who sends a request that is not a stream.
#[derive(Clone, Copy)]
pub(crate) struct Poller<'a> {
    pub(crate) headers: &'a HeaderMap,
    pub(crate) from: Option<SocketAddr>,
    pub(crate) holds: Holds,
}

impl Access {
    /// Counts a request as a sign of life, or of a restart.
    pub(crate) fn count_poll(&self, reader: &Reader, visible: &Visible<'_>, poller: Poller<'_>) {
        let Poller { headers, from, holds } = poller;
        let id = SESSION_IDS.iter().find_map(|name| rare_header(headers, name));
        let address = from.map(|from| from.ip());
        let session = match (id, address) {
            (Some(id), _) => FixedState::default().hash_one(id.as_bytes()),
            (None, Some(address)) => FixedState::default().hash_one(address),
            (None, None) => return,
        };
        let (Some(key), Some(served)) = (reader.key_id(), visible.served()) else { return };
        let version = served.release.version;
        let poll = Poll { session, has_session_id: id.is_some(), holds, address, version };
        self.uptake.clients.poll(
            key,
            || reader.counted(visible.directory()),
            poll,
            || delivery(visible, version),
        );
    }

    /// Returns whether the client has a stream that counts on this node.
    pub(crate) fn count_report(
        &self,
        reader: &Reader,
        request: &ReportConfigRequest,
        headers: &HeaderMap,
    ) -> bool {
        let report = match (request.version, request.rejected.as_deref()) {
            (version, None) => Report::Applied(version),
            (OBSTACLE_VERSION, Some(reason)) => Report::Obstacle(reason),
            (version, Some(reason)) => {
                Report::Rejected { version, reason, old_too: headers.contains_key(OLD_TOO_METADATA) }
            }
        };
        reader.key_id().is_some_and(|key| self.uptake.clients.report(key, request.client_id, report))
    }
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
