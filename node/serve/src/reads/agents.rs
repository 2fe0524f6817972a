//! The agents that follow this node.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use meridian_model::patch::Patch;
use meridian_model::{Digest, Document, Format, KeyHash, Version, wire};
use meridian_proto::relay::ReportClientsRequest;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::access::{Access, Reader};
use super::counting::delivery;
use super::visible::Visible;
use crate::adoption::{Permit, TrackedAgent};
use crate::events::Sender;
use crate::listener;

/// The key is part of it, so that the holder of another key cannot speak for an agent.
type AgentId = (KeyHash, u64);

/// The agents of one release get it within a second, so few documents are under way at once. Each has 4 MB at most.
const MAX_ENCODED_DOCUMENTS: usize = 8;

/// Clones share it.
#[derive(Clone, Default)]
pub struct Agents {
    /// Bounded by the open streams, because each entry belongs to one.
    open: Arc<Mutex<BTreeMap<AgentId, Weak<Agent>>>>,
    /// The newest is the first.
    encoded: Arc<Mutex<VecDeque<(Encoded, Bytes)>>>,
}

/// Its clients end when its last stream does.
pub struct Agent {
    id: AgentId,
    agents: Agents,
    /// Changes when the agent's stream should catch up.
    pub(crate) proofs: watch::Sender<()>,
    /// `None` if the clients of its key do not count.
    tracked: Mutex<Option<TrackedAgent>>,
}

/// Names the bytes that agents get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Encoded {
    format: Format,
    digest: Digest,
    /// `None` for the whole document.
    base: Option<Digest>,
}

impl Agents {
    /// An agent that opens a new stream before its old one has ended keeps its clients.
    pub fn join(&self, key: KeyHash, client_id: u64) -> Arc<Agent> {
        let id = (key, client_id);
        let mut agents = self.open.lock();
        agents.get(&id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let proofs = watch::Sender::new(());
            let agent = Arc::new(Agent { id, agents: self.clone(), proofs, tracked: Mutex::default() });
            agents.insert(id, Arc::downgrade(&agent));
            agent
        })
    }

    /// A document or its patch as agents get it. They share the bytes, so that a hung agent holds no copy.
    pub(crate) fn encoded(&self, document: &Document, patch: Option<&Patch>) -> Bytes {
        let id =
            Encoded { format: document.format, digest: document.digest, base: patch.map(|patch| patch.base) };
        let mut encoded = self.encoded.lock();
        if let Some((_, bytes)) = encoded.iter().find(|(known, _)| *known == id) {
            return bytes.clone();
        }
        let bytes = patch.map_or_else(|| wire::encode_document(document), wire::encode_patch);
        encoded.truncate(MAX_ENCODED_DOCUMENTS - 1);
        encoded.push_front((id, bytes.clone()));
        bytes
    }

    pub fn get(&self, key: KeyHash, client_id: u64) -> Option<Arc<Agent>> {
        self.open.lock().get(&(key, client_id))?.upgrade()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        if let Some(tracked) = self.tracked.get_mut() {
            tracked.is_lost = listener::is_lost();
        }
        if let Entry::Occupied(entry) = self.agents.open.lock().entry(self.id)
            && entry.get().strong_count() == 0
        {
            entry.remove();
        }
    }
}

impl Agent {
    /// Records a new stream of the agent.
    pub(crate) fn track(&self, reader: &Reader, name: u64, address: IpAddr, access: &Access) {
        let mut tracked = self.tracked.lock();
        if let Some(tracked) = &mut *tracked {
            tracked.opened_stream();
        } else if let Some(counted) = reader.counted(&access.replica.catalog().view().directory) {
            let agent = tracked.insert(TrackedAgent::new(&access.adoption.clients, counted, name, address));
            agent.is_cross_region = reader.home.is_some();
        }
    }

    pub(crate) fn sent(&self, version: Version) {
        self.tracked.lock().iter_mut().for_each(|tracked| tracked.sent(version));
    }

    /// Records that this node ends the agent's stream.
    pub(crate) fn cut(&self) {
        self.tracked.lock().iter_mut().for_each(TrackedAgent::cut);
    }

    pub(crate) fn take_report(
        &self,
        report: &ReportClientsRequest,
        reader: &Reader,
        visible: &Visible<'_>,
        access: &Access,
    ) {
        if !report.used.is_empty() && access.sender_of(reader) == Sender::Server {
            access.adoption.names.of_agent(
                &reader.environment.to_string(),
                reader.holder.hash().id(),
                &report.used,
            );
        }
        let take_permit = || -> Option<Permit> {
            let permit = access.streams.count(reader.claimant())?;
            Some(Box::new(move || permit.is_displaced()))
        };
        if let (Some(tracked), Some(counted)) =
            (&mut *self.tracked.lock(), reader.counted(visible.directory()))
        {
            tracked.take_report(
                report,
                counted,
                visible.head(),
                &|version| delivery(visible, version),
                &take_permit,
            );
        }
    }
}
