//! Chooses the value of each stop in a change of objects, and tells the operator what the stop holds.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::edits::Change;
use meridian_flags::findings::{Finding, rule};
use meridian_flags::mitigation::known_safe_value;
use meridian_flags::objects::{Connection, Id, Index, ObjectError, SafeValue, why_no_flag};
use meridian_flags::pins::{held, stop_of};
use meridian_flags::stops::{Stop, is_inverted, is_running_experiment};
use meridian_model::Shown;
use meridian_model::bounds::MAX_DOCUMENT_BYTES;
use meridian_model::facts::Facts;
use meridian_model::pin::{Numbered, PinMode};
use meridian_model::queue::{Intent, ObjectChange};
use meridian_proto::formats::STOPS_STATE_VERSION;

use super::Derived;
use crate::writes::Receipt;
use crate::writes::attempt::Attempt;
use crate::writes::draft::Edited;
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
    let own = force_in_format(id, named, documents, pins);
    let counterpart = documents.iter().filter_map(|it| it.counterpart(id)).find(|other| other != id);
    let Some(Ok(Change::Force(other))) = counterpart.map(|id| force_in_format(&id, named, documents, pins))
    else {
        return own;
    };
    let is_chosen = named.is_some() || stop_of(pins, id).is_some();
    let is_tested = documents[0].get(id).is_some();
    match &own {
        Ok(Change::Force(stop)) if is_chosen || other.is_guess || is_tested && !stop.is_guess => own,
        _ => force_in_format(id, Some(&other.value.json), documents, pins)
            .or_else(|_| force_in_format(id, None, documents, pins)),
    }
}

fn force_in_format(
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
    Derived { draft, ids, changes, is_queued, .. }: &Derived,
    facts: Option<&Facts>,
    receipt: &mut Receipt,
) {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let is_binding = directory.pinning(at).is_none_or(|pinning| pinning.mode != PinMode::Warn);
    let is_upgraded = directory.state_version() >= STOPS_STATE_VERSION;
    let stopped = ids.iter().zip(changes).filter(|(_, change)| change.intent() == Intent::Stop);
    let stopped = if attempt.write.options.mirror.is_none() { stopped.collect() } else { Vec::new() };
    let serves_settled = !is_queued && directory.running_rollout(at).is_some_and(|it| !it.is_last_stage());
    let settled = if serves_settled { draft.settled.as_ref() } else { None };
    let served = settled.into_iter().chain([&draft.newest]).map(|it| &it.new);
    let mut warnings = Vec::new();
    for (id, change) in &stopped {
        let new = facts.iter().flat_map(|facts| &facts.new_pins);
        let mut pins = new.chain(directory.pins(at).map(|(_, pin)| &**pin));
        let pin = pins.find(|pin| pin.id == **id && pin.stop.is_some());
        if is_binding {
            receipt.stops.extend(pin.cloned());
        }

        let warning = |rule, message| Finding::warning(rule, message).at(Shown(id));
        if let Some(other) = served.clone().find(|it| it.is_foreign(id) && it.counterpart(id).is_none()) {
            let text = format!(
                "NOT STOPPED in regions that serve the format {}, because that version has no such flag: see \
                 `meridian rollout status {at}`",
                other.format()
            );
            warnings.push(warning(rule::STOP_UNFORCED, text));
        }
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
        let values: BTreeSet<_> =
            draft.documents().filter_map(|it| Some(SafeValue::of(&it.new, id)?.json)).collect();
        if values.len() > 1 && !is_queued {
            let text = "a later write can undo this kill switch, because the rollout's two versions give different safe values: \
                        stop it again after the rollout";
            warnings.push(warning(rule::STOP_UNGUARDED, text.to_owned()));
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
            let way = if is_upgraded {
                stop.replace("VALUE", "true")
            } else {
                format!("`meridian flag enable {at} {} --now --reason TEXT`", as_argument(id))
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
        let text = "a later write can undo this kill switch, because the cluster is below state version 5: run `meridian \
                        upgrade finish`, and stop it again";
        warn(rule::STOP_UNGUARDED, text.to_owned());
    } else if !stopped.is_empty() && !is_binding {
        warn(
            rule::STOP_UNGUARDED,
            format!("a later write can undo this kill switch, because {at} is in the pin mode warn"),
        );
    }
    if !stopped.is_empty() && draft.newest.document.size_bytes > MAX_DOCUMENT_BYTES as u64 {
        let text =
            "SDKs on gRPC that keep the limit of 4 MiB miss this kill switch, because the document is larger";
        warn(rule::STOP_TOO_LARGE, text.to_owned());
    }
    if !stopped.is_empty() && directory.environment(at).is_some_and(|environment| environment.is_cut()) {
        let text = "this first version after a restore or a recovery ends every other kill switch that was lost: \
                    name all of those flags in one command";
        warn(rule::STOP_RESTORED, text.to_owned());
    }
    receipt.warnings.splice(..0, warnings);
}

/// The experiments to which a layer hands its users, as words of a command.
fn running_experiments<'a>(document: &'a Index, layer: &str) -> Vec<&'a str> {
    let delegates =
        document.references_from(layer).iter().filter(|it| it.connection == Connection::Delegates);
    let running = delegates.map(|it| &*it.to).filter(|id| is_running_experiment(document, id));
    running.map(as_argument).collect::<BTreeSet<_>>().into_iter().take(MAX_WARNINGS).collect()
}
