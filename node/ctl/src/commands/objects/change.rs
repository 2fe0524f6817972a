//! Sends a change of objects, and prints its answer.

use std::io::{self, Write};

use clap::Args;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin::{ChangeObjectsRequest, ChangeObjectsResponse};
use meridian_client::proto::admin_v2::options::Pace;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Effect, Mode, Objects, WhenBusy, WriteResponse};
use meridian_client::proto::config;
use meridian_client::{Client, Error};
use serde::Serialize;
use serde_json::{Value, json};

use crate::commands::history::Release;
use crate::commands::pins::view::MetPin;
use crate::commands::publish::Overrides;
use crate::commands::queue::ticket::Queued;
use crate::commands::rollout::wait::WaitArgs;
use crate::commands::write;
use crate::error::{CommandError, FindingView};
use crate::flags::{Retry, or_empty};
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::View;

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

pub(super) async fn send(
    client: &Client,
    at: &EnvironmentName,
    changes: ChangeObjectsRequest,
    terms: Terms,
    output: Output,
) -> Result<(), Exit> {
    let Terms { message, now, queue, overrides, wait, validate_only, retry } = terms;
    let mut objects = Objects::default();
    objects.changes.clone_from(&changes.changes);
    objects.format = or_empty(DocumentFormat::from_proto(changes.format));
    let mut options = overrides.options(message);
    options.based_on = changes.based_on_version;
    options.pace = now.then_some(Pace::Now(true));
    if queue {
        options.set_when_busy(WhenBusy::Queue);
    }
    if validate_only {
        options.set_mode(Mode::DryRun);
    }
    let request = write::request(at, What::Objects(objects), options, &retry);
    let response = client.write(request).await.map_err(|error| with_hint(error, now, queue))?;
    let version = response.release.as_ref().map_or(response.newest_version, |release| release.version);
    let (project, environment) = at.parts();
    let asked = ChangeObjectsRequest { project, environment, validate_only, ..changes };
    let mut answer = Answer::written(&asked, response);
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
    let (Error::Refused { reason, message, .. } | Error::NotFound { reason, message }) = &mut error else {
        return error.into();
    };
    let hint = match reason.as_str() {
        "rollout-running" if is_now => "use `meridian flag disable` or `meridian object set --merge`",
        "rollout-running" => {
            // The log's text offers --replace. It cannot change, because refusals are part of the hashed state.
            message.truncate(message.rfind(": wait with ").unwrap_or(message.len()));
            "add `--queue` to make the change after the rollout, or `--now --reason TEXT` to change all regions at once"
        }
        "object-conflict" if may_queue => {
            "`meridian queue list` shows the queued changes, and `meridian object get` the newest objects"
        }
        "version-conflict" => {
            "whole publishes kept overtaking this change: repeat the command without --request-id"
        }
        "invalid-document" => "correct the objects; --dry-run checks them without publishing",
        "nothing-published" => "use `meridian object set … --format FORMAT`, or `meridian publish`",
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
    changed: Vec<Value>,
    targets: Vec<Value>,
    diff: String,
    newest_version: u64,
    everywhere_in_ms: u64,
    blocks_for_ms: u64,
    rollout: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pins: Vec<MetPin>,
    #[serde(skip_serializing_if = "Option::is_none")]
    queued: Option<Queued>,
}

impl Answer {
    fn written(request: &ChangeObjectsRequest, response: WriteResponse) -> Self {
        let effect = response.effect();
        let schedule = response.schedule.unwrap_or_default();
        let fields = ChangeObjectsResponse {
            release: response.release,
            changed: response.changed,
            warnings: response.warnings,
            diff: response.diff,
            revision: response.revision,
            targets: response.targets,
            newest_version: response.newest_version,
            everywhere_in_ms: schedule.everywhere_in_ms,
            blocks_for_ms: schedule.blocks_for_ms,
            rollout: schedule.text,
        };
        let mut answer = Self::new(request, fields);
        answer.pins = response.pins.into_iter().map(MetPin::from).collect();
        if effect == Effect::Queued {
            let queued = Queued::from(response.queued.unwrap_or_default());
            let would = if request.validate_only { "valid: would be " } else { "" };
            answer.lines = vec![format!("{would}{queued}")];
            answer.unchanged = false;
            answer.queued = Some(queued);
        }
        answer
    }

    pub(crate) fn new(request: &ChangeObjectsRequest, answer: ChangeObjectsResponse) -> Self {
        let newest = config::Release { version: answer.newest_version, ..Default::default() };
        Self {
            lines: lines(request, &answer),
            project: request.project.clone(),
            environment: request.environment.clone(),
            published: answer.release.clone().unwrap_or(newest).into(),
            revision: answer.revision,
            validate_only: request.validate_only,
            unchanged: answer.release.is_none(),
            warnings: answer.warnings.into_iter().map(FindingView::from).collect(),
            release: answer.release.map(Release::from),
            changed: answer
                .changed
                .iter()
                .map(|changed| json!({"id": changed.id, "effect": changed.effect}))
                .collect(),
            targets: answer
                .targets
                .iter()
                .map(|target| json!({"name": target.name, "keys": target.keys}))
                .collect(),
            diff: answer.diff,
            newest_version: answer.newest_version,
            everywhere_in_ms: answer.everywhere_in_ms,
            blocks_for_ms: answer.blocks_for_ms,
            rollout: answer.rollout,
            pins: Vec::new(),
            queued: None,
        }
    }
}

impl View for Answer {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let diff = self.diff.lines().filter(|_| self.validate_only);
        self.lines
            .iter()
            .map(String::as_str)
            .chain(diff)
            .try_for_each(|line| writeln!(to, "{}", clean(line)))?;
        self.warnings.iter().try_for_each(|warning| writeln!(to, "{}", warning.text()))
    }
}

/// The first line says what happened, and when all regions have it. Several objects get a line each.
fn lines(request: &ChangeObjectsRequest, answer: &ChangeObjectsResponse) -> Vec<String> {
    let at = format!("{}/{}", request.project, request.environment);
    let Some(release) = &answer.release else {
        return vec![format!(
            "unchanged: {at} has all of this already, in version {}",
            answer.newest_version
        )];
    };
    let switch = match request.changes.first().and_then(|first| first.change.as_ref()) {
        Some(Change::Enabled(on)) => Some(if *on { "on" } else { "off" }),
        _ => None,
    };
    let effects = answer.changed.iter().map(|changed| match (switch, &changed.id, &changed.effect) {
        (Some(state), id, effect) => format!("{id} is {state}, {effect}"),
        (None, id, effect) if effect.contains(' ') => format!("{id} is changed, {effect}"),
        (None, id, effect) => format!("{id} is {effect}"),
    });
    let mut effects: Vec<_> = effects.collect();
    let subject = match &answer.changed[..] {
        [only] => format!("{} is", only.id),
        several => format!("{} objects are", several.len()),
    };
    let short = format!("{subject} {}", switch.unwrap_or("changed"));
    let long = if effects.len() == 1 { effects.remove(0) } else { short.clone() };
    let (version, summary, rollout) =
        (release.version, Release::from(release.clone()).summary(), &answer.rollout);
    let when = match answer.blocks_for_ms {
        _ if rollout.is_empty() => String::new(),
        0 => format!("; {rollout}"),
        _ => format!("; {rollout} (at once: --now --reason TEXT)"),
    };
    let first = if request.validate_only {
        format!("valid: {at} would be at version {version} ({summary}): {long}{when}")
    } else if answer.blocks_for_ms == 0 && !rollout.is_empty() {
        format!("{at}: {short} in all regions (version {version}){when}")
    } else {
        format!("published {at} version {version} ({summary}): {long}{when}")
    };
    [first].into_iter().chain(effects.iter().map(|effect| format!("  {effect}"))).collect()
}
