//! The sharing of slots, held to max-min fairness.

use std::collections::BTreeSet;

use meridian_ratelimit::slots::Slots;

/// Project, environment, key and address. Key 0 is public.
type Path = [u16; 4];

struct Node {
    slots: Slots<u16, Path>,
    capacity: usize,
}

#[derive(Debug, PartialEq)]
enum Outcome {
    Free,
    Displaced(Path),
    Refused,
}

fn is_public(path: &[u16]) -> bool {
    path[2] == 0
}

impl Node {
    fn new(capacity: usize) -> Self {
        Self { slots: Slots::default(), capacity }
    }

    fn ask(&mut self, path: Path) -> Outcome {
        if self.slots.held(&[]) < self.capacity {
            self.slots.insert(&path, is_public(&path), path);
            return Outcome::Free;
        }
        let Some(rival) = self.slots.rival(&path, is_public(&path), 0) else { return Outcome::Refused };
        let displaced = self.slots.remove(rival).unwrap();
        self.slots.insert(&path, is_public(&path), path);
        Outcome::Displaced(displaced)
    }

    fn ask_until_refused(&mut self, path: impl Fn(u16) -> Path) -> usize {
        (0..).take_while(|n| self.ask(path(*n)) != Outcome::Refused).count()
    }
}

/// Clients ask in a random order until each has what it wants or is refused. A displaced client asks again.
#[test]
fn slots_settle_at_max_min_fairness() {
    const MAX_ROUNDS: usize = 500;
    for seed in 0..300 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut node = Node::new(random.usize(1..60));
        let paths: BTreeSet<_> =
            (0..random.usize(1..25)).map(|_| [(); 4].map(|()| random.u16(0..3))).collect();
        let mut clients = Vec::new();
        for path in paths {
            let wanted = if random.bool() { 1 } else { random.usize(1..40) };
            clients.push((path, wanted));
            // The start is unfair: the first clients take all that they want.
            for _ in 0..wanted.min(node.capacity - node.slots.held(&[])) {
                node.ask(path);
            }
        }
        let has_settled = (0..MAX_ROUNDS).any(|_| {
            random.shuffle(&mut clients);
            let mut is_calm = true;
            for (path, wanted) in &clients {
                is_calm &= node.slots.held(path) == *wanted || node.ask(*path) == Outcome::Refused;
            }
            is_calm
        });
        assert!(has_settled, "seed {seed}: clients displace each other without end");

        let held = |tenant: &[u16]| node.slots.held(tenant);
        let wanted: usize = clients.iter().map(|(_, wanted)| wanted).sum();
        assert_eq!(held(&[]), wanted.min(node.capacity), "seed {seed}");
        for (short, _) in clients.iter().filter(|(path, wanted)| held(path) < *wanted) {
            for (other, _) in &clients {
                let Some(level) = (1..=4).find(|level| short[..*level] != other[..*level]) else { continue };
                let yields = level == 3 && is_public(other) && !is_public(short);
                let most = held(&short[..level]) + usize::from(!yields);
                assert!(held(&other[..level]) <= most, "seed {seed}: {other:?} beside {short:?}");
            }
        }
    }
}

#[test]
fn key_gains_no_slots_by_changing_addresses() {
    let mut node = Node::new(100);
    assert_eq!(node.ask_until_refused(|_| [1, 1, 1, 1]), 100);
    assert_eq!(node.ask_until_refused(|address| [1, 1, 2, address]), 50);
    assert_eq!(node.ask([1, 1, 1, 1]), Outcome::Refused);
}

#[test]
fn public_key_yields_first_and_does_not_come_back() {
    let (server, browser, newcomer) = ([1, 1, 1, 1], [2, 1, 0, 1], [3, 1, 1, 1]);
    let mut node = Node::new(4);
    for path in [server, server, browser, browser] {
        node.ask(path);
    }
    assert_eq!(node.ask(newcomer), Outcome::Displaced(browser));
    assert_eq!(node.ask(browser), Outcome::Refused);
}

#[test]
fn rival_of_a_full_key_is_the_oldest_slot_of_its_heaviest_client() {
    let mut slots = Slots::default();
    let mut take = |path: [&'static str; 2], count| {
        (0..count).map(|_| slots.insert(&path, false, ())).collect::<Vec<_>>()
    };
    let (other_key, leaked) = (take(["other", "a"], 9), take(["key", "leak"], 3));
    take(["key", "calm"], 1);
    assert_eq!(slots.rival(&["key", "new"], false, 1), Some(leaked[0]));
    assert_eq!(slots.rival(&["key", "leak"], false, 1), None);
    assert_eq!(slots.heaviest(&[]), Some(other_key[0]));
    while let Some(slot) = slots.heaviest(&[]) {
        assert_eq!((slots.remove(slot), slots.remove(slot)), (Some(()), None));
    }
    assert_eq!((slots.held(&[]), slots.held(&["key"])), (0, 0));
}
