#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use meridian_flags::pins::{Maker, NewPins};
use meridian_model::pin::Pin;
use meridian_model::queue::ObjectChange;
use meridian_model::rollout::Overrides;
use meridian_model::{Document, Format, RequestId};

use super::*;
use crate::writes::publish::publish_mutation;
use crate::writes::{ListChange, NamedChange, Options, Receipt, To, What};

fn write(what: What, options: Options) -> Write {
    Write { at: meridian_serve::adoption::parse("shop/live").unwrap(), id: RequestId([0; 16]), what, options }
}

fn file(options: Options) -> Write {
    write(What::Document { format: Format::Json, content: "{}".into() }, options)
}

fn edit() -> Write {
    let changes = vec![NamedChange { name: "a".to_owned(), change: ObjectChange::Delete }];
    write(What::Objects { changes, format: None }, Options::default())
}

fn pin(id: &str, cause: Cause) -> Arc<Pin> {
    let by = "ann".to_owned();
    let maker = Maker {
        origin: Origin::Objects,
        is_emergency: false,
        principal: by.clone(),
        by,
        reason: String::new(),
    };
    let mut new = NewPins::default();
    new.add_disabling(&maker, &id.into(), &[], &[]);
    Arc::new(Pin { cause, ..new.pins.remove(0) })
}

#[test]
fn only_a_staged_write_that_would_begin_a_rollout_waits_for_one() {
    use Effect::{Released, Unchanged};
    use Route::{Immediate, Queued, Staged};
    let file = || file(Options::default());
    for (write, route, effect, replace, expected) in [
        (file(), Staged, Released, false, true),
        (file(), Staged, Released, true, false),
        (file(), Staged, Unchanged, false, false),
        (file(), Immediate, Released, false, false),
        (edit(), Staged, Released, false, true),
        // Only the regions that the rollout has reached have the change.
        (edit(), Staged, Unchanged, false, true),
        (edit(), Queued, Released, false, false),
    ] {
        let overrides = Overrides { replace, ..Overrides::default() };
        let mutation = publish_mutation(&write, Document::seal(Format::Json, "{}".into()), overrides);
        let receipt = Receipt { route: Some(route), ..Receipt::new(effect, 1) };
        let proposal = Proposal::new(Some(mutation), None, receipt);
        assert_eq!(waits_for_rollout(&write, &proposal), expected, "{:?} {route:?} {replace}", write.kind());
    }
}

#[test]
fn pins_offer_only_the_remedies_that_work() {
    use Cause::{ByHand, TakenBack};
    use Remedy::{Again, Correct, ExpectVersion, KeepPins, Over, RemovePins};
    let publish = || file(Options::default());
    let merge = || file(Options { keep_pins: true, ..Options::default() });
    let apply = || file(Options { source: Some(Origin::Apply), ..Options::default() });
    let rollback = || write(What::Rollback(To::Previous), Options::default());
    let list = || write(What::List("beta".parse().unwrap(), ListChange::Delete), Options::default());
    for (write, id, cause, may_override, expected) in [
        (publish(), "flag/a", ByHand, true, &[ExpectVersion, Correct, KeepPins, Over][..]),
        (publish(), "all", ByHand, true, &[ExpectVersion, Correct, Over]),
        (publish(), "flag/a", TakenBack, true, &[Correct, KeepPins, Again]),
        (publish(), "flag/a", ByHand, false, &[Correct, KeepPins, RemovePins]),
        (merge(), "flag/a", ByHand, true, &[Correct, Over]),
        (apply(), "flag/a", ByHand, true, &[Correct, Over]),
        (apply(), "flag/a", TakenBack, true, &[Correct, KeepPins, Again]),
        (list(), "list/beta", ByHand, true, &[Correct, KeepPins, Over]),
        (rollback(), "flag/a", Cause::Off, true, &[Over]),
    ] {
        let mut met = MetPins { refusing: vec![pin(id, cause)], ..MetPins::default() };
        let remedies = |met: &MetPins| pinned(&write, met, may_override).unwrap().remedies();
        assert_eq!(remedies(&met), expected, "{:?} {id} {cause:?}", write.kind());
        met.unheld = Some(id.into());
        assert_eq!(remedies(&met), [], "no option gets past a stop");
    }
    assert!(pinned(&publish(), &MetPins::default(), true).is_none());
}

#[test]
fn log_gets_a_document_only_if_nobody_else_objects() {
    let of_log = || Objection::Log(Refusal::RolloutMoved("shop/live".to_owned()));
    let other = || Objection::Schema(vec![Finding::error("schema/mismatch", String::new())]);
    let dry_run = Options { mode: Mode::DryRun, ..Options::default() };
    for (write, objections, refusing) in [
        (edit(), vec![], 0),
        (edit(), vec![of_log()], 1),
        (file(Options::default()), vec![of_log()], 0),
        (file(Options::default()), vec![of_log(), other()], 2),
        (file(dry_run), vec![of_log()], 1),
    ] {
        let found = match refuse(&write, objections) {
            Err(WriteError::Objections(all)) => all.len(),
            _ => 0,
        };
        assert_eq!(found, refusing, "{:?}", write.kind());
    }
}

#[test]
fn flag_that_a_mirror_keeps_off_is_named() {
    let directory = Directory::default();
    assert!(off_at_source(&edit(), &directory, &MetPins::default()).is_none());
    let met = MetPins { off_at_source: vec!["gate/a".into(), "gate/b".into()], ..MetPins::default() };
    let fact = off_at_source(&edit(), &directory, &met).unwrap().fact();
    assert_eq!(fact, "the mirror keeps gate/a and 1 more off");
}
