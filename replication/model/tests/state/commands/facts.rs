//! Proptest strategies for histories of state version 4: writes with facts, pins and a queue.

use meridian_model::command::{Amendment, PendingChange};
use meridian_model::facts::{
    ChangedId, ChangedIds, Cleared, DroppedChange, Facts, ObjectEdit, Origin, SchemaChange, Seen, TakenStep,
};
use meridian_model::id_list::IdListChange;
use meridian_model::mirror::{MirrorChange, Source};
use meridian_model::pin::{Cause, Field, Pin, PinMode, Pinned, StopValue};
use meridian_model::published::{Publication, Published, flag_hash};
use meridian_model::queue::plan::{Approval, Clearance, Plan, Ramp, Start, Step};
use meridian_model::queue::{Basis, Edit, EditKind, ObjectChange, QueuedChange, QueuedObject};
use meridian_model::rollout::Overrides;
use meridian_model::{Command, Digest, Format, KeyHash, Mutation, RequestId, State};
use proptest::prelude::*;
use proptest::sample::select;

use super::rollouts::{self, at};
use super::{command_of, document};

const IDS: [&str; 3] = ["entry/cart", "entry/shop", "list/blocked"];

fn pin() -> impl Strategy<Value = Pin> {
    (select(&IDS[..]), select(&Cause::ALL[..]), select(&Origin::ALL[..]), 0..4u8).prop_map(
        |(id, cause, origin, n)| {
            let was = (n > 0).then_some([n; 16]);
            let pinned = match (id, n) {
                ("list/blocked", 0) => Pinned::WholeList,
                ("list/blocked", n) => {
                    Pinned::Ids { added: [n.into()].into(), removed: [u64::from(n) + 1].into() }
                }
                _ => {
                    Pinned::Object { was: vec![was], fields: vec![Field { path: vec!["price".into()], was }] }
                }
            };
            Pin {
                id: id.into(),
                cause,
                pinned,
                version: 0,
                origin,
                is_emergency: n == 1,
                by: "ada".into(),
                principal: "0123".into(),
                reason: "why".into(),
                time_ms: 0,
                last_publisher: None,
                ends_with: None,
                was_off_at_source: n == 2,
                stop: (cause == Cause::Off && n == 3).then(|| StopValue {
                    value: Digest::of(b"false"),
                    shown: "false".into(),
                    timeline: Default::default(),
                }),
                is_reminder: cause == Cause::Off && n == 0,
            }
        },
    )
}

fn publication() -> impl Strategy<Value = Publication> {
    let published = || select(&Published::ALL[..]);
    (select(&IDS[..]), prop::option::of(published()), published())
        .prop_map(|(id, settled, newest)| Publication { flag: flag_hash(id), settled, newest })
}

fn facts() -> impl Strategy<Value = Facts> {
    let numbers = |most| prop::collection::vec(1..12u64, 0..=most);
    let pins = prop::collection::vec(pin(), 0..3);
    let publications = prop::collection::vec(publication(), 0..3);
    (select(&Origin::ALL[..]), pins, numbers(2), 0..8u64, select(&ObjectEdit::ALL[..]), publications)
        .prop_map(|(origin, new_pins, ended_pins, n, edit, publications)| Facts {
            changed: Some(ChangedIds::new(n, &[ChangedId { id: IDS[0].into(), edit }])),
            seen: (n == 0).then_some(Seen { counter: 3, rollout: None }),
            new_pins,
            ended_pins,
            undid: Vec::from_iter((n == 1).then(|| "a pin".to_owned())),
            // `aim` gives these the numbers of queued changes.
            takes: Vec::from_iter((n == 2).then_some(0)),
            drops: Vec::from_iter((n == 3).then(|| DroppedChange { number: 0, why: "it is old".into() })),
            order: (origin == Origin::Mirror).then_some(n),
            pauses_mirror: n == 4,
            kept_stops: Vec::from_iter((n == 5).then_some(2)),
            fingerprint: (n == 6).then_some([6; 8]),
            publications,
            leaving_pins: Vec::from_iter((n == 7).then_some(0)),
            cleared: (n != 1)
                .then_some(Cleared { clearance: Clearance::ALL[n as usize % Clearance::ALL.len()], head: n }),
            step: (n == 2).then(|| TakenStep {
                steps_done: 0,
                digests: vec![Some(Digest([3; 32]))],
                end: Some(ObjectChange::Delete),
            }),
            schemas: Vec::from_iter(
                matches!(n, 4 | 5)
                    .then(|| SchemaChange { id: IDS[0].into(), text: (n == 4).then(|| "true".into()) }),
            ),
            ..Facts::new(origin, format!("operator {}", n % 2))
        })
}

/// Half of them wait only for a rollout.
fn plan(n: u64) -> Plan {
    let later = |start| vec![Step { start, change: ObjectChange::Switch(false) }];
    let ramp = Ramp {
        shares: vec![0, 100, 5_000],
        bake_s: 2,
        check: Some("errors".into()),
        baked_at: None,
        pass: None,
    };
    match n >> 8 & 7 {
        0 => Plan { approval: Approval::Wanted, ..Plan::default() },
        1 => Plan { start: Start::At(n >> 24), approval: Approval::Waived, is_now: true, ..Plan::default() },
        2 => Plan { later: later(Start::Closing(n >> 16)), ..Plan::default() },
        3 => Plan { start: Start::Baked, later: later(Start::Baked), ramp: Some(ramp), ..Plan::default() },
        _ => Plan::default(),
    }
}

fn queued() -> impl Strategy<Value = QueuedChange> {
    let changes = [
        ObjectChange::Put("1".into()),
        ObjectChange::Merge("{}".into()),
        ObjectChange::Switch(true),
        ObjectChange::Delete,
        ObjectChange::AsInVersion(1),
        ObjectChange::Stop(None),
        ObjectChange::Resume,
        ObjectChange::Stop(Some("true".into())),
        ObjectChange::Edit(Edit { kind: EditKind::ALL[0], json: "{}".into(), active: Some(false) }),
    ];
    (any::<u64>(), select(&IDS[..2]), select(changes.to_vec())).prop_map(|(n, id, change)| QueuedChange {
        ticket: RequestId((u128::from(n) << 64).to_be_bytes()),
        token: KeyHash([1; 32]),
        by: "ada".into(),
        principal: "0123".into(),
        objects: vec![QueuedObject {
            id: id.into(),
            digest: (n % 2 == 0).then_some(Digest([2; 32])),
            change,
        }],
        message: "later".into(),
        overrides: Overrides { again: n % 3 == 0, ..Overrides::default() },
        time_ms: 0,
        is_paused: false,
        plan: plan(n),
        halt: None,
        basis: (n % 3 == 0).then(|| Basis { version: n, uses: vec![IDS[1].into()], is_harmless: n % 2 == 0 }),
    })
}

fn mutation() -> impl Strategy<Value = Mutation> {
    let names = || {
        select(&["", "cart", "entry/shop blocked"][..])
            .prop_map(|names| names.split_whitespace().map(str::to_owned).collect())
    };
    let amendment = prop_oneof![
        2 => Just(Amendment::Facts),
        1 => names().prop_map(Amendment::RemovePins),
        1 => select(&PinMode::ALL[..]).prop_map(Amendment::SetPinMode),
        4 => queued().prop_map(|change| Amendment::Enqueue(Box::new(change))),
        1 => names().prop_map(Amendment::RemoveQueued),
        1 => Just(Amendment::ResumeQueue),
        2 => select(vec![
            PendingChange::SetApprovals(true),
            PendingChange::SetApprovals(false),
            PendingChange::Approve { number: 0, principal: "4567".into() },
            PendingChange::Pause,
            PendingChange::Pass { number: 0, steps_done: 0, has_baked: true },
        ])
        .prop_map(Amendment::Pending),
        1 => any::<bool>().prop_map(Amendment::SetLargeDocuments),
        1 => (2..6_u32).prop_map(Amendment::SetKeptReleases),
        2 => select(vec![
            MirrorChange::Add(Source { format: Format::Flagd, key: Digest([7; 32]) }),
            MirrorChange::Remove,
            MirrorChange::Pause,
            MirrorChange::Resume { accepted: vec!["removed".into()] },
            MirrorChange::EndAcceptance,
        ])
        .prop_map(Amendment::Mirror),
    ];
    let list = meridian_model::id_list::IdListRef { environment: at(), name: "blocked".parse().unwrap() };
    prop_oneof![
        12 => rollouts::mutation(),
        6 => amendment.prop_map(|amendment| Mutation::Amend { environment: at(), amendment, reason: "why".into() }),
        1 => Just(Mutation::ChangeIdList { list, change: IdListChange::default() }),
        1 => (1..4u64, document()).prop_map(|(to_version, kept)| Mutation::Rollback {
            environment: at(),
            to_version,
            expect_version: None,
            message: String::new(),
            overrides: Overrides::default(),
            kept: Some(kept),
        }),
    ]
}

pub fn command() -> impl Strategy<Value = Command> {
    (command_of(mutation()), facts()).prop_map(|(command, facts)| {
        let facts = command.mutation.written_environment().map(|_| Box::new(facts));
        Command { facts, ..command }
    })
}

/// Points the facts at the queue and the pins, because a random number would nearly always be stale.
pub fn aim(command: &mut Command, state: &State) {
    let Some(facts) = &mut command.facts else { return };
    let first = state.directory().queue(&at()).next().map_or(0, |(number, _)| number);
    if let Mutation::Amend {
        amendment:
            Amendment::Pending(PendingChange::Approve { number, .. } | PendingChange::Pass { number, .. }),
        ..
    } = &mut command.mutation
    {
        *number = first;
    }
    facts.takes.fill(first);
    facts.drops.iter_mut().for_each(|dropped| dropped.number = first);
    facts.leaving_pins.fill(state.directory().pins(&at()).next().map_or(0, |(number, _)| number));
}
