//! Chooses the value of each stop in a change of objects, and tells the operator what the stop holds.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::formats::{Finding, rule};
use meridian_flags::objects::{
    Change, Connection, Id, Index, ObjectError, SafeValue, Stop, is_inverted, is_running_experiment,
    why_no_flag,
};
use meridian_flags::pins::held;
use meridian_flags::retreat::known_safe_value;
use meridian_model::Shown;
use meridian_model::bounds::MAX_DOCUMENT_BYTES;
use meridian_model::facts::Facts;
use meridian_model::pin::{Numbered, PinMode};
use meridian_model::queue::{Intent, ObjectChange};
use meridian_proto::formats::STOPS_STATE_VERSION;

use super::Derived;
use crate::writes::Receipt;
use crate::writes::attempt::Attempt;
use crate::writes::draft::{Draft, Edited};
use crate::writes::error::as_argument;

/// Further flags get no warning of their own, so that the receipt stays small.
pub(super) const MAX_WARNINGS: usize = 100;

/// The change that forces one value in each of the `documents`. The settled one is the first, because its value is tested.
pub(in crate::writes) fn force(
    id: &Id,
    named: Option<&str>,
    documents: &[&Index],
    pins: &[Numbered],
) -> Result<Change, ObjectError> {
    if let Some(error) = documents.iter().filter(|it| it.get(id).is_none()).find_map(|it| why_no_flag(it, id))
    {
        return Err(error);
    }
    // An operator who repeats a stop to be sure must not change the value that a colleague has named.
    let held_by = |document: &&Index| {
        pins.iter().filter(|(_, pin)| pin.id == *id).find_map(|(_, pin)| held(document, pin))
    };
    // A value that is still in its stages may be a launch, so it yields to a safe value that needs no guess.
    let safe = documents.first().and_then(|settled| known_safe_value(settled, id));
    let newest = documents.last().and_then(held_by);
    let newest = newest.filter(|stop| safe.is_none_or(|safe| safe == stop.value.json));
    if let (None, Some(pinned)) = (named, newest.or_else(|| documents.first().and_then(held_by))) {
        return Ok(Change::Force(pinned));
    }
    let mut change = Ok(Change::Stop);
    let mut guess = None;
    for document in documents.iter().filter(|document| document.get(id).is_some()) {
        match Stop::new(document, id, named) {
            Ok(Some(stop)) if stop.is_guess => guess = guess.or(Some(stop)),
            Ok(Some(stop)) => return Ok(Change::Force(Arc::new(stop))),
            Ok(None) => {}
            Err(error) => change = Err(error),
        }
    }
    guess.map_or(change, |stop| Ok(Change::Force(Arc::new(stop))))
}

/// Lists the stops that now hold, and warns of each that does less than the operator expects.
pub(super) fn describe_stops(
    attempt: &Attempt<'_>,
    Derived { draft, ids, changes, .. }: &Derived,
    facts: Option<&Facts>,
    receipt: &mut Receipt,
) {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let is_binding = directory.pinning(at).is_none_or(|pinning| pinning.mode != PinMode::Warn);
    let is_upgraded = directory.state_version() >= STOPS_STATE_VERSION;
    let stopped = ids.iter().zip(changes).filter(|(_, change)| change.intent() == Intent::Stop);
    let stopped = Vec::from_iter(stopped.filter(|_| attempt.write.options.mirror.is_none()));
    let mut warnings = Vec::new();
    for (id, change) in &stopped {
        let new = facts.iter().flat_map(|facts| &facts.new_pins);
        let mut pins = new.chain(directory.pins(at).map(|(_, pin)| &**pin));
        let pin = pins.find(|pin| pin.id == **id && pin.stop.is_some());
        let other_format = other_format(attempt, draft, id);
        receipt.stops.extend(pin.filter(|_| is_binding && other_format.is_none()).cloned());

        let warning = |rule, message| Finding::warning(rule, message).at(Shown(id));
        warnings.extend(other_format.map(|text| warning(rule::STOP_UNFORCED, text)));
        let stop = format!("`meridian flag stop {at} {} --value VALUE`", as_argument(id));
        let is_forced = |index: &Index| {
            index.get(id).is_none_or(|object| {
                SafeValue::of(index, id).is_some() && (object.is_stopped || pin.is_some())
            })
        };
        if !draft.documents().all(|edited| is_forced(&edited.new)) {
            let way = if is_upgraded {
                format!("name one with {stop}")
            } else {
                "run `meridian upgrade finish`, and stop it again".to_owned()
            };
            let text = format!(
                "NOT STOPPED: it is switched off, but the leader cannot give all users a safe value: {way}"
            );
            warnings.push(warning(rule::STOP_UNFORCED, text));
        }
        if let Some(target) = draft.documents().find_map(|edited| lost_target(edited, id)) {
            let text = format!(
                "keys of target {} lose the flag and use their code's default, because the stop holds back its move \
                 to that target: to get the stop, they need its former target too",
                Shown(target)
            );
            warnings.push(warning(rule::STOP_NO_FLAG, text));
        }
        let ends_groups =
            |it: &Edited| is_running_experiment(&it.old, id) && !is_running_experiment(&it.new, id);
        if draft.documents().any(ends_groups) {
            let text = "SDKs delete the groups that they have stored for its users, and a resume cannot bring those back";
            warnings.push(warning(rule::STOP_GROUPS, text.to_owned()));
        }
        let experiments = running_experiments(&draft.newest.new, id);
        if !experiments.is_empty() {
            let text = format!(
                "users with a stored group keep the values of its experiments: `meridian flag stop {at} {} --now \
                 --reason TEXT` ends those too",
                experiments.join(" ")
            );
            warnings.push(warning(rule::STOP_LAYER, text));
        }
        let is_repeat = directory.pins(at).any(|(_, pin)| pin.id == **id && pin.stop.is_some());
        if **change == ObjectChange::Stop(None) && !is_repeat && is_inverted(&draft.newest.new, id) {
            // An older cluster refuses a stop with a value.
            let way = match is_upgraded {
                true => stop.replace("VALUE", "true"),
                false => format!("`meridian flag enable {at} {} --now --reason TEXT`", as_argument(id)),
            };
            let text = format!(
                "a kill-switch stops something while it is on, and this switches it off: for on, use {way}"
            );
            warnings.push(warning(rule::STOP_INVERTED, text));
        }
    }
    warnings.truncate(MAX_WARNINGS);
    let mut warn = |rule, text: String| warnings.push(Finding::warning(rule, text));
    if !stopped.is_empty() && !is_upgraded {
        let text = "a later write can undo this stop, because the cluster is below state version 5: run `meridian \
                        upgrade finish`, and stop it again";
        warn(rule::STOP_UNGUARDED, text.to_owned());
    } else if !stopped.is_empty() && !is_binding {
        warn(
            rule::STOP_UNGUARDED,
            format!("a later write can undo this stop, because {at} is in the pin mode warn"),
        );
    }
    if !stopped.is_empty() && draft.newest.document.size_bytes > MAX_DOCUMENT_BYTES as u64 {
        let text =
            "SDKs on gRPC that keep the limit of 4 MiB do not get this stop, because the document is larger";
        warn(rule::STOP_TOO_LARGE, text.to_owned());
    }
    if !stopped.is_empty() && directory.environment(at).is_some_and(|environment| environment.is_cut()) {
        let text = "this first release after a restore or a recovery ends each other stop that was lost: name all of \
                    those flags in one command";
        warn(rule::STOP_RESTORED, text.to_owned());
    }
    receipt.warnings.splice(..0, warnings);
}

/// The warning for a stop that misses some regions, because the running rollout changes the format.
fn other_format(attempt: &Attempt<'_>, draft: &Draft, id: &str) -> Option<String> {
    let at = &attempt.write.at;
    let old = draft.settled.as_ref()?.new.format();
    let new = draft.newest.new.format();
    if old == new {
        None
    } else if draft.newest.new.get(id).is_none() {
        Some(format!(
            "NOT STOPPED where the rollout arrives, because it changes the format to {new}: take it back with \
             `meridian rollout abort {at} --reason TEXT`"
        ))
    } else {
        let is_served = !attempt.directory.running_rollout(at)?.is_last_stage();
        is_served.then(|| {
            format!(
                "NOT STOPPED in the regions that still have the format {old}: `meridian rollout advance {at} \
                 --reason TEXT` takes the stop to the next stage"
            )
        })
    }
}

/// A flag of flagd or Unleash has one target, and its stop keeps the one from before the running rollout.
fn lost_target<'a>(edited: &'a Edited, id: &str) -> Option<&'a str> {
    edited.old.targets(id).find(|target| edited.new.targets(id).all(|kept| kept != *target))
}

/// The experiments to which a layer hands its users, as words of a command.
fn running_experiments<'a>(document: &'a Index, layer: &str) -> Vec<&'a str> {
    let delegates =
        document.references_from(layer).iter().filter(|it| it.connection == Connection::Delegates);
    let running = delegates.map(|it| &*it.to).filter(|id| is_running_experiment(document, id));
    BTreeSet::from_iter(running.map(as_argument)).into_iter().take(MAX_WARNINGS).collect()
}
