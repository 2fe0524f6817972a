#![allow(clippy::unwrap_used)]
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;

use super::ledger::{COLD_AFTER_S, ENTRY_BYTES};
use super::owners::MAX_REPLACED;
use super::*;

const BUDGET_BYTES: u64 = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Key {
    owner: Owner,
    kind: Kind,
    bytes: u64,
}

/// Sees what is held by the values that are alive, and not by the ledger.
struct Process {
    derived: Derived,
    table: Table<Key, Arc<()>>,
    values: Vec<(Key, Weak<()>)>,
}

impl Process {
    fn new() -> Self {
        let derived = Derived::new(BUDGET_BYTES);
        let table = Table::new(&derived, |key: &Key, _| Charge {
            owner: key.owner.clone(),
            kind: key.kind,
            bytes: (key.bytes - ENTRY_BYTES) as usize,
        });
        Self { derived, table, values: Vec::new() }
    }

    fn serve(&self, at: &EnvironmentRef, releases: &[ReleaseId]) {
        self.derived.change(|ledger| ledger.owners.serve(at, &releases.iter().copied().collect()));
        self.derived.change(|_| ());
    }

    fn add(&mut self, owner: Owner, kind: Kind, bytes: u64) -> Key {
        let key = Key { owner, kind, bytes };
        let value = Arc::new(());
        self.values.retain(|(_, value)| value.strong_count() > 0);
        self.values.push((key.clone(), Arc::downgrade(&value)));
        self.table.insert(key.clone(), value);
        key
    }

    /// Serves a new environment with one engine.
    fn evaluate(&mut self, project: &str, number: u8, bytes: u64) -> Key {
        let release = release(number, 0);
        self.serve(&at(project, number), &[release]);
        self.add(Owner::Document(release.digest), Kind::Engine, bytes)
    }

    fn wait(&self, seconds: u64) {
        self.derived.0.now_s.fetch_add(seconds, Relaxed);
        self.derived.change(Ledger::sweep);
    }

    fn held(&self) -> impl Iterator<Item = &Key> {
        self.values.iter().filter(|(_, value)| value.strong_count() > 0).map(|(key, _)| key)
    }

    fn held_bytes(&self) -> u64 {
        self.held().map(|key| key.bytes).sum()
    }
}

fn at(project: &str, number: u8) -> EnvironmentRef {
    EnvironmentRef::parse(project, &number.to_string()).unwrap()
}

fn release(document: u8, time_ms: u64) -> ReleaseId {
    ReleaseId { digest: Digest([document; 32]), time_ms }
}

fn owners(at: &EnvironmentRef, release: ReleaseId) -> [Owner; 3] {
    [Owner::Document(release.digest), Owner::Release(release), Owner::Environment(at.clone())]
}

/// Two projects publish, roll out, delete and read far beyond the budget. Their documents repeat, as after rollbacks.
#[test]
fn held_values_follow_what_is_served_within_the_budget() {
    let mut shortages = 0;
    let first = std::env::var("CI_SEED").map_or(0, |seed| seed.parse().unwrap());
    for seed in first..first + 20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut process = Process::new();
        let modest = process.evaluate("blog", 255, BUDGET_BYTES / 6);
        let mut served = BTreeMap::<EnvironmentRef, Vec<ReleaseId>>::new();
        let mut newest = [Owner::None, Owner::None, Owner::None];
        for step in 1..400 {
            let at = at(["shop", "mail"][random.usize(..2)], random.u8(..4));
            let releases = served.entry(at.clone()).or_default();
            match (random.u8(..20), random.choice(releases.clone())) {
                (0, _) => releases.clear(),
                (1, Some(from)) => *releases = vec![from, release(random.u8(..12), step)],
                (2..5, _) | (_, None) => *releases = vec![release(random.u8(..12), step)],
                (5, _) => process.wait(random.u64(..COLD_AFTER_S)),
                (_, Some(release)) => {
                    let sort = random.usize(..3);
                    newest[sort] = owners(&at, release)[sort].clone();
                    let kind = [Kind::Engine, Kind::Variant][random.usize(..2)];
                    let key = process.add(newest[sort].clone(), kind, 1 << random.u32(14..22));
                    assert!(process.table.get(&key).is_some(), "seed {seed}: readers share no {key:?}");
                }
            }
            process.serve(&at, releases);

            let all = served.iter().flat_map(|(at, all)| all.iter().flat_map(|it| owners(at, *it)));
            let all: BTreeSet<_> = all.chain([modest.owner.clone()]).collect();
            assert_eq!(process.held().find(|key| !all.contains(&key.owner)), None, "seed {seed}");
            let counted = process.held().filter(|key| !newest.contains(&key.owner) && **key != modest);
            assert!(counted.map(|key| key.bytes).sum::<u64>() <= BUDGET_BYTES, "seed {seed}");
            let usage = process.derived.usage();
            let held_bytes = process.held_bytes();
            assert_eq!(usage.bytes(Kind::Engine) + usage.bytes(Kind::Variant), held_bytes, "seed {seed}");
            assert_eq!(usage.free_bytes, BUDGET_BYTES.saturating_sub(held_bytes), "seed {seed}");
            assert!(process.table.get(&modest).is_some(), "seed {seed}: a project has lost its share");
        }
        shortages += usize::from(process.derived.shortage().is_some());
    }
    assert!(shortages > 10, "only {shortages} runs have reached the budget");
}

#[test]
fn cold_values_go_first_and_only_warm_ones_are_a_shortage() {
    let mut process = Process::new();
    let cold = process.evaluate("blog", 0, BUDGET_BYTES / 4);
    process.wait(COLD_AFTER_S);
    assert_eq!(process.held().collect::<Vec<_>>(), [&cold]);
    let warm = [1, 2, 3, 4, 5].map(|number| process.evaluate("shop", number, BUDGET_BYTES / 5));
    assert!(process.held().eq(&warm));
    assert_eq!(process.derived.shortage(), None);

    process.evaluate("shop", 6, BUDGET_BYTES / 5);
    process.evaluate("shop", 7, BUDGET_BYTES / 5);
    assert!(process.derived.shortage().unwrap().contains("limits.cache_bytes"));
    process.wait(COLD_AFTER_S);
    assert_eq!(process.derived.shortage(), None);
}

#[test]
fn history_and_chosen_variants_stay_small_and_expire() {
    for kind in [Kind::Index, Kind::Variant] {
        let mut process = Process::new();
        let engine = process.evaluate("shop", 0, 1_000);
        let comparison = process.add(Owner::None, Kind::Comparison, 1_000);
        for number in 1..200 {
            let document = if kind == Kind::Index { number } else { 0 };
            process.add(Owner::Release(release(document, 0)), kind, 10_000 + u64::from(number));
            assert!(process.held_bytes() < BUDGET_BYTES / 3);
        }
        assert_eq!(process.derived.shortage(), None);
        process.wait(COLD_AFTER_S);
        assert_eq!(process.held().collect::<Vec<_>>(), [&engine, &comparison]);
    }
}

#[test]
fn replaced_release_keeps_only_its_payloads_for_a_few_changes() {
    let mut process = Process::new();
    let live = at("shop", 0);
    for number in 1..20 {
        let whole = release(number, number.into());
        let payload = Digest([100 + number; 32]);
        // The leader indexes a document before it is served.
        process.add(Owner::Document(whole.digest), Kind::Index, 1_000);
        process.serve(&live, &[whole]);
        process.derived.adopt_payload(&live, whole, payload);
        process.add(Owner::Base(whole), Kind::Payload, 1_000);
        process.add(Owner::Document(payload), Kind::Rendering, 1_000);
        // A slow request ends after the change.
        process.add(Owner::Document(Digest([number.max(2) - 1; 32])), Kind::Engine, 1_000);
    }
    let counts = || {
        [Kind::Index, Kind::Rendering, Kind::Payload, Kind::Engine]
            .map(|kind| process.held().filter(|key| key.kind == kind).count())
    };
    assert_eq!(counts(), [1, 1, 1 + MAX_REPLACED, 1]);
    process.wait(COLD_AFTER_S);
    assert_eq!(counts(), [1, 1, 1 + MAX_REPLACED, 0]);
    process.serve(&live, &[]);
    assert_eq!(process.held_bytes(), 0);
}

#[test]
fn fitted_bytes_have_no_spare_capacity() {
    let mut spacious = Vec::with_capacity(1_000);
    spacious.extend([7; 100]);
    assert_eq!(fitted(spacious.into()).try_into_mut().unwrap().capacity(), 100);
}
