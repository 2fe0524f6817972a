//! Sends a change of objects, and prints its answer.

use std::io::{self, Write};

use clap::Args;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin_v2::options::Pace;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{
    Consequence, Edit, Effect, Mode, Objects, WhenBusy, WriteRequest, WriteResponse,
};
use meridian_client::proto::reason;
use meridian_client::proto::{admin, config};
use meridian_client::{Client, Error};
use serde::Serialize;
use serde_json::{Value, json};

use super::Freshness;
use super::arrival::Arrival;
use crate::commands::history::Release;
use crate::commands::pins::view::MetPin;
use crate::commands::publish::Overrides;
use crate::commands::queue::ticket::Queued;
use crate::commands::rollout::wait::WaitArgs;
use crate::commands::write;
use crate::error::{CommandError, FindingView};
use crate::flags::Retry;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::{clean, counted, shell_word};
use crate::view::View;

const STOPPED: &str = "stopped";

/// The options of all commands that change objects.
#[derive(Clone, Debug, Args)]
pub struct Terms {
    /// A message for the history
    #[arg(long, short, default_value = "", hide_default_value = true)]
    message: String,
    /// Emergency: change all regions at once. A running rollout goes on with the change. Needs --reason
    #[arg(long, requires = "reason")]
    now: bool,
    /// If a rollout is running, make the change when that is done. With --wait, exits with 13 if the change is dropped
    #[arg(long, conflicts_with = "now")]
    queue: bool,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    wait: WaitArgs,
    /// Check and show the difference, and change nothing
    #[arg(long, alias = "dry-run", conflicts_with_all = ["wait", "wait_for"])]
    validate_only: bool,
    #[command(flatten)]
    retry: Retry,
}

/// `based_on` is the version that the operator has read, or 0.
pub(super) async fn send(
    client: &Client,
    at: &EnvironmentName,
    objects: Objects,
    based_on: u64,
    terms: Terms,
    output: Output,
) -> Result<(), Exit> {
    let Terms { message, now, queue, overrides, wait, validate_only, retry } = terms;
    let mut options = overrides.options(message);
    options.based_on = based_on;
    options.pace = now.then_some(Pace::Now(true));
    if queue {
        options.set_when_busy(WhenBusy::Queue);
    }
    if validate_only {
        options.set_mode(Mode::DryRun);
    }
    let request = write::request(at, What::Objects(objects), options, &retry);
    let response = client.write(request.clone()).await.map_err(|error| with_hint(error, now, queue))?;
    let version = response.release.as_ref().map_or(response.newest_version, |release| release.version);
    let mut answer = Answer::new(&request, response);
    Freshness::warn(answer.freshness.as_ref(), output);
    // A staged stop has not reached most clients yet, and `--wait` follows it.
    if answer.is_stop && !validate_only && answer.queued.is_none() && answer.blocks_for_ms == 0 {
        answer.arrival = Arrival::of(client, at, version, wait.requested().is_some()).await;
    }
    let (Some(queued), Some(mut wait)) = (&answer.queued, wait.requested()) else {
        return wait.show_and_wait(client, at, version, &answer, output).await;
    };
    output.show_before_wait(&answer);
    let release = queued.follow(client, at, &mut wait, output).await?;
    let version = release.version;
    answer.newest_version = version;
    answer.published = release.clone().into();
    answer.release = Some(release.into());
    wait.finish(client, at, version, &answer, output).await
}

/// Replaces the advice that names options of `meridian publish`.
fn with_hint(mut error: Error, is_now: bool, may_queue: bool) -> CommandError {
    if let Error::Refused { message, findings, .. } = &mut error
        && findings.first().is_some_and(|finding| finding.rule == "objects/rules")
    {
        "the flag is refused".clone_into(message);
        return CommandError::from(error).hint("");
    }
    let (Error::Refused { reason, message, .. } | Error::NotFound { reason, message }) = &mut error else {
        return error.into();
    };
    let hint = match reason.as_str() {
        reason::ROLLOUT_RUNNING if is_now => "use `meridian flag disable` or `meridian object set --merge`",
        reason::ROLLOUT_RUNNING => {
            // The log's text offers --replace. It cannot change, because refusals are part of the hashed state.
            message.truncate(message.rfind(": wait with ").unwrap_or(message.len()));
            "add `--queue` to make the change after the rollout, or `--now --reason TEXT` to change all regions at once"
        }
        reason::OBJECT_CONFLICT if may_queue => {
            "`meridian queue list` shows the queued changes, and `meridian object get` the newest objects"
        }
        reason::VERSION_CONFLICT => {
            "whole publishes kept overtaking this change: repeat the command without --request-id"
        }
        reason::INVALID_DOCUMENT => "correct the objects; --dry-run checks them without publishing",
        reason::NOTHING_PUBLISHED => {
            "add `--format FORMAT` to `meridian flag create` or `meridian object set`, or use `meridian publish`"
        }
        _ => return error.into(),
    };
    CommandError::from(error).hint(hint)
}

/// What `meridian publish` prints, and the fields of the response beside it.
#[derive(Serialize)]
pub(crate) struct Answer {
    #[serde(skip)]
    lines: Vec<String>,
    project: String,
    environment: String,
    /// Has only the newest version if nothing changed.
    #[serde(flatten)]
    published: Release,
    revision: u64,
    validate_only: bool,
    unchanged: bool,
    warnings: Vec<FindingView>,
    release: Option<Release>,
    changed: Vec<Changed>,
    targets: Vec<Value>,
    diff: String,
    newest_version: u64,
    everywhere_in_ms: u64,
    blocks_for_ms: u64,
    rollout: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pins: Vec<MetPin>,
    #[serde(skip)]
    is_stop: bool,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    stops: Vec<Stop>,
    #[serde(skip_serializing_if = "Option::is_none")]
    arrival: Option<Arrival>,
    #[serde(skip_serializing_if = "Option::is_none")]
    queued: Option<Queued>,
    #[serde(skip_serializing_if = "Option::is_none")]
    freshness: Option<Freshness>,
}

#[derive(Serialize)]
struct Stop {
    id: String,
    gives: String,
}

#[derive(Serialize)]
struct Changed {
    id: String,
    effect: String,
    before: String,
    after: String,
    /// `on` or `off` if the change has moved the switch.
    switch: Option<String>,
    dependents: Vec<String>,
    dependents_total: u32,
    #[serde(skip_serializing_if = "Value::is_null")]
    rules: Value,
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
}

impl Changed {
    fn new(admin::Changed { id, effect }: admin::Changed, consequence: Consequence) -> Self {
        Self {
            id,
            effect,
            before: consequence.before,
            after: consequence.after,
            switch: Some(consequence.change).filter(|change| change == "on" || change == "off"),
            dependents: consequence.dependents,
            dependents_total: consequence.dependents_total,
            rules: super::parsed(&consequence.rules),
            text: String::from_utf8_lossy(&consequence.text).into_owned(),
        }
    }

    /// `asked` is the switch that the operator has named.
    fn line(&self, asked: Option<&str>) -> String {
        let Self { id, effect, .. } = self;
        match (asked, &self.switch) {
            (Some(state), _) if effect != "deleted" => format!("{id} is {state}, {effect}"),
            (Some(_), _) => format!("{id} is deleted, because it was only the stub of a stop"),
            (None, Some(state)) => format!("{id} is changed and switched {state}, {effect}"),
            (None, None) if effect.contains(' ') => format!("{id} is changed, {effect}"),
            (None, None) => format!("{id} is {effect}"),
        }
    }

    /// Who gets what, and which other objects the change reaches.
    fn words(&self) -> Vec<String> {
        const MAX_NAMED: usize = 10;
        let Self { id, before, after, dependents, .. } = self;
        let sides =
            [("before:", before), ("after: ", after)].into_iter().filter(|(_, words)| !words.is_empty());
        let mut lines = Vec::from_iter(sides.map(|(side, words)| format!("  {id} {side} {words}")));
        if let total @ 1.. = self.dependents_total as usize {
            let named = dependents[..dependents.len().min(MAX_NAMED)].join(", ");
            let more = if total > MAX_NAMED { ", …" } else { "" };
            lines.push(format!("  {id} also reaches {}: {named}{more}", counted(total, "object")));
        }
        lines
    }
}

impl Answer {
    pub(crate) fn new(request: &WriteRequest, response: WriteResponse) -> Self {
        let queued =
            response.queued.clone().filter(|_| response.effect() == Effect::Queued).map(Queued::from);
        let newest = config::Release { version: response.newest_version, ..Default::default() };
        let schedule = response.schedule.unwrap_or_default();
        let mut consequences = response.consequences.into_iter();
        let changed =
            response.changed.into_iter().map(|it| Changed::new(it, consequences.next().unwrap_or_default()));
        let mut answer = Self {
            lines: Vec::new(),
            project: request.project.clone(),
            environment: request.environment.clone(),
            published: response.release.clone().unwrap_or(newest).into(),
            revision: response.revision,
            validate_only: request.options.as_ref().is_some_and(|options| options.mode() == Mode::DryRun),
            unchanged: response.release.is_none() && queued.is_none(),
            warnings: response.warnings.into_iter().map(FindingView::from).collect(),
            release: response.release.map(Release::from),
            changed: changed.collect(),
            targets: response
                .targets
                .iter()
                .map(|target| json!({"name": target.name, "keys": target.keys}))
                .collect(),
            diff: response.diff,
            newest_version: response.newest_version,
            everywhere_in_ms: schedule.everywhere_in_ms,
            blocks_for_ms: schedule.blocks_for_ms,
            rollout: schedule.text,
            pins: response.pins.into_iter().map(MetPin::from).collect(),
            is_stop: false,
            stops: response.stops.into_iter().map(|pin| Stop { id: pin.id, gives: pin.gives }).collect(),
            arrival: None,
            queued,
            freshness: response.freshness.map(Freshness::from),
        };
        let Some(What::Objects(objects)) = &request.what else { return answer };
        answer.is_stop = asked_switch(objects) == Some(STOPPED);
        // A node from 0.3.0 on lists each stop, or says why it does not hold.
        let explains =
            |warning: &FindingView| warning.rule.starts_with("stop/") || warning.rule == "pin/full";
        if answer.is_stop && answer.stops.is_empty() && !answer.warnings.iter().any(explains) {
            answer.warnings.insert(0, unconfirmed_stop());
        }
        let is_unforced = answer.warnings.iter().any(|warning| warning.rule == "stop/unforced");
        answer.lines = lines(&answer, if is_unforced { Some("off") } else { asked_switch(objects) });
        if answer.validate_only || answer.is_stop || objects.edits.iter().any(|edit| edit.content.is_some()) {
            answer.lines.extend(answer.changed.iter().flat_map(Changed::words));
        }
        let at = format!("{}/{}", answer.project, answer.environment);
        let lifts = answer.stops.iter().filter(|_| !answer.validate_only && answer.queued.is_none());
        answer.lines.extend(lifts.map(|Stop { id, gives }| {
            format!("{id} gives {gives} until `meridian flag enable {at} {}`", shell_word(id))
        }));
        answer
    }
}

fn unconfirmed_stop() -> FindingView {
    let message = "the node does not confirm that all users get the safe value, or that the stop stays: if it is older than \
                   0.3.0, upgrade all nodes, run `meridian upgrade finish`, and stop the flag again";
    FindingView::from(admin::Finding {
        severity: admin::finding::Severity::Warning.into(),
        path: "$".to_owned(),
        rule: "stop/unguarded".to_owned(),
        message: message.to_owned(),
    })
}

fn asked_switch(objects: &Objects) -> Option<&'static str> {
    match (objects.changes.first().and_then(|first| first.change.as_ref()), objects.edits.first()) {
        (Some(Change::Enabled(on)), _) => Some(if *on { "on" } else { "off" }),
        (_, Some(Edit { content: None, active: Some(false), .. })) => Some(STOPPED),
        _ => None,
    }
}

impl View for Answer {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let is_first =
            |warning: &&FindingView| warning.is_urgent() || self.is_stop && warning.rule == "objects/opens";
        FindingView::write_all(self.warnings.iter().filter(is_first), to)?;
        let diff = self.diff.lines().filter(|_| self.validate_only);
        self.lines
            .iter()
            .map(String::as_str)
            .chain(diff)
            .try_for_each(|line| writeln!(to, "{}", clean(line)))?;
        self.arrival.iter().try_for_each(|arrival| arrival.text(now_ms, to))?;
        FindingView::write_all(self.warnings.iter().filter(|it| !is_first(it)), to)
    }
}

/// The first line says what happened, and when all regions have it. Several objects get a line each.
fn lines(answer: &Answer, switch: Option<&str>) -> Vec<String> {
    let at = format!("{}/{}", answer.project, answer.environment);
    if let Some(queued) = &answer.queued {
        return vec![format!("{}{queued}", if answer.validate_only { "valid: would be " } else { "" })];
    }
    let Some(release) = &answer.release else {
        return vec![format!(
            "unchanged: {at} has all of this already, in version {}",
            answer.newest_version
        )];
    };
    let mut effects = Vec::from_iter(answer.changed.iter().map(|changed| changed.line(switch)));
    let subject = match &answer.changed[..] {
        [only] => format!("{} is", only.id),
        several => format!("{} objects are", several.len()),
    };
    let short = format!("{subject} {}", switch.unwrap_or("changed"));
    let long = if effects.len() == 1 { effects.remove(0) } else { short.clone() };
    let (version, summary, rollout) = (release.version, release.summary(), &answer.rollout);
    let when = match answer.blocks_for_ms {
        _ if rollout.is_empty() => String::new(),
        0 => format!("; {rollout}"),
        _ => format!("; {rollout} (at once: --now --reason TEXT)"),
    };
    let first = if answer.validate_only {
        format!("valid: {at} would be at version {version} ({summary}): {long}{when}")
    } else if answer.blocks_for_ms == 0 && !rollout.is_empty() {
        format!("{at}: {short} in all regions (version {version}){when}")
    } else {
        format!("published {at} version {version} ({summary}): {long}{when}")
    };
    [first].into_iter().chain(effects.iter().map(|effect| format!("  {effect}"))).collect()
}
