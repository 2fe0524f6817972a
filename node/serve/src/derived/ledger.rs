//! Counts the bytes of all derived values, and decides which of them go.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::mem::{self, Discriminant};
use std::sync::Arc;

use super::owners::{Owner, Owners, Payer};

/// The key, and the places in a table and in the ledger.
pub(super) const ENTRY_BYTES: u64 = 512;

/// A value is cold after this time without a reader. SDKs poll far more often.
pub(super) const COLD_AFTER_S: u64 = 600;

/// Fits the indexes of about thirty usual documents.
const MAX_SHELF_BYTES: u64 = 32 << 20;

/// A shelf keeps this many values of any size, because a switch during a rollout works on four documents.
const MIN_SHELF_VALUES: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Rendering,
    /// A rendering for the filters or the base that a client has chosen.
    Variant,
    Patch,
    Payload,
    Engine,
    IdSet,
    Index,
    Listing,
    Review,
    Answer,
    Comparison,
}

/// How the ledger books a value.
pub(crate) struct Charge {
    pub(crate) owner: Owner,
    pub(crate) kind: Kind,
    pub(crate) bytes: usize,
}

pub(crate) struct Usage {
    /// By [`Kind`].
    bytes: [u64; Kind::ALL.len()],
    pub(crate) free_bytes: u64,
    pub(crate) evicted_patches: u64,
}

/// A value in a table of any type.
pub(super) trait Kept: Send + Sync {
    fn used_s(&self) -> u64;

    fn leave_table(&self);
}

#[derive(Default)]
pub(super) struct Ledger {
    pub(super) budget_bytes: u64,
    pub(super) owners: Owners,
    /// The caller frees them after the lock.
    pub(super) dropped: Vec<Entry>,
    groups: BTreeMap<Owner, Group>,
    bytes: u64,
    /// What was put on shelves since the last trim.
    shelved_bytes: u64,
    /// The owner of each sort that got a value last. Its values stay beside the budget, so that the readers of a
    /// document that is larger than the budget still share them.
    newest: HashMap<Discriminant<Owner>, Owner>,
    last_id: u64,
    now_s: u64,
    short_until_s: u64,
    evicted_patches: u64,
}

#[derive(Default)]
struct Group {
    entries: BTreeMap<u64, Entry>,
    bytes: u64,
}

pub(super) struct Entry {
    pub(super) bytes: u64,
    kind: Kind,
    value: Arc<dyn Kept>,
}

/// A small part of the budget, for values whose number does not follow from what is served.
#[derive(PartialEq, Eq, Hash)]
enum Shelf<'a> {
    History,
    /// Apart from the history, because a walk through it would push out its own results.
    Results(Kind),
    ChosenByClients(&'a Owner),
}

/// A value that may have to go.
struct Candidate<'a> {
    owner: &'a Owner,
    id: u64,
    entry: &'a Entry,
    payer: Payer<'a>,
    idle_s: u64,
}

impl Kind {
    /// With the label of each in the metric.
    pub(crate) const ALL: [(Self, &'static str); 11] = [
        (Self::Rendering, "renderings"),
        (Self::Variant, "variants"),
        (Self::Patch, "patches"),
        (Self::Payload, "payloads"),
        (Self::Engine, "engines"),
        (Self::IdSet, "id_sets"),
        (Self::Index, "indexes"),
        (Self::Listing, "listings"),
        (Self::Review, "reviews"),
        (Self::Answer, "answers"),
        (Self::Comparison, "comparisons"),
    ];
}

impl Usage {
    pub(crate) fn bytes(&self, kind: Kind) -> u64 {
        self.bytes[kind as usize]
    }
}

impl Ledger {
    pub(super) fn new(budget_bytes: u64) -> Self {
        Self { budget_bytes, ..Self::default() }
    }

    /// Drops the values of the releases that are no longer served.
    pub(super) fn catch_up(&mut self, now_s: u64) {
        self.now_s = now_s;
        self.owners.read_changes();
        for owner in mem::take(&mut self.owners.retired) {
            if let Some(group) = self.groups.get(&owner)
                && self.owners.payer(&owner) == Payer::History
            {
                for id in group.entries.keys().copied().collect::<Vec<_>>() {
                    self.remove(&owner, id);
                }
            }
        }
    }

    /// Compares all owners with the view, and drops what has expired.
    pub(super) fn sweep(&mut self) {
        self.owners.read_all();
        self.catch_up(self.now_s);
        self.trim();
    }

    pub(super) fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    pub(super) fn add(&mut self, id: u64, Charge { owner, kind, bytes }: Charge, value: Arc<dyn Kept>) {
        let bytes = ENTRY_BYTES + bytes as u64;
        if Shelf::of(&owner, kind, self.owners.payer(&owner)).is_some() {
            self.shelved_bytes += bytes;
        }
        if owner != Owner::None {
            self.newest.insert(mem::discriminant(&owner), owner.clone());
        }
        let group = self.groups.entry(owner).or_default();
        group.entries.insert(id, Entry { bytes, kind, value });
        group.bytes += bytes;
        self.bytes += bytes;
        let spared = self.newest.values().filter_map(|owner| self.groups.get(owner));
        let counted_bytes = self.bytes - spared.map(|group| group.bytes).sum::<u64>();
        if counted_bytes > self.budget_bytes || self.shelved_bytes > self.slack_bytes() {
            self.trim();
        }
    }

    pub(super) fn remove(&mut self, owner: &Owner, id: u64) {
        let Some(group) = self.groups.get_mut(owner) else { return };
        let Some(entry) = group.entries.remove(&id) else { return };
        group.bytes -= entry.bytes;
        self.bytes -= entry.bytes;
        if group.entries.is_empty() {
            self.groups.remove(owner);
        }
        entry.value.leave_table();
        self.dropped.push(entry);
    }

    pub(super) fn is_short(&self) -> bool {
        self.now_s < self.short_until_s
    }

    pub(super) fn usage(&self) -> Usage {
        let mut bytes = [0; Kind::ALL.len()];
        for entry in self.groups.values().flat_map(|group| group.entries.values()) {
            bytes[entry.kind as usize] += entry.bytes;
        }
        let free_bytes = self.budget_bytes.saturating_sub(self.bytes);
        Usage { bytes, free_bytes, evicted_patches: self.evicted_patches }
    }

    fn shelf_bytes(&self) -> u64 {
        MAX_SHELF_BYTES.min(self.budget_bytes / 4)
    }

    /// What may be added between two trims, because each visits all values.
    fn slack_bytes(&self) -> u64 {
        self.shelf_bytes() / 4
    }

    fn trim(&mut self) {
        let mut candidates = self.candidates();
        let mut victims = self.beyond_shelves(&mut candidates);
        let pushed_out = self.beyond_budget(candidates);
        let is_short = pushed_out.iter().any(|it| !it.is_cold() && it.payer != Payer::History);
        victims.extend(pushed_out);
        let patches = victims.iter().filter(|it| it.entry.kind == Kind::Patch && !it.is_cold()).count();
        for (owner, id) in victims.into_iter().map(|it| (it.owner.clone(), it.id)).collect::<Vec<_>>() {
            self.remove(&owner, id);
        }
        self.evicted_patches += patches as u64;
        self.shelved_bytes = 0;
        if is_short {
            self.short_until_s = self.now_s + COLD_AFTER_S;
        }
    }

    /// All values, the most recently used first.
    fn candidates(&self) -> Vec<Candidate<'_>> {
        let mut candidates = Vec::new();
        for (owner, group) in &self.groups {
            let payer = self.owners.payer(owner);
            candidates.extend(group.entries.iter().map(|(&id, entry)| {
                let idle_s = self.now_s.saturating_sub(entry.value.used_s());
                Candidate { owner, id, entry, payer, idle_s }
            }));
        }
        candidates.sort_unstable_by_key(|it| (it.idle_s, Reverse(it.id)));
        candidates
    }

    /// Takes out the values that have expired, or that do not fit on their shelf.
    fn beyond_shelves<'a>(&self, candidates: &mut Vec<Candidate<'a>>) -> Vec<Candidate<'a>> {
        let remaining_bytes = self.shelf_bytes();
        let mut filled = HashMap::<Shelf<'a>, u64>::new();
        candidates
            .extract_if(.., |it| {
                let Some(shelf) = Shelf::of(it.owner, it.entry.kind, it.payer) else {
                    // The set of a deleted list would otherwise live as long as its environment.
                    return it.is_cold() && it.entry.kind == Kind::IdSet;
                };
                let bytes = filled.entry(shelf).or_default();
                *bytes += it.entry.bytes.min(remaining_bytes / MIN_SHELF_VALUES);
                // A comparison is small, and takes two indexes to make.
                *bytes > remaining_bytes || it.is_cold() && it.entry.kind != Kind::Comparison
            })
            .collect()
    }

    /// Cold values go first. Then the payer that holds the most gives way, so each keeps an equal share if it uses one.
    fn beyond_budget<'a>(&self, mut candidates: Vec<Candidate<'a>>) -> Vec<Candidate<'a>> {
        candidates.retain(|it| !self.newest.values().any(|newest| newest == it.owner));
        let mut bytes: u64 = candidates.iter().map(|it| it.entry.bytes).sum();
        if bytes <= self.budget_bytes {
            return Vec::new();
        }
        let mut held = BTreeMap::<Payer<'a>, u64>::new();
        // The rank of a value is what its payer holds once all its older values have gone.
        let mut ranked: Vec<_> = candidates
            .into_iter()
            .map(|it| {
                let held = held.entry(it.payer).or_default();
                *held += it.entry.bytes;
                (*held, it)
            })
            .collect();
        ranked.sort_by_key(|(rank, it)| (it.is_cold(), *rank));
        let mut victims = Vec::new();
        while bytes > self.budget_bytes - self.slack_bytes()
            && let Some((_, victim)) = ranked.pop()
        {
            bytes -= victim.entry.bytes;
            victims.push(victim);
        }
        victims
    }
}

impl<'a> Shelf<'a> {
    fn of(owner: &'a Owner, kind: Kind, payer: Payer<'_>) -> Option<Self> {
        if *owner == Owner::None {
            Some(Self::Results(kind))
        } else if payer == Payer::History {
            Some(Self::History)
        } else {
            matches!(kind, Kind::Variant | Kind::Patch).then_some(Self::ChosenByClients(owner))
        }
    }
}

impl Candidate<'_> {
    fn is_cold(&self) -> bool {
        self.idle_s >= COLD_AFTER_S
    }
}
