#![allow(clippy::unwrap_used)]

use std::sync::LazyLock;

use meridian_model::{EnvironmentRef, KeyId};

use super::*;

static SHOP: LazyLock<EnvironmentRef> = LazyLock::new(|| EnvironmentRef::parse("shop", "live").unwrap());
static BLOG: LazyLock<EnvironmentRef> = LazyLock::new(|| EnvironmentRef::parse("blog", "live").unwrap());

const LIMIT: usize = 16;
const SLOTS: usize = 14;

type Credential = (Claimant<'static>, Standing);

const OPERATOR: Credential = (Claimant::Token(KeyId([1; 8])), Standing::Token);

fn server(at: &'static EnvironmentRef, key: u8) -> Credential {
    (Claimant::Server(at, KeyId([key; 8])), Standing::Server)
}

fn client_side(standing: Standing) -> Credential {
    (Claimant::ClientSide(&SHOP, KeyId([9; 8])), standing)
}

fn source(host: usize, limit: usize) -> Source {
    Source { peer: Peer::V4([192, 0, 2, host as u8]), limit }
}

impl Door {
    fn knock(&mut self, source: Source) -> Id {
        self.enter(source, Signals::new()).unwrap()
    }

    fn show(&mut self, source: Source, (claimant, standing): Credential) -> Id {
        let id = self.knock(source);
        self.claim(id, claimant, standing);
        id
    }

    /// Takes all slots, each from its own address.
    fn fill(&mut self, credential: Credential) -> Vec<Id> {
        (0..SLOTS).map(|host| self.show(source(host, LIMIT), credential)).collect()
    }

    fn has_slot(&self, id: Id) -> bool {
        matches!(self.connections[&id].place, Place::Slot { .. })
    }

    fn cancelled(&self, signal: fn(&Signals) -> &CancellationToken) -> Vec<Id> {
        let ids = self.connections.iter().filter(|(_, it)| signal(&it.signals).is_cancelled());
        Vec::from_iter(ids.map(|(id, _)| *id).collect::<BTreeSet<_>>())
    }
}

#[test]
fn slots_leave_a_pending_pool() {
    for (limit, slots) in [(1, 1), (2, 1), (LIMIT, SLOTS), (200, 175), (1_000, 936), (20_000, 19_375)] {
        assert_eq!(slots_of(limit), slots, "{limit}");
    }
}

#[test]
fn full_pending_pool_evicts_the_heaviest_address_and_then_the_oldest() {
    let mut door = Door::new(4);
    let [oldest, heavy, ..] = [1, 2, 2, 3].map(|host| door.knock(source(host, 4)));
    door.knock(source(4, 4));
    assert_eq!(door.cancelled(|it| &it.evicted), [heavy]);
    door.knock(source(5, 4));
    assert_eq!(door.cancelled(|it| &it.evicted), [oldest, heavy]);
    assert_eq!((door.open(), door.shortage(oldest)), (4, Some(Shortage::Node)));
}

#[test]
fn newcomers_without_credential_evict_no_slot() {
    let mut door = Door::new(LIMIT);
    let known = door.fill(client_side(Standing::IdleClientSide));
    for host in 0..100 {
        door.knock(source(host, LIMIT));
    }
    assert!(known.iter().all(|id| door.has_slot(*id)));
    assert_eq!(door.open(), LIMIT);
    door.connections.keys().copied().collect::<Vec<_>>().into_iter().for_each(|id| door.leave(id));
    assert_eq!((door.open(), door.connections.len(), door.idle_client_side.len()), (0, 0, 0));
}

#[test]
fn server_takes_the_slot_of_an_idle_client_side_sdk_even_above_its_share() {
    let mut door = Door::new(LIMIT);
    let ids = door.fill(client_side(Standing::IdleClientSide));
    let (streaming, standing) = client_side(Standing::StreamingClientSide);
    door.claim(ids[0], streaming, standing);
    let servers: Vec<_> = (0..SLOTS).map(|_| door.show(source(99, LIMIT), server(&SHOP, 2))).collect();
    assert_eq!(servers.iter().filter(|id| door.has_slot(**id)).count(), SLOTS - 1);
    assert_eq!(door.cancelled(|it| &it.displaced), ids[1..]);
}

#[test]
fn client_side_sdk_displaces_a_heavier_tenant_only_for_a_stream() {
    let mut door = Door::new(LIMIT);
    let leaked = door.fill(server(&BLOG, 2));
    let id = door.show(source(99, LIMIT), client_side(Standing::IdleClientSide));
    assert_eq!(door.shortage(id), Some(Shortage::Node));
    let (streaming, standing) = client_side(Standing::StreamingClientSide);
    door.claim(id, streaming, standing);
    assert_eq!((door.shortage(id), door.cancelled(|it| &it.displaced)), (None, vec![leaked[0]]));
}

#[test]
fn token_gets_a_bounded_share_of_a_full_node() {
    let mut door = Door::new(LIMIT);
    door.fill(server(&SHOP, 2));
    let calls: Vec<_> = (0..LIMIT).map(|_| door.show(source(99, LIMIT), OPERATOR)).collect();
    assert_eq!(calls.iter().filter(|id| door.has_slot(**id)).count(), SLOTS / 2);
}

#[test]
fn token_and_other_key_get_a_slot_at_the_address_of_a_flood() {
    let mut door = Door::new(1_000);
    let nat = source(1, LIMIT);
    let elsewhere = door.show(source(2, LIMIT), client_side(Standing::IdleClientSide));
    for _ in 0..3 * LIMIT {
        door.show(nat, server(&SHOP, 2));
    }
    let others = [door.show(nat, OPERATOR), door.show(nat, server(&SHOP, 3)), elsewhere];
    assert!(others.iter().all(|id| door.has_slot(*id)));
    assert_eq!(door.open_from(nat.peer), LIMIT);
}

#[test]
fn evicted_connection_gets_no_slot() {
    let mut door = Door::new(2);
    let [evicted, ..] = [1, 2, 3].map(|host| door.knock(source(host, 2)));
    door.reassign(evicted, source(4, 2)).unwrap();
    door.claim(evicted, OPERATOR.0, OPERATOR.1);
    assert_eq!((door.has_slot(evicted), door.open()), (false, 2));
}
