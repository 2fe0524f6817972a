#![allow(clippy::unwrap_used)]

mod below;
mod documents;
mod environment;
mod law;
mod plain;

use std::sync::Arc;

use meridian_model::bounds::MAX_NEW_PINS;
use meridian_model::facts::Origin;
use meridian_model::id_list::{IdHashes, IdListChange};
use meridian_model::ids::Digest;
use meridian_model::mirror::{Mirror, Source};
use meridian_model::pin::{Cause, Pin, Pinning};
use meridian_model::{Format, Version};

use super::*;
use crate::formats;
use crate::objects::{Index, changed_ids};

const VERSION: Version = 5;

fn index(text: &str) -> Index {
    formats::index(Format::Json, text.to_owned().into()).unwrap()
}

fn shop(cart: &str, price: u32, title: u32) -> Index {
    index(&format!(r#"{{{cart}"shop":{{"price":{price},"title":{title}}}}}"#))
}

const ON: &str = r#""cart":{"enabled":true,"share":10},"#;
const OFF: &str = r#""cart":{"enabled":false,"share":10},"#;
const ON_AND_EDITED: &str = r#""cart":{"enabled":true,"share":25},"#;

fn maker(origin: Origin, is_emergency: bool) -> Maker {
    Maker {
        origin,
        is_emergency,
        by: "ann".to_owned(),
        principal: "ann".to_owned(),
        reason: "INC-812".to_owned(),
    }
}

fn writer(origin: Origin, principal: &str) -> Writer {
    Writer {
        origin,
        principal: principal.to_owned(),
        based_on: None,
        over: Vec::new(),
        again: false,
        keeps: false,
        is_staged: false,
        undoes: None,
        pinning: Pinning::default(),
    }
}

fn stored(new: NewPins) -> Vec<(u64, Arc<Pin>)> {
    let stored = |pin| Arc::new(Pin { version: VERSION, ..pin });
    (1..).zip(new.pins.into_iter().map(stored)).collect()
}

fn pins(cause: Cause, origin: Origin, old: &Index, new: &Index) -> Vec<(u64, Arc<Pin>)> {
    let mut pins = NewPins::default();
    for changed in changed_ids(old, new) {
        pins.add_fields(&maker(origin, false), cause, &changed.id, &[Step { old, new }]);
    }
    stored(pins)
}

fn effects(writer: &Writer, pins: &[(u64, Arc<Pin>)], served: &Index, next: &Index) -> Vec<Effect> {
    writer.hits_of_document(pins, &[served], next).iter().map(|hit| hit.effect).collect()
}

fn disabling() -> Vec<(u64, Arc<Pin>)> {
    let step = Step { old: &shop(ON, 10, 1), new: &shop(OFF, 10, 1) };
    let mut new = NewPins::default();
    new.add_disabling(&maker(Origin::Objects, false), &"entry/cart".into(), &[step], &[]);
    stored(new)
}

#[test]
fn disabled_flag_stays_off_whoever_sends_the_file() {
    use Effect::{Adopted, Stops, Undone};
    use Origin::{Abort, Apply, Mirror, Publish, Rollback};
    for (origin, cart, expected) in [
        (Publish, ON, Some(Stops)),
        (Publish, ON_AND_EDITED, Some(Stops)),
        (Publish, "", Some(Stops)),
        (Publish, OFF_AND_EDITED, Some(Adopted)),
        (Apply, r#""cart":{"enabled":"false"},"#, Some(Stops)),
        (Apply, OFF, Some(Adopted)),
        (Mirror, "", None),
        (Rollback, ON_AND_EDITED, Some(Stops)),
        (Rollback, OFF, None),
        (Abort, ON, Some(Undone)),
    ] {
        for principal in ["ann", "bob"] {
            let found =
                effects(&writer(origin, principal), &disabling(), &shop(OFF, 10, 1), &shop(cart, 11, 1));
            assert_eq!(found, Vec::from_iter(expected), "{origin:?} {principal} {cart}");
        }
    }
}

#[test]
fn disabling_lets_pass_a_write_that_has_seen_or_names_it() {
    let bob = || writer(Origin::Publish, "bob");
    for (writer, expected) in [
        (Writer { based_on: Some(VERSION - 1), ..bob() }, Effect::Stops),
        (Writer { based_on: Some(VERSION), ..bob() }, Effect::Undone),
        (Writer { based_on: Some(VERSION), origin: Origin::Apply, ..bob() }, Effect::Stops),
        (Writer { based_on: Some(VERSION), origin: Origin::Rollback, ..bob() }, Effect::Stops),
        (Writer { undoes: Some(VERSION), origin: Origin::Rollback, ..bob() }, Effect::Undone),
        (Writer { again: true, ..bob() }, Effect::Stops),
        (Writer { over: vec!["cart".to_owned()], ..bob() }, Effect::Overridden),
        (Writer { over: vec!["entry/shop".to_owned()], ..bob() }, Effect::Stops),
    ] {
        assert_eq!(
            effects(&writer, &disabling(), &shop(OFF, 10, 1), &shop(ON, 10, 1)),
            [expected],
            "{writer:?}"
        );
    }
}

#[test]
fn take_back_bars_each_of_its_values_and_no_other() {
    use Effect::{Adopted, Stops};
    let served = shop(ON, 10, 1);
    let pins = pins(Cause::TakenBack, Origin::Abort, &shop(ON_AND_EDITED, 0, 1), &served);
    for (next, expected) in [
        (shop(ON, 0, 2), [Adopted, Stops]),
        (shop(ON, 12, 2), [Adopted, Adopted]),
        (shop(ON_AND_EDITED, 12, 1), [Stops, Adopted]),
    ] {
        for origin in [Origin::Publish, Origin::Apply] {
            assert_eq!(effects(&writer(origin, "ann"), &pins, &served, &next), expected);
        }
    }
}

#[test]
fn later_edit_takes_over_the_pin_and_holds_its_value() {
    let [first, second, third] = [10, 11, 12].map(|price| shop(ON, price, 1));
    let earlier = pins(Cause::ByHand, Origin::Objects, &first, &second);
    let mut new = NewPins::default();
    let step = Step { old: &second, new: &third };
    new.add_fields(&maker(Origin::Objects, false), Cause::ByHand, &"entry/shop".into(), &[step]);
    new.replace_earlier(&earlier);
    assert_eq!(new.replaced, [1]);
    let pins = stored(new);
    for (origin, price, expected) in [
        (Origin::Publish, 10, Some(Effect::Stops)),
        (Origin::Publish, 11, Some(Effect::Stops)),
        (Origin::Publish, 12, Some(Effect::Adopted)),
        (Origin::Apply, 13, Some(Effect::Stops)),
        // The first edit is in force again, and no file has it.
        (Origin::Rollback, 11, None),
        (Origin::Rollback, 10, Some(Effect::Undone)),
    ] {
        let found = effects(&writer(origin, "ann"), &pins, &third, &shop(ON, price, 2));
        assert_eq!(found, Vec::from_iter(expected), "{origin:?} {price}");
    }
}

/// Judges a publish with `--keep-pins`. Returns the released document, and the effect on each pin that it meets.
fn publish_keeping(
    mirror: Option<Mirror>,
    pins: &[(u64, Arc<Pin>)],
    served: Index,
    sent: Index,
) -> (Arc<Index>, Vec<Effect>) {
    let mut writer = Writer { keeps: true, ..writer(Origin::Publish, "bob") };
    writer.pinning.mirror = mirror;
    let current = [Forms::plain(Arc::new(served))];
    let write = WholeWrite {
        current: &current,
        sent: Some(Forms::plain(Arc::new(sent))),
        makes: None,
        maker: &maker(Origin::Publish, false),
    };
    let ruling = judge(&writer, pins, Write::Document(write));
    (ruling.kept.unwrap(), ruling.hits.iter().map(|hit| hit.effect).collect())
}

const OFF_AND_EDITED: &str = r#""cart":{"enabled":false,"share":25},"#;

#[test]
fn take_back_meets_the_switch_that_a_mirror_keeps_off() {
    let pins = pins(Cause::TakenBack, Origin::Rollback, &shop(OFF_AND_EDITED, 10, 1), &shop(OFF, 10, 1));
    let source = Source { format: Format::Json, key: Digest::of(b"key") };
    let mirror = Mirror { source, pause: None, order: 0, accepted: Vec::new() };
    let (released, effects) =
        publish_keeping(Some(mirror), &pins, shop(OFF, 10, 1), shop(ON_AND_EDITED, 11, 1));
    assert_eq!(effects, [Effect::Kept]);
    assert_eq!(changed_ids(&released, &shop(OFF, 11, 1)), []);
}

#[test]
fn keeping_takes_only_the_held_fields_from_the_cluster() {
    let edit = pins(Cause::ByHand, Origin::Objects, &shop(OFF, 10, 1), &shop(OFF, 11, 1));
    let pins = [disabling().remove(0), (2, edit[0].1.clone())];
    let (released, effects) = publish_keeping(None, &pins, shop(OFF, 11, 1), shop(ON_AND_EDITED, 10, 2));
    assert_eq!(effects, [Effect::Kept, Effect::Kept]);
    assert_eq!(changed_ids(&released, &shop(OFF_AND_EDITED, 11, 2)), []);
}

#[test]
fn list_pin_holds_only_its_ids() {
    let hashes = |ids: &[u64]| IdHashes::of(&ids.iter().copied().collect());
    let change = |added, removed, replace| IdListChange {
        added: hashes(added),
        removed: hashes(removed),
        replace,
        ..IdListChange::default()
    };
    let by_hand = change(&[7], &[3], false);
    let pin = maker(Origin::Objects, false).list_pin(&"blocked".parse().unwrap(), Some(&by_hand)).unwrap();
    assert_eq!(pin.summary(), "1 id added, 1 id removed");
    let held = HeldIds::of(&[(1, Arc::new(pin))], "list/blocked", Origin::Publish).unwrap();
    for (sent, kept) in [
        (change(&[8], &[2], false), change(&[8], &[2], false)),
        (change(&[8], &[7], false), change(&[8], &[], false)),
        (change(&[3], &[2], false), change(&[], &[2], false)),
        (change(&[1, 3], &[], true), change(&[1, 7], &[], true)),
        (change(&[1, 7], &[], true), change(&[1, 7], &[], true)),
    ] {
        assert_eq!(held.is_undone_by(&sent), sent != kept, "{sent:?}");
        assert_eq!(held.keep_in(&sent), Some(kept));
    }
}

#[test]
fn bounds_leave_objects_out_and_widen_fields() {
    let document = |count, value: u32| {
        let members: Vec<_> = (0..count).map(|n| format!(r#""k{n}":{value}"#)).collect();
        format!("{{{}}}", members.join(","))
    };
    let [old, new] = [1, 2].map(|value| index(&document(MAX_NEW_PINS + 3, value)));
    let mut many = NewPins::default();
    for changed in changed_ids(&old, &new) {
        many.add_fields(
            &maker(Origin::Rollback, false),
            Cause::TakenBack,
            &changed.id,
            &[Step { old: &old, new: &new }],
        );
    }
    assert_eq!((many.pins.len(), many.left_out.len()), (MAX_NEW_PINS, 3));
    for (fields, summary) in [(16, "taken back: k0, k1, k10 and 13 more"), (17, "taken back")] {
        let [old, new] = [1, 2].map(|value| index(&format!(r#"{{"a":{}}}"#, document(fields, value))));
        assert_eq!(pins(Cause::TakenBack, Origin::Rollback, &old, &new)[0].1.summary(), summary);
    }
}
