//! Shares what clients hold, such as streams or connections, by max-min fairness.
//!
//! A slot belongs to each tenant of its path, for example project, environment, key and address. When the slots are
//! used up, a newcomer displaces a slot of the heaviest tenant, at the first level where that tenant would still hold no
//! less than the newcomer's. Equal tenants thus never displace each other, and the levels below a tenant gain it nothing.
//! Of two equally heavy tenants, one that has only public keys yields.
//!
//! A slot weighs 1 until it grows, so the same rule shares bytes.
//!
//! The caller knows the bound. Each call takes a few look-ups for each level, and the memory is that of the slots.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;

use foldhash::HashMap;

/// `K` names a tenant within its parent, and `T` is what the caller needs to end a displaced holder.
#[derive(Debug)]
pub struct Slots<K, T> {
    /// By parent and name. A tenant without slots has no entry.
    ids: HashMap<(Id, K), Id>,
    tenants: HashMap<Id, Tenant<K>>,
    /// By parent. The last tenant of a parent is its heaviest, and the oldest of those.
    ranking: BTreeSet<(Id, Weight, Reverse<Id>)>,
    slots: BTreeMap<Slot, Entry<T>>,
    total: usize,
    last_id: Id,
}

#[derive(Debug)]
struct Entry<T> {
    holder: T,
    amount: usize,
}

/// Ordered by client, and then by age.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    client: Id,
    id: Id,
    is_public: bool,
}

type Id = u64;

const ROOT: Id = 0;

#[derive(Debug)]
struct Tenant<K> {
    parent: Id,
    name: K,
    weight: Weight,
}

/// Of two tenants that hold as much, the one with more public slots is heavier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Weight {
    held: usize,
    public: usize,
}

impl<K, T> Default for Slots<K, T> {
    fn default() -> Self {
        let (ids, tenants) = Default::default();
        Self { ids, tenants, ranking: BTreeSet::new(), slots: BTreeMap::new(), total: 0, last_id: ROOT }
    }
}

impl<K: Hash + Eq + Clone, T> Slots<K, T> {
    /// The slot that a newcomer may take when the tenant `path[..full]` is at its bound. With `None` it must be refused.
    pub fn rival(&self, path: &[K], is_public: bool, full: usize) -> Option<Slot> {
        self.rival_for(1, path, is_public, full)
    }

    /// Like [`Self::rival`], for a client that asks for `amount` more than it holds.
    pub fn rival_for(&self, amount: usize, path: &[K], is_public: bool, full: usize) -> Option<Slot> {
        let mut parent = self.find(&path[..full])?;
        for name in &path[full..] {
            let own = self.ids.get(&(parent, name.clone()));
            let weight = own.map_or_else(Weight::default, |own| self.tenants[own].weight);
            let (heaviest, rival_weight) = self.heaviest_in(parent)?;
            if rival_weight.yields_to(weight.plus(amount, is_public)) {
                return self.first_to_go(heaviest);
            }
            parent = *own?;
        }
        None
    }

    /// The oldest slot of the heaviest client within a tenant. The empty path stands for all tenants.
    pub fn heaviest(&self, tenant: &[K]) -> Option<Slot> {
        self.first_to_go(self.find(tenant)?)
    }

    /// The weight of a tenant's slots. The empty path stands for all tenants.
    pub fn held(&self, tenant: &[K]) -> usize {
        match self.find(tenant) {
            Some(ROOT) => self.total,
            Some(id) => self.tenants[&id].weight.held,
            None => 0,
        }
    }

    /// The most slots of one tenant whose name passes. Unlike the other calls, it visits all tenants.
    pub fn most_held(&self, passes: impl Fn(&K) -> bool) -> usize {
        let tenants = self.tenants.values().filter(|tenant| passes(&tenant.name));
        tenants.map(|tenant| tenant.weight.held).max().unwrap_or(0)
    }

    /// No path may be the beginning of another one.
    pub fn insert(&mut self, path: &[K], is_public: bool, holder: T) -> Slot {
        let mut client = ROOT;
        for name in path {
            let parent = client;
            client = *self.ids.entry((parent, name.clone())).or_insert_with(|| {
                self.last_id += 1;
                let tenant = Tenant { parent, name: name.clone(), weight: Weight::default() };
                self.tenants.insert(self.last_id, tenant);
                self.last_id
            });
        }
        self.reweigh(client, |weight| weight.plus(1, is_public));
        self.total += 1;
        self.last_id += 1;
        let slot = Slot { client, id: self.last_id, is_public };
        self.slots.insert(slot, Entry { holder, amount: 1 });
        slot
    }

    /// Does nothing if the slot is removed already.
    pub fn grow(&mut self, slot: Slot, amount: usize) {
        let Some(entry) = self.slots.get_mut(&slot) else { return };
        entry.amount += amount;
        self.total += amount;
        self.reweigh(slot.client, |weight| weight.plus(amount, slot.is_public));
    }

    pub fn get(&self, slot: Slot) -> Option<&T> {
        self.slots.get(&slot).map(|entry| &entry.holder)
    }

    /// `None` if the slot is removed already.
    pub fn remove(&mut self, slot: Slot) -> Option<T> {
        let Entry { holder, amount } = self.slots.remove(&slot)?;
        self.total -= amount;
        self.reweigh(slot.client, |weight| weight.minus(amount, slot.is_public));
        Some(holder)
    }

    fn find(&self, tenant: &[K]) -> Option<Id> {
        tenant.iter().try_fold(ROOT, |parent, name| self.ids.get(&(parent, name.clone())).copied())
    }

    fn heaviest_in(&self, parent: Id) -> Option<(Id, Weight)> {
        let start = |parent| (parent, Weight::default(), Reverse(Id::MAX));
        let (_, weight, Reverse(id)) = self.ranking.range(start(parent)..start(parent + 1)).next_back()?;
        Some((*id, *weight))
    }

    fn first_to_go(&self, mut client: Id) -> Option<Slot> {
        while let Some((heaviest, _)) = self.heaviest_in(client) {
            client = heaviest;
        }
        let (oldest, _) = self.slots.range(Slot { client, id: 0, is_public: false }..).next()?;
        Some(*oldest)
    }

    /// Changes a tenant and all above it.
    fn reweigh(&mut self, mut id: Id, change: impl Fn(Weight) -> Weight) {
        while let Some(tenant) = self.tenants.get_mut(&id) {
            let parent = tenant.parent;
            self.ranking.remove(&(parent, tenant.weight, Reverse(id)));
            tenant.weight = change(tenant.weight);
            if tenant.weight.held > 0 {
                self.ranking.insert((parent, tenant.weight, Reverse(id)));
            } else if let Some(tenant) = self.tenants.remove(&id) {
                self.ids.remove(&(parent, tenant.name));
            }
            id = parent;
        }
    }
}

impl Weight {
    fn plus(self, amount: usize, is_public: bool) -> Self {
        Self { held: self.held + amount, public: self.public + amount * usize::from(is_public) }
    }

    fn minus(self, amount: usize, is_public: bool) -> Self {
        Self { held: self.held - amount, public: self.public - amount * usize::from(is_public) }
    }

    /// `newcomer` includes the slot that it asks for.
    fn yields_to(self, newcomer: Self) -> bool {
        let rank = |weight: Self| (weight.held, weight.held == weight.public);
        rank(self) > rank(newcomer)
    }
}
