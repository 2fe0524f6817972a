//! Sends a change of objects, and prints its answer.

use std::io::{self, Write};

use clap::Args;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin::{ChangeObjectsRequest, ChangeObjectsResponse};
use meridian_client::proto::config;
use meridian_client::{Client, Error};
use serde::Serialize;
use serde_json::{Value, json};

use crate::commands::history::Release;
use crate::commands::publish::Overrides;
use crate::commands::rollout::wait::WaitArgs;
use crate::error::{CommandError, FindingView};
use crate::flags::{Retry, or_empty};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::text::clean;
use crate::view::View;

/// The options of all commands that change objects.
#[derive(Clone, Debug, Args)]
pub struct Terms {
    /// A message for the history
    #[arg(long, default_value = "", hide_default_value = true)]
    message: String,
    /// Emergency: change all regions at once. A running rollout goes on with the change. Needs --reason
    #[arg(long, requires = "reason")]
    now: bool,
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
    let Terms { message, now, overrides, wait, validate_only, retry } = terms;
    let ((project, environment), reason) = (at.parts(), or_empty(overrides.reason));
    let request = ChangeObjectsRequest {
        project,
        environment,
        message,
        validate_only,
        request_id: retry.id(),
        now_reason: if now { reason.clone() } else { String::new() },
        reason,
        accept: overrides.accepted.accept.iter().map(|accept| accept.as_str().to_owned()).collect(),
        again: overrides.again,
        ..changes
    };
    let answer = client.change_objects(request.clone()).await.map_err(|error| with_hint(error, now))?;
    let version = answer.release.as_ref().map_or(answer.newest_version, |release| release.version);
    let answer = Answer::new(&request, answer);
    wait.show_and_wait(client, at, version, &answer, output).await
}

/// Replaces the hints that name options of `meridian publish`.
fn with_hint(error: Error, is_now: bool) -> CommandError {
    let (Error::Refused { reason, .. } | Error::NotFound { reason, .. }) = &error else {
        return error.into();
    };
    let hint = match reason.as_str() {
        "rollout-running" if is_now => "use `meridian flag disable` or `meridian object set --merge`",
        "rollout-running" => {
            "wait with `meridian rollout wait`, or add `--now --reason TEXT` to change all regions at once"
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
}

impl Answer {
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
