//! `meridian publish` and `meridian rollback`.

use std::io::{self, Write};

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use meridian_api::views::{FindingView, MetPin, Release};
use meridian_client::proto::admin_v2::options::Pace;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{self, Effect, Mode, WhenBusy, WriteResponse};
use meridian_client::{Accept, Client};
use serde::Serialize;

use super::rollout::take_back::TakeBack;
use super::rollout::wait::WaitArgs;
use super::write::{self, PinArgs};
use crate::connection::Connection;
use crate::error::{CommandError, Kind};
use crate::flags::{self, Retry, or_empty};
use crate::format::DocumentFormat;
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::text::{clean, shell_word};
use crate::trace::Trace;
use crate::view::View;
use crate::{findings, input};

const NO_POLICY_HINT: &str = "hint: all regions get a publish immediately; `meridian rollout policy set default` \
    rolls changes out region by region";

#[derive(Clone, Debug, Args)]
pub struct Publish {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub environment: EnvironmentName,
    /// The document, or - for stdin. A flagd flag set may be YAML
    #[arg(value_name = "FILE|-")]
    pub file: String,
    /// The document's format, which selects its validation rules [default: that of the environment]
    #[arg(long, value_parser = crate::format::parser())]
    pub format: Option<DocumentFormat>,
    /// Require this to be the newest version; 0 requires an empty environment. The file may then undo the edits
    /// and rollbacks up to this version
    #[arg(long, value_name = "N")]
    pub expect_version: Option<u64>,
    /// A message for the history
    #[arg(long, short, default_value = "", hide_default_value = true)]
    pub message: String,
    #[command(flatten)]
    pub overrides: Overrides,
    #[command(flatten)]
    pub pins: PinArgs,
    /// Follow this rollout policy instead of the environment's. A publisher needs --reason if that policy is less
    /// strict
    #[arg(long, value_name = "POLICY", value_parser = staged_policy)]
    pub rollout: Option<Name>,
    /// For emergencies: skip the stages and publish to all regions immediately. This ends a running rollout, and
    /// requires --reason
    #[arg(long, requires = "reason", conflicts_with = "rollout")]
    pub now: bool,
    /// Set this JSON Schema for the whole document together with it
    #[arg(long, value_name = "FILE")]
    pub schema: Option<String>,
    /// Abort a running rollout first
    #[arg(long)]
    pub replace: bool,
    #[command(flatten)]
    pub wait: WaitArgs,
    /// Check only, and change nothing
    #[arg(long, visible_alias = "dry-run", conflicts_with_all = ["wait", "wait_for"])]
    pub validate_only: bool,
    /// The W3C trace context to join [default: a new trace]
    #[arg(long, env = "TRACEPARENT", value_name = "CONTEXT")]
    pub traceparent: Option<String>,
    /// Print the trace id, to find this publish in a tracing backend
    #[arg(long)]
    pub show_trace: bool,
    #[command(flatten)]
    pub retry: Retry,
}

#[derive(Clone, Debug, Args)]
pub struct Rollback {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub environment: EnvironmentName,
    /// The version to restore [default: the newest that differs from the current document and was not rolled back.
    /// It passes over stops and resumes]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub to: Option<u64>,
    /// Require this to be the newest version
    #[arg(long, value_name = "N")]
    pub expect_version: Option<u64>,
    /// A message for the history
    #[arg(long, short, default_value = "", hide_default_value = true)]
    pub message: String,
    #[command(flatten)]
    pub overrides: Overrides,
    #[command(flatten)]
    pub pins: PinArgs,
    #[command(flatten)]
    pub wait: WaitArgs,
    /// Show what the rollback would change, and change nothing
    #[arg(long, visible_alias = "validate-only", conflicts_with_all = ["wait", "wait_for"])]
    pub dry_run: bool,
    #[command(flatten)]
    pub retry: Retry,
}

#[derive(Clone, Debug, Args)]
pub struct Overrides {
    #[command(flatten)]
    pub accepted: Accepted,
    /// Publish this change even though it was rolled back earlier
    #[arg(long)]
    pub again: bool,
    /// Your reason for overriding a check or the rollout policy, which is recorded in the audit log
    #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
    pub reason: Option<String>,
}

impl Overrides {
    pub(super) fn options(&self, message: String) -> admin_v2::Options {
        let mut options = admin_v2::Options::default();
        options.message = message;
        options.accept = self.accepted.accept.iter().map(|accept| accept.as_str().to_owned()).collect();
        options.again = self.again;
        options.reason = or_empty(self.reason.as_ref());
        options
    }
}

#[derive(Clone, Debug, Args)]
pub struct Accepted {
    /// Allow a change that a safety check has refused. The refusal says which value to pass here. Under a rollout
    /// policy, also give --reason
    #[arg(long, value_name = "WHAT", value_delimiter = ',', value_parser = accept_parser())]
    pub accept: Vec<Accept>,
}

fn accept_parser() -> impl TypedValueParser<Value = Accept> {
    let names = PossibleValuesParser::new(
        Accept::ALL.iter().map(|accept| PossibleValue::new(accept.as_str()).hide(*accept == Accept::Removal)),
    );
    names.try_map(|name| Accept::of_rule(&name).ok_or("unknown rule"))
}

fn staged_policy(text: &str) -> Result<Name, String> {
    match text {
        "now" => Err("skipping the stages needs a reason: use --now --reason TEXT".to_owned()),
        name => name.parse::<Name>().map_err(|error| error.to_string()),
    }
}

async fn format_of(client: &Client, at: &EnvironmentName) -> Result<DocumentFormat, CommandError> {
    let newest = super::history::releases(client, at, 1)
        .await
        .map_err(|error| CommandError::from(error).hint_if_missing(at))?;
    newest.first().and_then(|release| DocumentFormat::from_proto(release.format)).ok_or_else(|| {
        let formats = DocumentFormat::KNOWN.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        CommandError::new(Kind::Usage, format!("{at} has no version yet, so its format is not known"))
            .hint(format!("add --format with one of {formats}"))
    })
}

pub(crate) async fn publish(
    mut connection: Connection,
    publish: Publish,
    output: Output,
) -> Result<(), Exit> {
    let trace = Trace::given_or_new(publish.traceparent);
    connection.options.traceparent = Some(trace.traceparent());
    let client = connection.client()?;
    client.prefer_latest_history().await;
    let format = match publish.format {
        Some(format) => format,
        None => format_of(&client, &publish.environment).await?,
    };
    let document = write::document(format, input::document(&publish.file, format)?);
    // Printed first, because the trace matters most when the publish fails.
    if publish.show_trace {
        output.note(&format!("trace {}", trace.id()));
    }
    let mut options = publish.overrides.options(publish.message);
    options.with_descriptions = true;
    if let Some(path) = &publish.schema {
        options.schemas.push(super::schemas::read(String::new(), path)?.into());
    }
    publish.pins.add_to(&mut options, publish.expect_version);
    options.pace = match publish.rollout {
        Some(policy) => Some(Pace::Policy(policy.to_string())),
        None => publish.now.then_some(Pace::Now(true)),
    };
    if publish.replace {
        options.set_when_busy(WhenBusy::Replace);
    }
    if publish.validate_only {
        options.set_mode(Mode::DryRun);
    }
    let at = &publish.environment;
    let request = write::request(at, document, options, &publish.retry);
    let response = write::send(&client, request).await.map_err(|error| {
        let dry = if publish.validate_only { " --validate-only" } else { "" };
        let as_text = format!(
            "run: meridian publish {} {} --format text{dry}",
            shell_word(&at.to_string()),
            shell_word(&publish.file)
        );
        error.hint_if_missing(at).hint_if_not_json(format, &as_text)
    })?;
    super::schemas::note_changed(&response, output);
    let kind = if publish.validate_only { ChangeKind::DryRun } else { ChangeKind::Publish };
    let change = Change { trace_id: Some(trace.id().to_owned()), ..Change::written(kind, at, response) };
    change.show_and_wait(&client, at, publish.wait, output).await
}

pub(crate) async fn rollback(client: &Client, rollback: Rollback, output: Output) -> Result<(), Exit> {
    let Rollback { environment, to, expect_version, message, overrides, pins, wait, dry_run, retry } =
        rollback;
    let mut target = admin_v2::Rollback::default();
    target.to_version = to.unwrap_or_default();
    let mut options = overrides.options(message);
    pins.add_to(&mut options, expect_version);
    if dry_run {
        options.set_mode(Mode::DryRun);
    }
    let request = write::request(&environment, What::Rollback(target), options, &retry);
    let response = write::send(client, request).await?;
    let kind = if dry_run { ChangeKind::RollbackDryRun } else { ChangeKind::Rollback };
    let mut change = Change::written(kind, &environment, response);
    if !dry_run && wait.requested().is_none() {
        change.arrival = Some(TakeBack::of_version(client, &environment, change.version).await);
    }
    change.show_and_wait(client, &environment, wait, output).await
}

#[derive(Serialize)]
pub(crate) struct Change {
    #[serde(skip)]
    headline: String,
    #[serde(skip)]
    version: u64,
    #[serde(skip)]
    needs_policy_hint: bool,
    project: String,
    environment: String,
    #[serde(flatten)]
    release: Release,
    /// A node whose revision is at least this serves the release.
    revision: u64,
    validate_only: bool,
    /// The document was served already, so the release is the existing one.
    unchanged: bool,
    warnings: Vec<FindingView>,
    /// Of the changed objects.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    descriptions: Vec<String>,
    /// The pins that the write meets.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pins: Vec<MetPin>,
    /// When each stage gets the version. Absent if all regions get it at once.
    #[serde(skip_serializing_if = "Option::is_none")]
    schedule: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    trace_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    arrival: Option<TakeBack>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    Publish,
    DryRun,
    Rollback,
    RollbackDryRun,
}

impl Change {
    pub(crate) fn written(kind: ChangeKind, named: &EnvironmentName, response: WriteResponse) -> Self {
        let unchanged = response.effect() == Effect::Unchanged;
        let WriteResponse { release, warnings, revision, schedule, has_no_policy, pins, .. } = response;
        let release = release.unwrap_or_default();
        let schedule = schedule.map(|schedule| schedule.text);
        let (version, rollback_of) = (release.version, release.rollback_of);
        let headline = match kind {
            _ if unchanged && schedule.is_some() => {
                format!("unchanged: this document is on its way as {named} version {version}")
            }
            _ if unchanged => format!("unchanged: {named} serves this document as version {version}"),
            ChangeKind::Publish => format!("published {named} version {version}"),
            ChangeKind::DryRun => format!("valid: {named} would be at version {version}"),
            ChangeKind::Rollback => format!("rolled {named} back to {rollback_of}, as version {version}"),
            ChangeKind::RollbackDryRun => {
                format!("valid: {named} would be rolled back to {rollback_of}, as version {version}")
            }
        };
        Self {
            headline,
            version,
            needs_policy_hint: has_no_policy && kind == ChangeKind::Publish,
            project: named.project.to_string(),
            environment: named.environment.to_string(),
            release: release.into(),
            revision,
            validate_only: matches!(kind, ChangeKind::DryRun | ChangeKind::RollbackDryRun),
            unchanged,
            warnings: warnings.into_iter().map(FindingView::from).collect(),
            descriptions: response.descriptions,
            pins: pins.into_iter().map(MetPin::from).collect(),
            schedule,
            trace_id: None,
            arrival: None,
        }
    }

    async fn show_and_wait(
        self,
        client: &Client,
        at: &EnvironmentName,
        wait: WaitArgs,
        output: Output,
    ) -> Result<(), Exit> {
        if self.needs_policy_hint {
            output.note(NO_POLICY_HINT);
        }
        wait.show_and_wait(client, at, self.version, &self, output).await
    }
}

impl View for Change {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        findings::write(self.warnings.iter().filter(|warning| findings::is_urgent(warning)), to)?;
        writeln!(to, "{} ({})", self.headline, super::history::summary(&self.release))?;
        self.descriptions.iter().try_for_each(|description| writeln!(to, "  {}", clean(description)))?;
        self.schedule.iter().try_for_each(|schedule| writeln!(to, "{}", clean(schedule)))?;
        findings::write(self.warnings.iter().filter(|warning| !findings::is_urgent(warning)), to)?;
        self.arrival.iter().try_for_each(|arrival| arrival.text(now_ms, to))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_client::proto::admin::{Finding, finding::Severity};

    use super::*;
    use crate::commands::history::tests::release;
    use crate::view::golden::check;

    #[test]
    fn publish_and_rollback_match_golden() {
        let warning = Finding {
            path: "$.x".into(),
            rule: "statsig/odd".into(),
            message: "looks odd".into(),
            severity: Severity::Warning.into(),
        };
        let made = |rollback_of, warnings| {
            let mut response = WriteResponse::default();
            response.release = Some(release(43, rollback_of, ""));
            response.warnings = warnings;
            response.revision = 99;
            response
        };
        let change = |kind, made| Change::written(kind, &"shop/live".parse().unwrap(), made);
        check(
            &change(ChangeKind::Publish, made(0, vec![warning])),
            "published shop/live version 43 (statsig, 430 KB, 9f86d081884c)\n\
             warning: $.x: looks odd (statsig/odd)\n",
            r#"{"project":"shop","environment":"live","version":43,"digest":"9f86d081884c7d659a2feaa0c55ad015","format":"statsig","size_bytes":430000,"author":"alice","message":"","time_ms":1727999995000,"rollback_of":0,"revision":99,"validate_only":false,"unchanged":false,"warnings":[{"severity":"warning","path":"$.x","rule":"statsig/odd","message":"looks odd"}]}"#,
        );
        check(
            &change(ChangeKind::DryRun, made(0, vec![])),
            "valid: shop/live would be at version 43 (statsig, 430 KB, 9f86d081884c)\n",
            r#"{"project":"shop","environment":"live","version":43,"digest":"9f86d081884c7d659a2feaa0c55ad015","format":"statsig","size_bytes":430000,"author":"alice","message":"","time_ms":1727999995000,"rollback_of":0,"revision":99,"validate_only":true,"unchanged":false,"warnings":[]}"#,
        );
        check(
            &change(ChangeKind::Rollback, made(41, vec![])),
            "rolled shop/live back to 41, as version 43 (statsig, 430 KB, 9f86d081884c)\n",
            r#"{"project":"shop","environment":"live","version":43,"digest":"9f86d081884c7d659a2feaa0c55ad015","format":"statsig","size_bytes":430000,"author":"alice","message":"","time_ms":1727999995000,"rollback_of":41,"revision":99,"validate_only":false,"unchanged":false,"warnings":[]}"#,
        );
    }
}
