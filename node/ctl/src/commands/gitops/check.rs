//! Finds all that stands against the changes of an environment before the first is made, because the cluster would
//! refuse only midway. It looks at the cluster again, because that changes while a saved plan awaits its approval.

use std::collections::BTreeSet;

use meridian_client::Accept;
use meridian_client::proto::admin_v2::{Objection, Remedy};
use meridian_client::proto::reason;

use super::apply::Applier;
use super::directory::POLICY_FILE;
use super::id_lists::{self, PlannedList};
use super::overrides::Overrides;
use super::pins::Stop;
use super::plan::Plan;
use super::release::{self, PlannedRelease};
use super::token::Right;
use super::undone::{Cause, Problem};
use super::work::Work;
use super::writes;
use crate::error::{CommandError, Kind};
use crate::names::EnvironmentName;
use crate::remedies::{self, Command};
use crate::text::shell_word;

/// For one error. A take-back may pin 500 objects.
const MAX_NAMED: usize = 20;

/// Also drops the lists that an earlier run has applied.
pub(super) async fn problems(applier: &Applier<'_>, work: &mut Work) -> Result<Vec<Problem>, CommandError> {
    let Applier { run, state, overrides, .. } = applier;
    let name = work.at.to_string();
    let mut problems = Vec::new();
    if work.choice.as_ref().is_some_and(|choice| choice.is_outdated(state)) {
        problems.push(outdated(format!("{name} has chosen another policy")));
    }
    if let Some(release) = &mut work.release {
        problems.extend(
            of_release(applier, &work.at, release, work.lists.iter().map(PlannedList::id).collect()).await?,
        );
    }
    let policy = work.choice.as_ref().map_or(state.choice(&name), |choice| &choice.directory);
    if (work.release.is_some() || work.choice.is_some())
        && applier.skipped_policies.iter().any(|skipped| skipped == policy)
    {
        let message = format!(
            "{name} follows the policy {policy}, which {POLICY_FILE} changes, and only a cluster admin sets policies"
        );
        let hint = "let a cluster admin run `meridian apply` on this directory first";
        problems.push(problem(Cause::NotAllowed, Kind::NotAllowed, "", message, hint));
    }
    let mut place = 0;
    while let Some(list) = work.lists.get_mut(place) {
        let now = id_lists::checksum(run.client, list.name()).await?;
        if now.is_some_and(|now| now.to_string() == list.difference.checksum) {
            work.lists.remove(place);
            continue;
        }
        if now.unwrap_or(0).to_string() == list.difference.expect_checksum {
            list.find_pins(run.client, state, overrides).await?;
            problems.extend(of_list(list, overrides));
        } else {
            problems.push(outdated(format!("{} has changed since the plan", list.name())));
        }
        place += 1;
    }
    if run.token.is_policy_only {
        let of_lists = work.lists.iter().flat_map(|list| &list.pins);
        let pins = work.release.iter().flat_map(|release| &release.undoes.pins).chain(of_lists);
        let hint = ways_past(&name, &pins.collect::<Vec<_>>(), Remedy::RemovePins);
        problems = problems.into_iter().map(|problem| without_overrides(problem, &hint)).collect();
    }
    if work.has_changes() {
        problems.extend(reserved(applier, work.at.project.as_str()).or_else(|| reserved(applier, &name)));
        let lacks = state.lacks_to_create(&run.token, &name);
        let lacks = lacks.or_else(|| work.choice.as_ref()?.lacks(&run.token));
        problems.extend(
            lacks.or_else(|| run.token.lacks(Right::Publisher, &format!("changing {name}"))).map(not_allowed),
        );
    }
    Ok(problems)
}

fn without_overrides(Problem { cause, error }: Problem, hint: &str) -> Problem {
    let is_pin = matches!(cause, Cause::Pinned | Cause::TakenBack);
    let error = if is_pin { error.hint(hint) } else { error };
    Problem { cause, error }
}

/// The problem of a project or an environment that cannot be created, because it is deleted.
pub(super) fn reserved(applier: &Applier<'_>, name: &str) -> Option<Problem> {
    Some(problem(Cause::Failed, Kind::Failed, reason::NAME_RESERVED, applier.reserved.get(name)?.clone(), ""))
}

pub(super) fn outdated(message: String) -> Problem {
    let hint = "the plan is out of date: look at it with `meridian drift`, then plan again";
    problem(Cause::Outdated, Kind::VersionConflict, "", message, hint)
}

pub(super) fn not_allowed(message: String) -> Problem {
    problem(
        Cause::NotAllowed,
        Kind::NotAllowed,
        "",
        message,
        "apply it with such a token; `meridian whoami` shows the role",
    )
}

async fn of_release(
    Applier { run, state, overrides, .. }: &Applier<'_>,
    at: &EnvironmentName,
    release: &mut PlannedRelease,
    lists: Vec<String>,
) -> Result<Vec<Problem>, CommandError> {
    let name = at.to_string();
    let mut problems = Vec::new();
    let version = state.head(&name).version;
    let is_as_planned = version == release.expect_version;
    if !is_as_planned {
        problems.push(outdated(format!(
            "{name} is at version {version}, no longer at {}",
            release.expect_version
        )));
    }
    if let Some(rollout) = state.running(&name) {
        let message = format!("{name} has a running rollout of {rollout}");
        let way_on = if state.is_paused(&name) {
            format!("`meridian rollout resume {name} --reason TEXT` ends its pause")
        } else {
            "`meridian apply DIR --wait` waits for it".to_owned()
        };
        let hint = &format!("{way_on}, and `meridian rollout abort {name} --reason TEXT` rolls it back");
        problems.push(problem(
            Cause::RolloutRunning,
            Kind::VersionConflict,
            reason::ROLLOUT_RUNNING,
            message,
            hint,
        ));
    }
    // A kill switch that changes nothing makes a pin without a version.
    // The checks of a plan that waited compared with the document from before the rollout.
    let is_idle = state.running(&name).is_none();
    let has_waited = is_idle && release.waits_for.is_some();
    if run.is_saved && is_as_planned && (state.has_pins(&name) || has_waited) {
        let dry_run =
            release::dry_run(run.client, state, &release.candidate(at, lists), None, overrides).await;
        let dry_run = dry_run.map_err(|error| writes::failed(error).about(&name))?;
        if has_waited {
            release.needs = dry_run.needs(release.stages.is_some());
        }
        for stop in dry_run.stops {
            if !release.undoes.pins.iter().any(|it| it.id == stop.id && it.taken_back == stop.taken_back) {
                release.undoes.pins.push(stop);
            }
        }
    }
    // The document may have been reverted since the plan.
    if run.is_saved && !is_as_planned && release.undoes.reverted.is_none() {
        release.undoes.reverted = state.reverted(&name, &release.digest);
    }
    problems.extend(undone(release, overrides));
    if is_idle {
        problems.extend(unaccepted(&name, release, overrides));
    }
    Ok(problems)
}

/// The first reason for which `apply --wait` would refuse a file, whatever its token.
pub(super) fn first_refusal(plan: &Plan) -> Option<CommandError> {
    let of_releases = plan.changes.iter().flat_map(|release| {
        undone(release, &plan.overrides).into_iter().chain(unaccepted(
            &release.name(),
            release,
            &plan.overrides,
        ))
    });
    let of_lists = plan.lists.iter().flat_map(|list| of_list(list, &plan.overrides));
    let reserved =
        plan.reserved.values().map(|text| CommandError::local(text.clone()).reason(reason::NAME_RESERVED));
    of_releases.chain(of_lists).map(|problem| problem.error).chain(reserved).next()
}

fn undone(release: &PlannedRelease, overrides: &Overrides) -> Vec<Problem> {
    let name = release.name();
    let pins = release.undoes.pins.iter().filter(|pin| !pin.taken_back);
    let pinned = pinned(&name, unlifted(pins, overrides));
    taken_back(&name, release, overrides).into_iter().chain(pinned).collect()
}

fn of_list(list: &PlannedList, overrides: &Overrides) -> Vec<Problem> {
    let mut problems = Vec::from_iter(pinned(&list.environment(), unlifted(list.pins.iter(), overrides)));
    if list.summary().removes_most() && !overrides.accepts_removal() {
        let message = format!("most of a list would be removed: {}", list.summary());
        let hint = "`--accept removed` accepts it";
        problems.push(problem(Cause::Unaccepted, Kind::DocumentRefused, reason::MASS_REMOVAL, message, hint));
    }
    problems
}

fn unlifted<'a>(pins: impl Iterator<Item = &'a Stop>, overrides: &Overrides) -> Vec<&'a Stop> {
    pins.filter(|pin| !overrides.lifts(pin)).collect()
}

fn taken_back(name: &str, release: &PlannedRelease, overrides: &Overrides) -> Option<Problem> {
    let undone = unlifted(release.undoes.pins.iter().filter(|pin| pin.taken_back), overrides);
    let message = match release.undoes.unpinned_revert() {
        Some(why) if !overrides.again => format!("the document for {name} was {why}"),
        _ if undone.is_empty() => return None,
        _ => format!("the file for {name} contains a change that was rolled back: {}", texts(&undone)),
    };
    let hint = "change the file, or publish it once more with `--again`";
    Some(problem(Cause::TakenBack, Kind::DocumentRefused, reason::REVERTED_BEFORE, message, hint))
}

fn pinned(name: &str, undone: Vec<&Stop>) -> Option<Problem> {
    if undone.is_empty() {
        return None;
    }
    let hint = match undone.iter().find(|it| it.is_kill_switch) {
        Some(stop) => format!(
            "keep the flag's format and type, or end the kill switch with `meridian flag resume {name} {}`",
            shell_word(&stop.id)
        ),
        None => ways_past(name, &undone, Remedy::Over),
    };
    let message = format!("a file for {name} would undo a change: {}", texts(&undone));
    Some(problem(Cause::Pinned, Kind::VersionConflict, reason::OBJECT_CONFLICT, message, &hint))
}

/// A saved plan has its pins, and not the objection that the leader has made of them.
fn ways_past(name: &str, pins: &[&Stop], last: Remedy) -> String {
    let ids: BTreeSet<_> = pins.iter().map(|pin| pin.id.clone()).collect();
    // The edits of a document are merged without an option.
    let can_keep = pins.iter().all(|pin| pin.taken_back || pin.id.starts_with("list/"));
    let mut objection = Objection::default();
    let remedies = [Remedy::Correct].into_iter().chain(can_keep.then_some(Remedy::KeepPins)).chain([last]);
    objection.remedies = remedies.map(i32::from).collect();
    objection.names = ids.into_iter().take(MAX_NAMED).collect();
    objection.switches_on = pins.iter().any(|pin| pin.is_off);
    remedies::hint(&objection, Command::Apply, name)
}

fn texts(undone: &[&Stop]) -> String {
    let named = undone.iter().take(MAX_NAMED).map(|it| it.text.as_str()).collect::<Vec<_>>().join("; ");
    match undone.len().saturating_sub(MAX_NAMED) {
        0 => named,
        more => format!("{named}; and {more} more, which `meridian plan --full` lists"),
    }
}

fn unaccepted(name: &str, release: &PlannedRelease, overrides: &Overrides) -> Option<Problem> {
    let message = format!("{name} needs `{}`", overrides.missing(release)?);
    if release.format_now.is_some() && !overrides.has(Accept::Format) {
        let hint = "the ending of a file is its format, as in production.statsig.json";
        return Some(problem(Cause::Format, Kind::Failed, reason::FORMAT_CHANGE, message, hint));
    }
    let hint = "`meridian plan` shows why";
    Some(problem(Cause::Unaccepted, Kind::DocumentRefused, reason::UNACCEPTED_CHANGE, message, hint))
}

fn problem(cause: Cause, kind: Kind, reason: &str, message: String, hint: &str) -> Problem {
    Problem { cause, error: CommandError::new(kind, message).reason(reason).hint(hint) }
}
