//! Keeps the rule of stops: a stop goes to all regions immediately, gives a value that is known or named, and holds.
//! Otherwise the write is refused (ADR 0039).

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_flags::edits::Change;
use meridian_flags::findings::{Finding, rule};
use meridian_flags::harmless::can_stop;
use meridian_flags::objects::{Connection, Id, Index, SafeValue};
use meridian_flags::pins::stop_of;
use meridian_flags::stop_values::{Choice, Doubt, choose, doubt};
use meridian_flags::stops::is_running_experiment;
use meridian_model::bounds::MAX_DOCUMENT_BYTES;
use meridian_model::pin::{Numbered, Pin};
use meridian_model::queue::{Edit, EditKind, Intent, ObjectChange};
use meridian_model::{EnvironmentRef, Shown};

use crate::writes::draft::Derived;
use crate::writes::draft::{Draft, Edited};
use crate::writes::proposal::Attempt;
use crate::writes::receipt::MAX_WARNINGS;
use crate::writes::route::{Stages, route};
use crate::writes::wording::as_argument;
use crate::writes::{Author, Conflict, Kind, NamedChange, Options, Receipt, Route, WriteError, approvals};

/// What the rule means for one write.
pub(super) struct StopRules {
    at: EnvironmentRef,
    /// A mirror copies its source's switch, and chooses no value.
    is_mirror: bool,
    is_rolling_out: bool,
    is_automatic: bool,
    /// The author, if it may not name a value that could be a launch.
    limited: Option<Author>,
    /// Such a value would need a second person.
    needs_approval: bool,
}

impl StopRules {
    pub(super) fn of(attempt: &Attempt<'_>) -> Self {
        let at = &attempt.write.at;
        Self {
            at: at.clone(),
            is_mirror: attempt.write.options.mirror.is_some(),
            is_rolling_out: attempt.directory.running_rollout(at).is_some(),
            is_automatic: attempt.write.options.is_automatic,
            limited: (!may_name_any_value(attempt)).then(|| attempt.sender.author.clone()),
            needs_approval: attempt.directory.needs_approvals(at)
                && attempt.write.kind() == Kind::Stop
                && approvals::exemption(attempt).is_none(),
        }
    }

    /// Gives each stop its value. `served` has the settled document first. `lost` has the flags that a restore has lost.
    /// Returns whether a stop needs a second person, because it could give users something new.
    pub(super) fn choose_values(
        &self,
        changes: &mut [(Id, Change)],
        asked: &[ObjectChange],
        served: &[&Index],
        lost: Option<&Index>,
        pins: &[Numbered],
    ) -> Result<bool, WriteError> {
        if self.is_mirror {
            return Ok(false);
        }
        let (mut doubts, mut others, mut is_doubtful) = (Vec::new(), Vec::new(), false);
        for ((id, change), asked) in changes.iter_mut().zip(asked) {
            let ObjectChange::Stop(named) = asked else { continue };
            let is_lost = served.iter().all(|document| document.get(id).is_none());
            let documents = if is_lost && lost.is_some() { lost.as_slice() } else { served };
            // An alert repeats itself, and must not replace the value that an operator has chosen meanwhile.
            let named =
                if self.is_automatic && stop_of(pins, id).is_some() { None } else { named.as_deref() };
            let stop = match choose(id, named, documents, pins)? {
                Choice::Known(stop) => {
                    let mut own = documents.iter().filter(|document| document.get(id).is_some());
                    is_doubtful |=
                        self.needs_approval && stop_of(pins, id).is_none() && !own.all(|it| can_stop(it, id));
                    stop
                }
                Choice::Named(stop) => {
                    is_doubtful |= self.needs_approval;
                    if let Some(Author::Operator(operator)) = &self.limited {
                        let what = format!(
                            "`meridian flag stop {} {}` gives the safe value, or lists what this token can do. {} could be a launch, so giving that to all users",
                            self.at,
                            as_argument(id),
                            Shown(&stop.value.json)
                        );
                        operator.must_override(&what).map_err(WriteError::NotAllowed)?;
                    }
                    stop
                }
                Choice::Unknown(doubt) => {
                    doubts.push((id.clone(), doubt));
                    continue;
                }
            };
            others.push(id.clone());
            *change = Change::Force(Arc::new(stop));
        }
        if doubts.is_empty() {
            Ok(is_doubtful)
        } else {
            Err(Conflict::NeedsValue { doubts, others, ways: Vec::new() }.into())
        }
    }

    /// Refuses unless all users get the value of each stop, in each document that has its flag.
    pub(super) fn must_take_effect(
        &self,
        draft: &Draft,
        changes: &[(Id, Change)],
        asked: &[ObjectChange],
    ) -> Result<(), Conflict> {
        if self.is_mirror {
            return Ok(());
        }
        for ((id, change), asked) in changes.iter().zip(asked) {
            let mut documents =
                draft.documents().map(|edited| &edited.new).filter(|new| new.get(id).is_some());
            match change {
                Change::Force(stop)
                    if documents.any(|new| {
                        SafeValue::of(new, id).is_none_or(|value| value.json != stop.value.json)
                    }) =>
                {
                    let (at, is_rolling_out) = (self.at.clone(), self.is_rolling_out);
                    return Err(Conflict::StopHasNoEffect { at, id: id.clone(), is_rolling_out });
                }
                // Such an edit cannot name a value.
                Change::Reword(_) if is_stop(asked) => {
                    let lacks_value =
                        |new: &Index| SafeValue::of(new, id).is_none().then_some(Doubt::NotBoolean);
                    if let Some(doubt) = documents.find_map(|new| doubt(new, id).or_else(|| lacks_value(new)))
                    {
                        let doubts = vec![(id.clone(), doubt)];
                        return Err(Conflict::NeedsValue { doubts, others: Vec::new(), ways: Vec::new() });
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// A flag that is created off has no users yet, so there is nothing to stop.
fn is_stop(change: &ObjectChange) -> bool {
    change.intent() == Intent::Stop
        && !matches!(change, ObjectChange::Edit(Edit { kind: EditKind::Create, .. }))
}

/// Any value but the known one could be a launch, so it needs the right to skip the stages, if there are any.
pub(super) fn may_name_any_value(attempt: &Attempt<'_>) -> bool {
    let stages = Stages::of(attempt.directory, &attempt.write.at);
    !attempt.sender.author.is_policy_only()
        || route(Kind::Switch, &Options::default(), stages) == Route::Immediate
}

/// For a write that would be staged or queued, because it does more than stop flags.
pub(super) fn refuse_delay(attempt: &Attempt<'_>, changes: &[NamedChange]) -> Result<(), Conflict> {
    match changes.iter().find(|named| is_stop(&named.change)) {
        Some(stop) => {
            Err(Conflict::StopAmongChanges { at: attempt.write.at.clone(), name: stop.name.clone() })
        }
        None => Ok(()),
    }
}

/// Refuses if a bound has left a stop without its pin, because the next publish would lift that stop.
pub(super) fn must_be_pinned(
    attempt: &Attempt<'_>,
    derived: &Derived,
    left_out: &[Id],
) -> Result<(), Conflict> {
    let left_out: BTreeSet<_> = left_out.iter().collect();
    let pins = attempt.pins().all();
    let mut stops = derived.ids.iter().zip(&derived.changes).filter(|(_, change)| is_stop(change));
    let is_unpinned = stops.any(|(id, _)| left_out.contains(id) && stop_of(&pins, id).is_none());
    if is_unpinned {
        return Err(Conflict::TooManyStops(attempt.write.at.clone()));
    }
    Ok(())
}

/// Lists the stops that now hold, and warns of each that does less than the operator expects.
pub(super) fn describe_stops(
    attempt: &Attempt<'_>,
    Derived { draft, ids, changes, .. }: &Derived,
    new_pins: &[Pin],
    receipt: &mut Receipt,
) {
    let directory = attempt.directory;
    let at = &attempt.write.at;
    let stopped = ids.iter().zip(changes).filter(|(_, change)| change.intent() == Intent::Stop);
    let stopped = if attempt.write.options.mirror.is_none() { stopped.collect() } else { Vec::new() };
    let serves_settled = directory.running_rollout(at).is_some_and(|it| !it.is_last_stage());
    let settled = if serves_settled { draft.settled.as_ref() } else { None };
    let served = settled.into_iter().chain([&draft.newest]).map(|it| &it.new);
    let mut warnings = Vec::new();
    for (id, _) in &stopped {
        let mut pins = new_pins.iter().chain(directory.pins(at).map(|(_, pin)| &**pin));
        let pin = pins.find(|pin| pin.id == **id && pin.stop.is_some());
        receipt.stops.extend(pin.cloned());

        let warning = |rule, message| Finding::warning(rule, message).at(Shown(id));
        if let Some(other) = served.clone().find(|it| it.is_foreign(id) && it.counterpart(id).is_none()) {
            let text = format!(
                "NOT STOPPED in regions that serve the format {}, because that version has no such flag: see \
                 `meridian rollout status {at}`",
                other.format()
            );
            warnings.push(warning(rule::STOP_UNFORCED, text));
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
                "users with a stored group keep the values of its experiments: `meridian flag stop {at} {} --value \
                 JSON` ends those too",
                experiments.join(" ")
            );
            warnings.push(warning(rule::STOP_LAYER, text));
        }
    }
    warnings.truncate(MAX_WARNINGS);
    if !stopped.is_empty() && draft.newest.document.size_bytes > MAX_DOCUMENT_BYTES as u64 {
        let text =
            "SDKs on gRPC that keep the limit of 4 MiB miss this kill switch, because the document is larger";
        warnings.push(Finding::warning(rule::STOP_TOO_LARGE, text.to_owned()));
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
