//! Decides which connections stay when a node or an address has too many. It has no clock and no socket.
//!
//! Each connection begins in the pending pool, and gets a slot when a request shows a valid credential. That pool has all the
//! capacity that the slots leave, and the slots always leave some. So the node hears every newcomer:
//!
//! | what is full | what happens |
//! |---|---|
//! | the pending pool | The oldest connection of its heaviest address is evicted. |
//! | the slots | The newcomer displaces an idle client-side SDK, or else a heavier tenant. A client-side SDK does so only for a stream. |
//! | the slots, and no tenant is heavier | The newcomer stays pending. It is answered, but gets no stream. |
//!
//! A displaced connection returns to the pending pool, where it finishes its responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};

use foldhash::HashMap;
use meridian_ratelimit::Peer;
use meridian_ratelimit::slots::{Slot, Slots};
use tokio_util::sync::CancellationToken;

use crate::claimant::{Claimant, Tenant};
use crate::fault_injection::{self, Bug};

/// The pending pool keeps one connection in this many.
const PENDING_SHARE: usize = 32;

/// Under a low limit the pending pool keeps one in [`SMALL_PENDING_SHARE`], up to this many, so that a burst of
/// newcomers does not evict a client before its first request.
const SMALL_PENDING_POOL: usize = 64;
const SMALL_PENDING_SHARE: usize = 8;

pub(super) type Id = u64;

#[derive(Debug)]
pub(super) struct Door {
    limit: usize,
    connections: HashMap<Id, Connection>,
    pending: Slots<Peer, Id>,
    slots: Slots<Tenant, Id>,
    /// The same connections as `slots`, by address and credential.
    slots_by_address: Slots<Tenant, Id>,
    /// The client-side SDKs that have a slot and have opened no stream. They lose nothing but a handshake.
    idle_client_side: BTreeSet<Id>,
    last_id: Id,
}

/// The other end of a connection, and how many connections it may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source {
    pub(super) peer: Peer,
    pub(super) limit: usize,
}

/// The limit for which a connection has no slot, or was evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shortage {
    Node,
    Address,
}

/// The best that the requests of a connection have shown. A proxy's connection carries those of many clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    IdleClientSide = 1,
    StreamingClientSide,
    Server,
    Token,
}

/// What the door tells a connection. A request reads it without the door's lock.
#[derive(Debug)]
pub(super) struct Signals {
    standing: AtomicU8,
    lacks_slot: AtomicBool,
    /// Also cancelled by an eviction.
    pub(super) displaced: CancellationToken,
    pub(super) evicted: CancellationToken,
}

#[derive(Debug)]
struct Connection {
    source: Source,
    place: Place,
    shortage: Option<Shortage>,
    signals: Arc<Signals>,
}

#[derive(Debug)]
enum Place {
    Pending(Slot),
    Slot { of_node: Slot, of_address: Slot },
    Outside,
}

/// How many of `limit` connections can have a slot.
pub(super) fn slots_of(limit: usize) -> usize {
    let pending = (limit / PENDING_SHARE).max(limit.div_ceil(SMALL_PENDING_SHARE).min(SMALL_PENDING_POOL));
    (limit - pending).max(1)
}

impl Door {
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            connections: HashMap::default(),
            pending: Slots::default(),
            slots: Slots::default(),
            slots_by_address: Slots::default(),
            idle_client_side: BTreeSet::new(),
            last_id: 0,
        }
    }

    pub(super) fn open(&self) -> usize {
        self.pending.held(&[]) + self.slots.held(&[])
    }

    /// The connections that are evicted, and whose tasks have not closed them yet.
    pub(super) fn leaving(&self) -> usize {
        self.connections.len() - self.open()
    }

    pub(super) fn open_from(&self, peer: Peer) -> usize {
        self.pending.held(&[peer]) + self.slots_by_address.held(&[Tenant::Address(peer)])
    }

    /// Takes a new connection into the pending pool. That fails only under a limit of 1, which leaves no pending pool.
    pub(super) fn enter(&mut self, source: Source, signals: Arc<Signals>) -> Result<Id, Shortage> {
        self.evict_pending_if_full(source)?;
        self.last_id += 1;
        let place = Place::Pending(self.pending.insert(&[source.peer], false, self.last_id));
        self.connections.insert(self.last_id, Connection { source, place, shortage: None, signals });
        Ok(self.last_id)
    }

    /// Counts a connection for the client that its PROXY header names, instead of for the proxy.
    pub(super) fn reassign(&mut self, id: Id, source: Source) -> Result<(), Shortage> {
        if self.connection(id).signals.evicted.is_cancelled() {
            return Ok(());
        }
        self.vacate(id);
        self.evict_pending_if_full(source)?;
        self.connection(id).source = source;
        self.set_pending(id);
        Ok(())
    }

    /// Gives the connection a slot for this credential, if the rule allows it.
    pub(super) fn claim(&mut self, id: Id, claimant: Claimant<'_>, standing: Standing) {
        let Connection { source, place, signals, .. } = self.connection(id);
        let source = *source;
        if signals.displaced.is_cancelled() {
            return;
        }
        if matches!(place, Place::Slot { .. }) {
            // It gets the same slot again, for the better credential.
            self.vacate(id);
        }
        let path = claimant.path(source.peer);
        let path_by_address = [Tenant::Address(source.peer), Tenant::Credential(claimant.id())];
        let is_public = claimant.is_public();
        if let Some(shortage) = self.shortage_of_slots(source) {
            let rival = match shortage {
                _ if standing == Standing::IdleClientSide => None,
                Shortage::Address => rival(&self.slots_by_address, &path_by_address, is_public, 1),
                Shortage::Node => {
                    self.idle_client_side.first().copied().or_else(|| rival(&self.slots, &path, is_public, 0))
                }
            };
            let Some(rival) = rival else { return self.connection(id).set_shortage(Some(shortage)) };
            self.displace(rival, shortage);
        }
        self.vacate(id);
        let of_node = self.slots.insert(&path, is_public, id);
        let of_address = self.slots_by_address.insert(&path_by_address, is_public, id);
        if standing == Standing::IdleClientSide {
            self.idle_client_side.insert(id);
        }
        let connection = self.connection(id);
        connection.place = Place::Slot { of_node, of_address };
        connection.signals.standing.store(standing as u8, Relaxed);
        connection.set_shortage(None);
    }

    pub(super) fn source(&mut self, id: Id) -> Source {
        self.connection(id).source
    }

    pub(super) fn shortage(&mut self, id: Id) -> Option<Shortage> {
        self.connection(id).shortage
    }

    pub(super) fn leave(&mut self, id: Id) {
        self.vacate(id);
        self.connections.remove(&id);
    }

    fn evict_pending_if_full(&mut self, source: Source) -> Result<(), Shortage> {
        let (shortage, evicted) = if self.open_from(source.peer) >= source.limit {
            (Shortage::Address, self.pending.heaviest(&[source.peer]))
        } else if self.open() >= self.limit {
            (Shortage::Node, self.pending.heaviest(&[]))
        } else {
            return Ok(());
        };
        if fault_injection::has(Bug::LobbyGoesInOrderOfArrival) {
            return Err(shortage);
        }
        let id = *evicted.and_then(|slot| self.pending.get(slot)).ok_or(shortage)?;
        self.vacate(id);
        let connection = self.connection(id);
        connection.set_shortage(Some(shortage));
        connection.signals.evicted.cancel();
        Ok(())
    }

    fn shortage_of_slots(&self, source: Source) -> Option<Shortage> {
        if self.slots_by_address.held(&[Tenant::Address(source.peer)]) >= slots_of(source.limit) {
            Some(Shortage::Address)
        } else {
            (self.slots.held(&[]) >= slots_of(self.limit)).then_some(Shortage::Node)
        }
    }

    fn displace(&mut self, id: Id, shortage: Shortage) {
        self.vacate(id);
        self.set_pending(id);
        let connection = self.connection(id);
        connection.set_shortage(Some(shortage));
        connection.signals.displaced.cancel();
    }

    fn set_pending(&mut self, id: Id) {
        let peer = self.source(id).peer;
        self.connection(id).place = Place::Pending(self.pending.insert(&[peer], false, id));
    }

    fn vacate(&mut self, id: Id) {
        match std::mem::replace(&mut self.connection(id).place, Place::Outside) {
            Place::Pending(slot) => {
                self.pending.remove(slot);
            }
            Place::Slot { of_node, of_address } => {
                self.slots.remove(of_node);
                self.slots_by_address.remove(of_address);
                self.idle_client_side.remove(&id);
            }
            Place::Outside => {}
        }
    }

    fn connection(&mut self, id: Id) -> &mut Connection {
        self.connections.get_mut(&id).expect("a connection leaves last")
    }
}

fn rival(slots: &Slots<Tenant, Id>, path: &[Tenant], is_public: bool, full: usize) -> Option<Id> {
    slots.get(slots.rival(path, is_public, full)?).copied()
}

impl Connection {
    fn set_shortage(&mut self, shortage: Option<Shortage>) {
        self.shortage = shortage;
        self.signals.lacks_slot.store(shortage.is_some(), Relaxed);
    }
}

impl Signals {
    pub(super) fn new() -> Arc<Self> {
        let evicted = CancellationToken::new();
        let displaced = evicted.child_token();
        Arc::new(Self { standing: AtomicU8::new(0), lacks_slot: AtomicBool::new(false), displaced, evicted })
    }

    /// Whether the connection got its slot for this standing or a better one.
    pub(super) fn has_shown(&self, standing: Standing) -> bool {
        self.standing.load(Relaxed) >= standing as u8
    }

    /// Whether the door has refused the connection a slot, or has taken it away.
    pub(super) fn lacks_slot(&self) -> bool {
        self.lacks_slot.load(Relaxed)
    }
}

#[cfg(test)]
mod tests;
