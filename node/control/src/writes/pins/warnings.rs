//! Words the warnings about pins.

use meridian_flags::findings::{Finding, rule};
use meridian_flags::objects::{Id, Index, REST};
use meridian_flags::pins::{Effect, OtherItem, PinHit, Ruling};
use meridian_model::bounds::MAX_PINS;
use meridian_model::facts::Origin;
use meridian_model::pin::{Cause, Pin, names};
use meridian_model::rollout::duration_text;
use meridian_model::state::Directory;
use meridian_model::{Digest, EnvironmentRef, Format, Shown};

use super::MAX_RECORDED_WARNINGS;
use crate::writes::wording::{as_argument, describe_pin, stop_command};
use crate::writes::{self, Receipt};

/// Further pins are only counted, so that the receipt stays small.
pub(super) const MAX: usize = 100;

/// `may_be_staged` says that the write may begin a rollout.
pub(super) fn of_hits(
    directory: &Directory,
    at: &EnvironmentRef,
    hits: &[PinHit],
    principal: &str,
    origin: Origin,
    may_be_staged: bool,
    now_ms: u64,
) -> Vec<Finding> {
    let mut all = hits.iter().filter_map(|PinHit { pin, effect, .. }| {
        let (rule, message) = match (effect, &pin.stop) {
            (Effect::Kept, Some(stop)) => {
                let age = duration_text(now_ms.saturating_sub(pin.time_ms) / 1_000);
                let id = as_argument(&pin.id);
                let lift = format!("`meridian flag resume {at} {id}` ends the kill switch");
                (
                    rule::PIN_KEPT,
                    format!("all users still get {}, because {pin} ({age} ago); {lift}", stop.shown),
                )
            }
            (Effect::Kept, None) if pin.cause == Cause::Off => {
                (rule::PIN_KEPT, format!("it stays off, because {pin}"))
            }
            (Effect::Kept, None) => {
                (rule::PIN_KEPT, format!("the pinned change stays, because {}", describe_pin(pin)))
            }
            (Effect::Stops | Effect::Adopted, _) => return None,
            // The description of the write shows that it changes an edited flag.
            _ if pin.cause == Cause::ByHand => return None,
            // The `--over` of a file is often meant for another change of that flag.
            (Effect::Overridden, None)
                if pin.cause == Cause::Off && matches!(origin, Origin::Publish | Origin::Apply) =>
            {
                let way = way_back(directory, at, pin, may_be_staged);
                (
                    rule::PIN_ENDED,
                    format!("this undoes a pinned change, and may switch the flag on: {pin}{way}"),
                )
            }
            (Effect::Overridden, _) if pin.principal == principal => return None,
            (Effect::Undone, Some(_)) if matches!(origin, Origin::Abort | Origin::Revert) => (
                rule::STOP_ENDED,
                format!(
                    "the kill switch ends with its rollout: {pin}{}",
                    way_back(directory, at, pin, may_be_staged)
                ),
            ),
            // An operator who names a flag may still not know that a colleague has switched it off, or why.
            (Effect::Undone | Effect::Overridden, _) => {
                let way = way_back(directory, at, pin, may_be_staged);
                (rule::PIN_ENDED, format!("this undoes a pinned change: {}{way}", describe_pin(pin)))
            }
        };
        Some(Finding::warning(rule, message).at(Shown(&pin.id)))
    });
    let mut shown: Vec<_> = all.by_ref().take(MAX).collect();
    if let more @ 1.. = all.count() {
        let text = format!("{more} more pins are undone or kept: see `meridian audit tail`");
        shown.push(Finding::warning(rule::DOCUMENT_MORE, text));
    }
    shown
}

/// The command that brings a pinned change back.
fn way_back(directory: &Directory, at: &EnvironmentRef, pin: &Pin, may_be_staged: bool) -> String {
    if let Some(stop) = &pin.stop {
        let value = Some(&*stop.shown).filter(|shown| Digest::of(shown.as_bytes()) == stop.value);
        return format!("; {} puts it back", stop_command(at, &pin.id, value));
    }
    let id = as_argument(&pin.id);
    // `flag rollback` restores neither a document that is no map, nor the order of entries.
    let is_whole = |format: Format| format.is_opaque() || format == Format::Json && &*pin.id == REST;
    let command = match pin.cause {
        _ if directory.release(at, pin.version).is_some_and(|release| is_whole(release.format)) => {
            return format!("; `meridian rollback {at} --to {}` puts it back", pin.version);
        }
        _ if pin.is_of_stop() => format!("stop {at} {id}"),
        Cause::Off => format!("disable {at} {id}"),
        // A rollout refuses `flag rollback` for an object that it changes.
        Cause::TakenBack | Cause::ByHand if may_be_staged => {
            return format!(
                "; `meridian rollout abort {at} --reason TEXT` puts it back during the rollout of this change, and \
                 `meridian flag rollback {at} {id} --to {} --now --reason TEXT` after it",
                pin.version
            );
        }
        Cause::TakenBack | Cause::ByHand => format!("rollback {at} {id} --to {}", pin.version),
    };
    format!("; `meridian flag {command} --now --reason TEXT` puts it back")
}

/// A stopped flag of flagd or Unleash keeps its one target, so its new target gets no safe value.
pub(super) fn held_moves(ruling: &Ruling, sent: &Index) -> Vec<Finding> {
    let Some(kept) = &ruling.kept else { return Vec::new() };
    let all = ruling.kept_stops().filter_map(|PinHit { pin, .. }| {
        let target = sent.targets(&pin.id).find(|target| kept.targets(&pin.id).all(|it| it != *target))?;
        let text = format!(
            "its move to the target {} waits for the resume: until then, that application gets neither the flag \
             nor its kill switch, and uses the default in its code",
            Shown(target)
        );
        Some(Finding::warning(rule::PIN_KEPT, text).at(Shown(&pin.id)))
    });
    all.take(MAX).collect()
}

pub(super) fn no_flag(at: &EnvironmentRef, pin: &Pin) -> Finding {
    let flag = if pin.id.starts_with("entry/") { "one boolean at this path" } else { "this flag" };
    let text = format!(
        "the kill switch has no effect until the document has {flag} again: {pin}; `meridian flag resume {at} \
         {}` ends it",
        as_argument(&pin.id)
    );
    Finding::warning(rule::STOP_NO_FLAG, text).at(Shown(&pin.id))
}

pub(super) fn other_item(at: &EnvironmentRef, OtherItem { pin, moved_to }: &OtherItem) -> Finding {
    let id = as_argument(&pin.id);
    let text = match moved_to {
        Some(moved_to) => format!(
            "the kill switch stays at this path, but its item seems to be {} now: {pin}; to move the kill \
             switch, run {} and `meridian flag resume {at} {id}`",
            Shown(moved_to),
            stop_command(at, moved_to, pin.stop.as_ref().map(|stop| &*stop.shown))
        ),
        None => format!(
            "the kill switch applies again, to the item that has this path now: {pin}; check that item with \
             `meridian flag get {at} {id}`"
        ),
    };
    Finding::warning(rule::STOP_OTHER_ITEM, text).at(Shown(&pin.id))
}

pub(super) fn unchecked(at: &EnvironmentRef) -> Finding {
    let text = format!(
        "the documents could not be compared, so this write was not checked against pins and created none: look at \
         `meridian pin list {at}`"
    );
    Finding::warning(rule::PIN_UNCHECKED, text)
}

/// Names each object that a bound leaves without a pin.
pub(super) fn of_bounds(at: &EnvironmentRef, left_out: &[Id], evicted: &[Id]) -> Vec<Finding> {
    let named = |ids: &[Id]| {
        /// Keeps the receipt below 2 MB. A write names at most this many objects, and only a rollback changes more.
        const MAX_NAMED: usize = crate::writes::MAX_OBJECT_CHANGES;
        ids.iter().take(MAX_NAMED).map(|id| Shown(id).to_string()).collect::<Vec<_>>().join(", ")
    };
    let left_out = (!left_out.is_empty()).then(|| {
        let count = left_out.len();
        format!(
            "{count} changed objects get no pin, because one write makes only so many: {}",
            named(left_out)
        )
    });
    let evicted = (!evicted.is_empty()).then(|| {
        format!(
            "{at} keeps {MAX_PINS} pins, so the oldest are dropped: remove those that you no longer need with \
             `meridian pin remove {at} ID --reason TEXT`; \
             these lose a pin: {}",
            named(evicted)
        )
    });
    left_out.into_iter().chain(evicted).map(|text| Finding::warning(rule::PIN_FULL, text)).collect()
}

pub(super) fn of_unused(at: &EnvironmentRef, over: &[String], directory: &Directory) -> Vec<Finding> {
    let unused = over.iter().filter(|word| !directory.listed_pins(at).any(|pin| names(word, &pin.id)));
    let text =
        |word: &String| format!("{} is not pinned: `meridian pin list {at}` lists the pins", Shown(word));
    unused.take(MAX).map(|word| Finding::warning(rule::PIN_UNUSED, text(word))).collect()
}

/// Replaces the warnings about undone pins with those of the stored release, if they differ. They do for a retry,
/// because its first attempt has ended the pins.
pub(in crate::writes) fn warn_as_recorded(receipt: &mut Receipt) {
    let Some(release) = &receipt.release else { return };
    let recorded = &release.provenance.undid;
    let own = receipt.warnings.iter().filter(|warning| is_of_ended(warning)).take(MAX_RECORDED_WARNINGS);
    if !own.map(|warning| &warning.message).eq(recorded) {
        receipt.pins.clear();
        receipt.warnings.retain(|warning| !is_of_ended(warning));
        receipt
            .warnings
            .splice(..0, recorded.iter().map(|text| Finding::warning(rule::PIN_ENDED, text.clone())));
    }
}

/// Whether a warning tells of a pin that the write undoes. The release records those.
pub(super) fn is_of_ended(warning: &Finding) -> bool {
    [rule::PIN_ENDED, rule::STOP_ENDED].contains(&warning.rule)
}

/// Tells an operator that a write pauses the mirror, or that it leaves objects off.
pub(super) fn of_mirror(at: &EnvironmentRef, off: &[Id], pauses: bool) -> impl Iterator<Item = Finding> {
    let pause = pauses.then(|| pause_warning(at));
    pause.into_iter().chain(off.iter().map(|id| {
        Finding::warning(rule::PIN_KEPT, "it stays off, because the mirror's source has it off".to_owned())
            .at(Shown(id))
    }))
}

/// Tells a retry that its first attempt has paused the mirror. Such a pause has the time of the release.
pub(in crate::writes) fn warn_of_pause(directory: &Directory, at: &EnvironmentRef, receipt: &mut Receipt) {
    let Some(pause) = directory.mirror(at).and_then(|mirror| mirror.pause.as_ref()) else { return };
    let has_paused = receipt.effect != writes::Effect::Unchanged
        && receipt.release.as_ref().is_some_and(|release| release.time_ms == pause.time_ms);
    let warning = pause_warning(at);
    if has_paused && !receipt.warnings.contains(&warning) {
        receipt.warnings.push(warning);
    }
}

fn pause_warning(at: &EnvironmentRef) -> Finding {
    let text = format!("the mirror pauses until `meridian mirror resume {at}`, which undoes what has no pin");
    Finding::warning(rule::PIN_FULL, text)
}
