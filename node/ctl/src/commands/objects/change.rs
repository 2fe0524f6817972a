//! Sends a change of objects, and prints its answer.

use std::io::{self, Write};

use clap::Args;
use meridian_api::views::{Changed, ChangedObjects, FindingView, Stop};
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin_v2::options::Pace;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Mode, Objects, Options, Origin, Reading, Timing, WhenBusy};
use meridian_client::proto::{reason, rule};
use meridian_client::{Client, DetailedError, Error, with_details};
use serde::Serialize;

use crate::commands::publish::Overrides;
use crate::commands::queue::ticket;
use crate::commands::rollout::take_back::TakeBack;
use crate::commands::rollout::wait::WaitArgs;
use crate::commands::{history, mirror, schemas, write};
use crate::error::CommandError;
use crate::findings;
use crate::flags::{self, Retry};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::remedies::{self, Command};
use crate::text::{clean, shell_word};
use crate::view::View;

const RESUMED: &str = "resumed";
const RESUME_HINT: &str = "add `--queue` to resume after the rollout, or `--now --reason TEXT` to resume in each region \
                           as soon as it has the flag's newest rules";

/// The options of all commands that change objects.
#[derive(Clone, Debug, Args)]
pub struct Terms {
    /// A message for the history
    #[arg(long, short, default_value = "", hide_default_value = true)]
    message: String,
    /// For emergencies: skip the stages and change all regions immediately. A running rollout continues with the change
    /// included. Requires --reason
    #[arg(long, requires = "reason")]
    pub(super) now: bool,
    /// Ask for an approval if the change needs one, and wait for any running rollout. Without this, an edit waits only for a
    /// rollout that moves and does not change its flag. With --wait, exits with 13 if the change is dropped
    #[arg(long, conflicts_with = "now")]
    pub(super) queue: bool,
    /// Make the change at this time, which needs Z or an offset: 2027-03-01T09:00+01:00. Implies --queue
    #[arg(long, value_name = "TIME", value_parser = flags::moment)]
    pub(super) at: Option<u64>,
    /// Set this JSON Schema for the flag together with its new values
    #[arg(long, value_name = "FILE", hide_short_help = true, conflicts_with_all = ["queue", "at"])]
    schema: Option<String>,
    /// The further steps of the change, which a command sets.
    #[arg(skip)]
    pub(super) timing: Option<Box<Timing>>,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    pub(super) wait: WaitArgs,
    /// Check and show the difference, and change nothing
    #[arg(long, visible_alias = "dry-run", conflicts_with_all = ["wait", "wait_for"])]
    pub(super) validate_only: bool,
    #[command(flatten)]
    retry: Retry,
    /// The version in which the objects were read, if the leader is to merge the change with those since.
    #[arg(skip)]
    pub(super) read_version: Option<u64>,
    /// The revision of the API that the change needs, if the client cannot tell.
    #[arg(skip)]
    pub(super) needs: u32,
}

impl Terms {
    pub(super) fn options(&self, based_on: u64) -> Options {
        let mut options = self.overrides.options(self.message.clone());
        options.based_on = based_on;
        if let Some(version) = self.read_version {
            let mut reading = Reading::default();
            reading.version = version;
            options.readings.push(reading);
        }
        options.pace = self.now.then_some(Pace::Now(true));
        options.yields_to_rollout = true;
        options.timing = self.timing.as_deref().cloned();
        if let Some(at_ms) = self.at {
            options.timing.get_or_insert_default().not_before_ms = at_ms;
        }
        options
    }
}

/// `based_on` is the version in which the objects must be as in the newest, or 0.
pub(super) async fn send(
    client: &Client,
    at: &EnvironmentName,
    objects: Objects,
    based_on: u64,
    terms: Terms,
    output: Output,
) -> Result<(), Exit> {
    send_and_tell(client, at, objects, based_on, terms, output).await.map(drop)
}

/// Like [`send`]. Returns whether the change was made without passing through the queue.
pub(super) async fn send_and_tell(
    client: &Client,
    at: &EnvironmentName,
    objects: Objects,
    based_on: u64,
    terms: Terms,
    output: Output,
) -> Result<bool, Exit> {
    let mut options = terms.options(based_on);
    if let Some(path) = &terms.schema {
        for id in objects.changes.iter().map(|it| &it.id).chain(objects.edits.iter().map(|it| &it.id)) {
            options.schemas.push(schemas::read(id.clone(), path)?.into());
        }
    }
    let Terms { now, queue, wait, validate_only, retry, needs, .. } = terms;
    let is_resume = objects.edits.iter().any(|edit| edit.resume);
    if queue {
        options.set_when_busy(WhenBusy::Queue);
    }
    if validate_only {
        options.set_mode(Mode::DryRun);
    } else if is_resume && !options.again && options.timing.is_none() {
        mirror::next_sync::wait(client, at, output).await?;
    }
    let mut request = write::request(at, What::Objects(objects.clone()), options, &retry);
    request.needs = needs;
    let written = with_details(client.write(request.clone())).await;
    let response = written.map_err(|error| {
        let meets_rollout =
            matches!(&error.error, Error::Refused { reason, .. } if reason == reason::ROLLOUT_RUNNING);
        let is_unknown =
            matches!(&error.error, Error::NotFound { reason, .. } if reason == reason::UNKNOWN_OBJECT);
        let may_create =
            objects.changes.iter().any(|it| matches!(it.change, Some(Change::Put(_) | Change::Merge(_))));
        let error = with_hint(*error, at, queue).hint_if_missing(at);
        // The usual hint offers an abort, but the rollout may carry the correction.
        if is_resume && meets_rollout && !now {
            error.hint(RESUME_HINT)
        } else if may_create && is_unknown {
            error.hint(format!(
                "`meridian flag list {at}` shows what there is, and a new id is written as TYPE/NAME"
            ))
        } else {
            error
        }
    })?;
    schemas::note_changed(&response, output);
    let version = match (&response.release, response.settled_version) {
        (Some(release), _) => release.version,
        (None, 0) => response.newest_version,
        (None, settled) => settled,
    };
    let is_owned_by_git = response.source() == Origin::Apply;
    let change = ChangedObjects::new(&request, response);
    // Stops and resumes are meant to happen beside git.
    if is_owned_by_git && !change.is_stop && !is_resume && !change.changed.is_empty() {
        let disables = objects.changes.iter().any(|it| it.change == Some(Change::Enabled(false)));
        let how = if disables && change.changed.iter().any(|it| it.id.starts_with("flag/")) {
            "; turn a boolean off there by its defaultVariant and targeting, because DISABLED gives each application its own default"
        } else {
            ""
        };
        output.warn(&format!(
            "git owns {at}, so make the same change in its file. Until then `meridian apply` keeps this edit, and refuses a commit \
             that conflicts with it{how}"
        ));
    }
    if let Some(freshness) = change.freshness.as_ref().filter(|freshness| freshness.stale) {
        output.warn(&freshness.text);
    }
    let is_stop = change.is_stop && !has_warning(&change, rule::STOP_UNFORCED);
    let is_rollback = objects.changes.iter().any(|it| matches!(it.change, Some(Change::AsInVersion(_))));
    let arrival = if validate_only || change.queued.is_some() {
        None
    } else if is_stop {
        Some(TakeBack::of_stop(client, at, version).await)
    } else if is_rollback && wait.requested().is_none() {
        Some(TakeBack::of_version(client, at, version).await)
    } else {
        None
    };
    let mut report = Report::new(change, &objects, arrival);
    if report.change.is_stop && !is_stop && wait.requested().is_some() {
        // The exit code must tell the failure, even if stdout is closed.
        let _ = output.show(&report);
        let error =
            CommandError::local("the kill switch does not reach all users, so the wait cannot succeed");
        return Err(error.hint("the change stays, and its warning names the next step").into());
    }
    let (Some(queued), Some(mut wait)) = (&report.change.queued, wait.requested()) else {
        wait.show_and_wait(client, at, version, &report, output).await?;
        return Ok(!validate_only && report.change.queued.is_none());
    };
    output.show_before_wait(&report);
    let release = ticket::follow(queued, client, at, &mut wait, output).await?;
    let version = release.version;
    report.change.newest_version = version;
    report.change.published = release.clone().into();
    report.change.release = Some(release.into());
    wait.finish(client, at, version, &report, output).await.map(|()| false)
}

/// Replaces the advice that names options of `meridian publish`.
pub(super) fn with_hint(mut detailed: DetailedError, at: &EnvironmentName, may_queue: bool) -> CommandError {
    let has_remedies = detailed.advice.as_ref().is_some_and(|advice| !advice.remedies.is_empty());
    let hint = match &mut detailed.error {
        Error::Refused { message, findings, .. }
            if let Some(finding) = findings.first().filter(|finding| finding.rule == rule::OBJECTS_RULES) =>
        {
            "the rules are refused".clone_into(message);
            let declare = |id| format!("run `meridian flag value {at} {} --safe-value VALUE`", shell_word(id));
            Some(finding.path.strip_suffix("#safe_value").map(declare).unwrap_or_default())
        }
        Error::Refused { reason, .. } | Error::NotFound { reason, .. } => match reason.as_str() {
            reason::OBJECT_CONFLICT if may_queue && !has_remedies => Some(format!(
                "`meridian queue list {at}` shows the queued changes, and `meridian flag get {at} ID` the newest objects"
            )),
            reason::VERSION_CONFLICT => {
                Some("whole publishes kept overtaking this change: repeat the command without --request-id".to_owned())
            }
            reason::INVALID_DOCUMENT => Some("correct the objects; --dry-run checks them without publishing".to_owned()),
            reason::NOTHING_PUBLISHED => Some(
                "add `--format FORMAT` to `meridian flag create` or `meridian flag set`, or use `meridian publish`"
                    .to_owned(),
            ),
            _ => None,
        },
        _ => None,
    };
    let error = remedies::refused(detailed, Command::Edit, &at.to_string());
    match hint {
        Some(hint) => error.hint(hint),
        None => error,
    }
}

#[derive(Serialize)]
struct Report {
    #[serde(skip)]
    lines: Vec<String>,
    #[serde(flatten)]
    change: ChangedObjects,
    #[serde(skip_serializing_if = "Option::is_none")]
    arrival: Option<TakeBack>,
}

fn has_warning(change: &ChangedObjects, rule: &str) -> bool {
    change.warnings.iter().any(|warning| warning.rule == rule)
}

/// `asked` is the switch that the operator has named.
fn line(changed: &Changed, asked: Option<&str>) -> String {
    let Changed { id, effect, .. } = changed;
    match (asked, &changed.switch) {
        (Some(RESUMED), _) if changed.is_deleted => {
            format!("{id} is deleted, because the last publish does not have it")
        }
        (Some(RESUMED), None) => format!("{id} is {RESUMED}"),
        (Some(state), _) if !changed.is_deleted => format!("{id} is {state}, {effect}"),
        (Some(_), _) => format!("{id} is deleted, because it existed only for its kill switch"),
        (None, Some(state)) => format!("{id} is changed and switched {state}, {effect}"),
        (None, None) if changed.is_added => format!("{id} is added"),
        (None, None) if changed.is_deleted => format!("{id} is deleted"),
        (None, None) => format!("{id} is changed"),
    }
}

/// The description, and who gets what in each group of regions if a rollout makes them differ.
fn words(changed: &Changed) -> Vec<String> {
    let Changed { id, description, before, after, elsewhere, .. } = changed;
    let mut lines = Vec::from_iter((!description.is_empty()).then(|| format!("  {description}")));
    let Some(elsewhere) = elsewhere else { return lines };
    for (regions, before, after) in [
        ("in the regions that the rollout has reached:", before, after),
        ("in the other regions:", &elsewhere.before, &elsewhere.after),
    ] {
        let sides = [("before:", before), ("after: ", after)].into_iter().filter(|(_, it)| !it.is_empty());
        let sides: Vec<_> = sides.map(|(side, words)| format!("  {id} {side} {words}")).collect();
        lines.extend((!sides.is_empty()).then(|| regions.to_owned()));
        lines.extend(sides);
    }
    lines
}

impl Report {
    fn new(change: ChangedObjects, objects: &Objects, arrival: Option<TakeBack>) -> Self {
        let is_resume = objects.edits.iter().any(|edit| edit.resume);
        let switch = match objects.changes.first().and_then(|first| first.change.as_ref()) {
            _ if is_resume => Some(RESUMED),
            _ if has_warning(&change, rule::STOP_UNFORCED) || change.is_stop && change.stops.is_empty() => {
                Some("off")
            }
            Some(Change::Enabled(on)) => Some(if *on { "on" } else { "off" }),
            _ => change.is_stop.then_some("stopped"),
        };
        let is_everywhere = !has_warning(&change, rule::STOP_UNFORCED)
            && arrival.as_ref().is_none_or(TakeBack::is_on_all_nodes);
        let mut lines = lines(&change, switch, is_everywhere);
        lines.extend(change.changed.iter().flat_map(words));
        if !change.validate_only && change.queued.is_none() {
            let at = format!("{}/{}", change.project, change.environment);
            lines.extend(change.stops.iter().map(|Stop { id, gives }| {
                format!("{id} gives {gives} until `meridian flag resume {at} {}`", shell_word(id))
            }));
        }
        Self { lines, change, arrival }
    }
}

impl View for Report {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let change = &self.change;
        let is_first = |warning: &&FindingView| {
            findings::is_urgent(warning) || change.is_stop && warning.rule == rule::OBJECTS_OPENS
        };
        findings::write(change.warnings.iter().filter(is_first), to)?;
        self.lines.iter().try_for_each(|line| writeln!(to, "{}", clean(line)))?;
        if change.validate_only {
            change.diff.lines().try_for_each(|line| writeln!(to, "{}", clean(line)))?;
        }
        findings::write(change.warnings.iter().filter(|it| !is_first(it)), to)?;
        self.arrival.iter().try_for_each(|arrival| arrival.text(now_ms, to))
    }
}

/// The first line says what happened, and when all regions have it. Several objects get a line each.
fn lines(change: &ChangedObjects, switch: Option<&str>, is_everywhere: bool) -> Vec<String> {
    let at = format!("{}/{}", change.project, change.environment);
    if let Some(queued) = &change.queued {
        return vec![format!(
            "{}{}",
            if change.validate_only { "valid: would be " } else { "" },
            ticket::line(queued, &at)
        )];
    }
    let Some(release) = &change.release else {
        if switch == Some(RESUMED) && change.pins.iter().any(|met| met.pin.gives.is_some()) {
            let outcome = if change.validate_only {
                "valid: the kill switch would end"
            } else {
                "the kill switch ends"
            };
            let when =
                if has_warning(change, rule::STOP_WAITS) { " only with the running rollout" } else { "" };
            return vec![format!("{outcome}{when}, and {at} stays at version {}", change.newest_version)];
        }
        return vec![format!(
            "unchanged: {at} stays at version {}, because this changes nothing there",
            change.newest_version
        )];
    };
    let mut effects: Vec<_> = change.changed.iter().map(|changed| line(changed, switch)).collect();
    let subject = match (&change.changed[..], &change.stops[..]) {
        ([only], _) => format!("{} is", only.id),
        // After a restore, a write that changes nothing makes a release too.
        ([], [only]) => format!("{} is", only.id),
        ([], _) => "the named objects are".to_owned(),
        (several, _) => format!("{} objects are", several.len()),
    };
    let short = format!("{subject} {}", switch.unwrap_or("changed"));
    let long = if effects.len() == 1 { effects.remove(0) } else { short.clone() };
    let (version, summary, rollout) = (release.version, history::summary(release), &change.rollout);
    let when = match change.blocks_for_ms {
        _ if rollout.is_empty() => String::new(),
        0 => format!("; {rollout}"),
        _ => format!("; {rollout} (to skip the stages: --now --reason TEXT)"),
    };
    let first = if change.validate_only {
        format!("valid: {at} would be at version {version} ({summary}): {long}{when}")
    } else if change.blocks_for_ms == 0 && !rollout.is_empty() {
        let waits_elsewhere =
            switch == Some(RESUMED) && change.changed.iter().any(|it| it.elsewhere.is_some());
        let place = if waits_elsewhere {
            " where the rollout has arrived"
        } else if is_everywhere {
            " in all regions"
        } else {
            ""
        };
        format!("{at}: {short}{place} (version {version}){when}")
    } else {
        format!("published {at} version {version} ({summary}): {long}{when}")
    };
    [first].into_iter().chain(effects.iter().map(|effect| format!("  {effect}"))).collect()
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin;
    use meridian_client::proto::admin_v2::{Consequence, WriteRequest, WriteResponse};

    use super::*;

    #[test]
    fn lines_do_not_depend_on_the_leaders_wording() {
        for (change, expected) in
            [("set", "gate/a is changed"), ("added", "gate/a is added"), ("deleted", "gate/a is deleted")]
        {
            let mut consequence = Consequence::default();
            [consequence.change, consequence.description, consequence.before, consequence.after] =
                [change, "a: more users", "10 %", "50 %"].map(str::to_owned);
            let mut response = WriteResponse::default();
            response.changed = vec![admin::Changed { id: "gate/a".into(), effect: "any words".into() }];
            response.consequences = vec![consequence];
            let changed = &ChangedObjects::new(&WriteRequest::default(), response).changed[0];
            assert_eq!(line(changed, None), expected);
            assert_eq!(words(changed), ["  a: more users"]);
        }
    }
}
