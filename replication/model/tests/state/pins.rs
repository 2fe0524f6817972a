//! What the log does with the facts of writes: origins, pins and the queue.

use meridian_model::bounds::MAX_PINS;
use meridian_model::command::Amendment;
use meridian_model::facts::{ChangedIds, Facts, Origin, Seen};
use meridian_model::pin::{Cause, Pin, Pinned, StopValue};
use meridian_model::queue::{ObjectChange, QueuedChange, QueuedObject, ticket};
use meridian_model::rollout::{Overrides, Pace, Policy, Step};
use meridian_model::{Command, Digest, Document, Format, Mutation, Outcome, Refusal, RequestId, Version};

use crate::fixture::*;
use crate::sign_ins;

fn cluster() -> Cluster {
    let mut cluster = Cluster::with_shop();
    cluster.done(Mutation::RaiseStateVersion { version: 4 });
    cluster.write(document(1, Pace::Policy), facts(Origin::Publish));
    cluster
}

/// Version 2 is in the first of two stages.
fn rolling_out(facts: impl FnOnce(&mut Cluster) -> Facts) -> Cluster {
    let mut cluster = cluster();
    let policy = Policy { stages: vec![names(&["a"])], bake_s: 60, ..Policy::default() };
    cluster.done(Mutation::SetRolloutPolicy { name: "default".parse().unwrap(), policy: Some(policy) });
    let facts = facts(&mut cluster);
    cluster.write(document(2, Pace::Policy), facts);
    cluster
}

impl Cluster {
    fn write_as(&mut self, request: u128, mutation: Mutation, facts: Facts) -> Outcome {
        let request_id = Some(RequestId(request.to_be_bytes()));
        let command =
            Command { request_id, facts: Some(Box::new(facts)), ..Command::by_cluster("ada", mutation, 0) };
        self.state.apply(command).outcome
    }

    fn write(&mut self, mutation: Mutation, facts: Facts) -> Outcome {
        self.requests += 1;
        self.write_as(self.requests, mutation, facts)
    }

    fn add_pins(&mut self, new_pins: Vec<Pin>) {
        let outcome = self.write(amend(Amendment::Facts), Facts { new_pins, ..facts(Origin::Objects) });
        assert_eq!(outcome, Outcome::Done);
    }

    fn pins(&self) -> Vec<&Pin> {
        self.state.directory().pins(&shop()).map(|(_, pin)| &**pin).collect()
    }

    fn finish_rollout(&mut self) {
        (1..=2).for_each(|stage| self.done(step(Step::Advance { stage })));
    }
}

fn facts(origin: Origin) -> Facts {
    Facts::new(origin, "ada".to_owned())
}

fn sealed(n: u32) -> Document {
    Document::seal(Format::Json, n.to_string().into())
}

fn document(n: u32, pace: Pace) -> Mutation {
    Mutation::Publish {
        environment: shop(),
        document: sealed(n),
        expect_version: None,
        message: String::new(),
        keep_format: false,
        settled: None,
        pace,
        overrides: Overrides::default(),
    }
}

fn step(step: Step) -> Mutation {
    Mutation::StepRollout { environment: shop(), version: 2, step, reason: "why".to_owned() }
}

fn amend(amendment: Amendment) -> Mutation {
    Mutation::Amend { environment: shop(), amendment, reason: String::new() }
}

fn pin(id: &str, cause: Cause) -> Pin {
    Pin {
        id: id.into(),
        cause,
        pinned: Pinned::Object { was: Vec::new(), fields: Vec::new() },
        version: 0,
        origin: Origin::Objects,
        is_emergency: true,
        by: "ada".to_owned(),
        principal: "ada".to_owned(),
        reason: String::new(),
        time_ms: 0,
        last_publisher: None,
        ends_with: None,
        was_off_at_source: false,
        stop: None,
        is_reminder: false,
    }
}

fn list_pin(added: u64) -> Pin {
    Pin {
        pinned: Pinned::Ids { added: [added].into(), removed: [].into() },
        ..pin("list/blocked", Cause::ByHand)
    }
}

const TICKET: RequestId = RequestId([7; 16]);

fn enqueue() -> Mutation {
    enqueue_as("bob".to_owned())
}

fn enqueue_as(principal: String) -> Mutation {
    amend(Amendment::Enqueue(Box::new(QueuedChange {
        ticket: ticket(TICKET),
        token: hash(1),
        by: "bob".to_owned(),
        principal,
        objects: vec![QueuedObject {
            id: "entry/banner".into(),
            digest: None,
            change: ObjectChange::Switch(true),
        }],
        message: String::new(),
        overrides: Overrides::default(),
        time_ms: 0,
        is_paused: false,
        plan: Default::default(),
        halt: None,
        basis: None,
    })))
}

const STALE: Outcome = Outcome::Refused(Refusal::Stale);

#[test]
fn write_that_missed_a_pin_is_stale_and_keeps_its_request_id() {
    let mut cluster = cluster();
    cluster.add_pins(vec![pin("entry/cart", Cause::Off)]);
    let seen = |counter| Facts { seen: Some(Seen { counter, rollout: None }), ..facts(Origin::Publish) };
    let before = cluster.state.clone();
    assert_eq!(cluster.write_as(999, document(2, Pace::Policy), seen(0)), STALE);
    assert_eq!(
        cluster.apply_as(999, document(2, Pace::Policy)).outcome,
        STALE,
        "a write without facts has seen no pin"
    );
    assert_eq!(cluster.state, before);
    let done = cluster.write_as(999, document(2, Pace::Policy), seen(1));
    assert!(matches!(done, Outcome::Published { version: 2, .. }));
    assert_eq!(
        cluster.write_as(999, document(2, Pace::Policy), seen(0)),
        done,
        "a retry may have other facts"
    );
}

#[test]
fn removal_of_pins_spares_a_stop_from_state_version_10() {
    for (version, remaining) in [(9, 0), (10, 1)] {
        let mut cluster = cluster();
        cluster.done(Mutation::RaiseStateVersion { version });
        let stop = StopValue {
            value: Digest::of(b"false"),
            shown: "false".to_owned(),
            timeline: Default::default(),
        };
        let stop = Pin { stop: Some(stop), ..pin("entry/cart", Cause::Off) };
        cluster.add_pins(vec![stop, pin("entry/cart", Cause::ByHand)]);
        cluster.done(amend(Amendment::RemovePins(vec!["cart".to_owned()])));
        assert_eq!(cluster.pins().len(), remaining, "state version {version}");
    }
}

#[test]
fn repeat_of_a_rollout_that_has_ended_is_stale() {
    let mut cluster = rolling_out(|_| facts(Origin::Publish));
    cluster.finish_rollout();
    let seen = Some(Seen { counter: 0, rollout: Some(2) });
    assert_eq!(cluster.write(document(2, Pace::Policy), Facts { seen, ..facts(Origin::Publish) }), STALE);
}

#[test]
fn switch_that_changes_nothing_is_stale_after_a_newer_release() {
    let mut cluster = cluster();
    cluster.write(document(2, Pace::Policy), facts(Origin::Publish));
    for (compared_with, outcome, pins) in [(1, STALE, 0), (2, Outcome::Done, 1)] {
        let switch = Facts {
            new_pins: vec![pin("entry/cart", Cause::Off)],
            changed: Some(ChangedIds::new(compared_with, &[])),
            ..facts(Origin::Objects)
        };
        assert_eq!(cluster.write(amend(Amendment::Facts), switch), outcome);
        assert_eq!(cluster.pins().len(), pins);
    }
}

#[test]
fn abort_that_missed_a_switch_is_stale_from_state_version_5() {
    let abort =
        |compared_with| Facts { changed: Some(ChangedIds::new(compared_with, &[])), ..facts(Origin::Abort) };
    let mut cluster = rolling_out(|_| facts(Origin::Publish));
    cluster.write(document(3, Pace::Switch(Box::new(sealed(4)))), facts(Origin::Objects));
    let before_the_raise = cluster.state.clone();
    cluster.done(Mutation::RaiseStateVersion { version: 5 });
    assert_eq!(cluster.write(step(Step::Abort), abort(2)), STALE);
    assert!(matches!(cluster.write(step(Step::Abort), abort(4)), Outcome::Published { version: 5, .. }));
    cluster.state = before_the_raise;
    assert!(matches!(cluster.write(step(Step::Abort), abort(2)), Outcome::Published { version: 5, .. }));
}

#[test]
fn staged_write_ends_a_pin_only_when_its_rollout_is_done() {
    for is_done in [true, false] {
        let mut cluster = rolling_out(|cluster| {
            cluster.add_pins(vec![pin("entry/cart", Cause::Off)]);
            Facts { ended_pins: vec![1], ..facts(Origin::Objects) }
        });
        assert_eq!(cluster.pins()[0].ends_with, Some(2));
        if is_done {
            cluster.finish_rollout();
            assert!(cluster.pins().is_empty());
        } else {
            cluster.write(step(Step::Abort), facts(Origin::Abort));
            assert_eq!(cluster.pins()[0].ends_with, None);
        }
        let records = cluster.state.directory().audit(0).map(|(_, link)| link.record().unwrap());
        assert_eq!(records.filter(|record| record.action == "end-pin").count(), usize::from(is_done));
    }
}

#[test]
fn oldest_pins_are_evicted_and_switches_go_last() {
    let mut cluster = cluster();
    cluster.add_pins(vec![pin("entry/cart", Cause::Off)]);
    cluster.add_pins((0..MAX_PINS).map(|n| pin(&format!("entry/{n}"), Cause::TakenBack)).collect());
    let pins = cluster.pins();
    assert_eq!((pins.len(), &*pins[0].id, &*pins[1].id), (MAX_PINS, "entry/cart", "entry/1"));
}

#[test]
fn list_has_one_pin_beside_a_source_and_makes_no_write_stale() {
    let mut cluster = cluster();
    cluster.add_pins(vec![list_pin(6)]);
    assert!(cluster.pins().is_empty());
    cluster.write(amend(Amendment::Facts), facts(Origin::Apply));
    [7, 8].into_iter().for_each(|id| cluster.add_pins(vec![list_pin(id)]));
    assert_eq!(cluster.pins().iter().map(|pin| pin.summary()).collect::<Vec<_>>(), ["2 ids added"]);
    assert_ne!(cluster.apply(document(2, Pace::Policy)).outcome, STALE);
}

#[test]
fn switch_in_a_rollout_records_twins_and_abort_marks_only_staged_releases() {
    let mut cluster = rolling_out(|_| facts(Origin::Apply));
    let switch = Facts {
        new_pins: vec![pin("entry/cart", Cause::Off)],
        changed: Some(ChangedIds::new(2, &[])),
        ..facts(Origin::Objects)
    };
    cluster.write(document(4, Pace::Switch(Box::new(sealed(3)))), switch);
    // This one has compared with a version that is no longer the newest.
    cluster
        .write(step(Step::Abort), Facts { changed: Some(ChangedIds::new(2, &[])), ..facts(Origin::Abort) });
    assert_eq!(cluster.pins()[0].version, 3);
    let directory = cluster.state.directory();
    let facts_of = |version: Version| {
        let release = directory.release(&shop(), version).unwrap();
        let taken_back = directory.cut_short_by(&shop(), version).map(|abort| abort.version);
        let replaced = directory.replaced_by(&shop(), release).map(|old| old.version);
        (
            release.provenance.origin.unwrap(),
            release.provenance.twin,
            release.provenance.changed.is_some(),
            replaced,
            taken_back,
        )
    };
    assert_eq!(facts_of(1), (Origin::Publish, None, false, None, None));
    assert_eq!(facts_of(2), (Origin::Apply, None, false, Some(1), Some(5)));
    assert_eq!(facts_of(3), (Origin::Objects, Some(4), true, Some(1), None));
    assert_eq!(facts_of(4), (Origin::Objects, Some(3), true, Some(2), Some(5)));
    assert_eq!(facts_of(5), (Origin::Abort, None, false, Some(4), None));
}

#[test]
fn queue_is_due_after_a_done_rollout_and_paused_after_any_other_end() {
    type End = fn(&mut Cluster);
    let ends: [(End, usize); 4] = [
        (Cluster::finish_rollout, 1),
        (|cluster| drop(cluster.apply(step(Step::Abort))), 0),
        (|cluster| drop(cluster.apply(document(3, Pace::Now))), 0),
        (
            |cluster| {
                cluster.finish_rollout();
                cluster.done(Mutation::SkipVersions { floor: 100 });
            },
            0,
        ),
    ];
    let unpaused =
        |cluster: &Cluster| cluster.state.directory().queue(&shop()).filter(|(_, it)| !it.is_paused).count();
    for (end, due) in ends {
        let mut cluster = rolling_out(|_| facts(Origin::Publish));
        cluster.done(enqueue());
        end(&mut cluster);
        assert_eq!(unpaused(&cluster), due);
        cluster.done(amend(Amendment::ResumeQueue));
        assert_eq!(unpaused(&cluster), 1);
    }
}

#[test]
fn ticket_tells_what_became_of_a_queued_change() {
    assert_eq!(cluster().apply(enqueue()).outcome, STALE, "no rollout runs");
    let take = || Facts { takes: vec![1], ..facts(Origin::Queue) };
    for is_removed in [false, true] {
        let mut cluster = rolling_out(|_| facts(Origin::Publish));
        cluster.done(enqueue());
        cluster.finish_rollout();
        assert_eq!(cluster.state.request(ticket(TICKET)), None);
        if is_removed {
            cluster.done(amend(Amendment::RemoveQueued(vec!["banner".to_owned()])));
        }
        let released = cluster.write(document(3, Pace::Policy), take());
        let dropped = Outcome::Refused(Refusal::QueueDropped("ada removed it".to_owned()));
        assert_eq!(released == STALE, is_removed);
        assert_eq!(
            cluster.state.request(ticket(TICKET)).map(|first| &first.outcome),
            Some(if is_removed { &dropped } else { &released })
        );
    }
}

#[test]
fn rotated_token_keeps_its_principal() {
    let mut cluster = cluster();
    cluster.done(new_operator(1, Vec::new(), None));
    for (old, new) in [(1, 2), (2, 3)] {
        let prefix = String::new();
        cluster.done(Mutation::RotateOperator {
            moves_end: false,
            id: id(old),
            hash: hash(new),
            prefix,
            overlap_ms: 0,
            valid_for_ms: None,
        });
    }
    assert_eq!(cluster.state.directory().operator(&hash(3)).unwrap().principal(), id(1).to_string());
}

#[test]
fn queued_change_outlives_a_sign_out_but_not_a_revocation() {
    let mut cluster = rolling_out(|_| facts(Origin::Publish));
    cluster.done(sign_ins::set_issuer());
    cluster.done(sign_ins::set_rule(Some(sign_ins::rule(meridian_model::Role::Publisher))));
    cluster.done(sign_ins::sign_in(1, "bob"));
    let principal = cluster.state.directory().operator(&sign_ins::token(1)).unwrap().principal();
    cluster.write(enqueue_as(principal), facts(Origin::Objects));
    let queued = |cluster: &Cluster| cluster.state.directory().queue(&shop()).count();

    cluster.done(Mutation::SignOut { id: sign_ins::token(1).id() });
    assert_eq!(queued(&cluster), 1);
    cluster.done(sign_ins::sign_in(2, "bob"));
    cluster.done(Mutation::RevokeOperator { id: sign_ins::token(2).id() });
    assert_eq!(queued(&cluster), 0);
}
