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
use meridian_model::pin::{Cause, Pin, PinMode, Pinning};
use meridian_model::{Format, Version};

pub(super) use self::law::planted;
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

fn writer(origin: Origin, principal: &str, mode: PinMode) -> Writer {
    let pinning = Pinning { mode, ..Pinning::default() };
    Writer {
        origin,
        principal: principal.to_owned(),
        based_on: None,
        over: Vec::new(),
        again: false,
        keeps: false,
        has_stops: true,
        pinning,
    }
}

fn stored(new: NewPins) -> Vec<(u64, Arc<Pin>)> {
    let stored = |pin| Arc::new(Pin { version: VERSION, last_publisher: Some("pipeline".to_owned()), ..pin });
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

fn kill_switch(is_emergency: bool) -> Vec<(u64, Arc<Pin>)> {
    let step = Step { old: &shop(ON, 10, 1), new: &shop(OFF, 10, 1) };
    let mut new = NewPins::default();
    new.add_switch(&maker(Origin::Objects, is_emergency), &"entry/cart".into(), None, &[step]);
    stored(new)
}

#[test]
fn kill_switch_stops_by_origin_operator_and_mode() {
    use Effect::{Adopted, Stops, Undone};
    use Origin::{Abort, Apply, Publish, Rollback};
    use PinMode::{Default, Strict, Warn};
    for (is_emergency, origin, principal, mode, cart, expected) in [
        (true, Publish, "bob", Default, ON, Some(Stops)),
        (true, Publish, "bob", Default, ON_AND_EDITED, Some(Undone)),
        (true, Publish, "ann", Default, ON, Some(Undone)),
        (false, Publish, "bob", Default, ON, Some(Undone)),
        (true, Publish, "bob", Warn, ON, Some(Undone)),
        (false, Publish, "ann", Strict, ON_AND_EDITED, Some(Stops)),
        (true, Rollback, "bob", Default, ON_AND_EDITED, Some(Stops)),
        (true, Abort, "bob", Strict, ON, Some(Undone)),
        (false, Apply, "ann", Warn, ON_AND_EDITED, Some(Stops)),
        (false, Apply, "ann", Default, r#""cart":{"enabled":"false"},"#, Some(Stops)),
        (true, Apply, "bob", Default, OFF, Some(Adopted)),
        (true, Apply, "bob", Default, "", None),
        (true, Publish, "pipeline", Default, OFF, Some(Adopted)),
        (true, Publish, "bob", Default, OFF, None),
    ] {
        let writer = writer(origin, principal, mode);
        let found = effects(&writer, &kill_switch(is_emergency), &shop(OFF, 10, 1), &shop(cart, 11, 1));
        assert_eq!(found, Vec::from_iter(expected), "{is_emergency} {origin:?} {principal} {mode:?} {cart}");
    }
}

#[test]
fn kill_switch_lets_pass_a_write_that_has_seen_or_names_it() {
    let bob = || writer(Origin::Publish, "bob", PinMode::Strict);
    for (writer, expected) in [
        (Writer { based_on: Some(VERSION - 1), ..bob() }, Effect::Stops),
        (Writer { based_on: Some(VERSION), ..bob() }, Effect::Undone),
        (Writer { based_on: Some(VERSION), origin: Origin::Apply, ..bob() }, Effect::Stops),
        (Writer { again: true, ..bob() }, Effect::Stops),
        (Writer { over: vec!["cart".to_owned()], ..bob() }, Effect::Overridden),
        (Writer { over: vec!["entry/shop".to_owned()], ..bob() }, Effect::Stops),
    ] {
        assert_eq!(
            effects(&writer, &kill_switch(true), &shop(OFF, 10, 1), &shop(ON, 10, 1)),
            [expected],
            "{writer:?}"
        );
    }
}

#[test]
fn take_back_stops_a_source_by_field_and_a_publish_as_a_whole() {
    use Effect::{Adopted, Stops, Undone};
    let served = shop(ON, 10, 1);
    let pins = pins(Cause::TakenBack, Origin::Abort, &shop(ON_AND_EDITED, 0, 1), &served);
    for (origin, next, expected) in [
        (Origin::Apply, shop(ON, 0, 2), &[Adopted, Stops][..]),
        (Origin::Apply, shop(ON, 12, 2), &[Adopted, Adopted]),
        (Origin::Publish, shop(ON_AND_EDITED, 0, 1), &[Stops, Stops]),
        (Origin::Publish, shop(ON_AND_EDITED, 12, 1), &[Undone]),
    ] {
        assert_eq!(effects(&writer(origin, "bob", PinMode::Default), &pins, &served, &next), expected);
    }
}

#[test]
fn second_change_by_hand_leaves_the_pin_of_the_first() {
    let [first, second, third] = [10, 11, 12].map(|price| shop(ON, price, 1));
    let pins = pins(Cause::ByHand, Origin::Objects, &first, &second);
    let by_hand = writer(Origin::Objects, "ann", PinMode::Default);
    assert!(
        by_hand
            .hits_of_objects(&pins, &[Step { old: &second, new: &third }], &Switched::default())
            .is_empty()
    );
    let source = writer(Origin::Apply, "pipeline", PinMode::Default);
    for (price, expected) in [(10, Effect::Stops), (12, Effect::Adopted), (13, Effect::Undone)] {
        assert_eq!(effects(&source, &pins, &third, &shop(ON, price, 2)), [expected], "{price}");
    }
}

/// Judges a publish with `--keep-pins`. Returns the released document, and the effect on each pin that it meets.
fn publish_keeping(
    mirror: Option<Mirror>,
    pins: &[(u64, Arc<Pin>)],
    served: Index,
    sent: Index,
) -> (Arc<Index>, Vec<Effect>) {
    let mut writer = Writer { keeps: true, ..writer(Origin::Publish, "bob", PinMode::Default) };
    writer.pinning.mirror = mirror;
    let served = [Arc::new(served)];
    let write = WholeWrite {
        served: &served,
        sent: Some(Arc::new(sent)),
        restores: 0,
        makes: None,
        maker: &maker(Origin::Publish, false),
        keeps_from: served.first(),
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
fn pin_whose_value_all_regions_have_again_ends_beside_a_kept_switch() {
    let by_hand = pins(Cause::ByHand, Origin::Objects, &shop(OFF, 10, 1), &shop(OFF_AND_EDITED, 10, 1));
    let pins = [kill_switch(true).remove(0), (2, by_hand[0].1.clone())];
    let (_, effects) = publish_keeping(None, &pins, shop(OFF, 10, 1), shop(ON, 11, 1));
    assert_eq!(effects, [Effect::Kept, Effect::Adopted]);
}

#[test]
fn list_pin_stops_only_a_change_of_its_ids() {
    let hashes =
        |ids: &[u8]| IdHashes::parse(ids.iter().flat_map(|id| [0, 0, 0, 0, 0, *id]).collect()).unwrap();
    let change = |added, removed, replace| IdListChange {
        added: hashes(added),
        removed: hashes(removed),
        replace,
        ..IdListChange::default()
    };
    let by_hand = change(&[7], &[3], false);
    let pin = maker(Origin::Objects, false).list_pin(&"blocked".parse().unwrap(), Some(&by_hand)).unwrap();
    assert_eq!(pin.summary(), "1 id added, 1 id removed");
    for (change, expected) in [
        (change(&[8], &[2], false), Effect::Adopted),
        (change(&[], &[7], false), Effect::Stops),
        (change(&[3], &[], false), Effect::Stops),
        (change(&[1, 2], &[], true), Effect::Stops),
        (change(&[1, 7], &[], true), Effect::Adopted),
    ] {
        let hit = writer(Origin::Apply, "pipeline", PinMode::Default)
            .hit_of_list((1, Arc::new(pin.clone())), Some(&change));
        assert_eq!(hit.effect, expected, "{change:?}");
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
