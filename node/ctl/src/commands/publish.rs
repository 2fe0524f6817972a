//! `meridian publish` and `meridian rollback`.

use std::io::{self, Write};

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use meridian_client::proto::admin::{PublishRequest, RollbackRequest};
use meridian_client::proto::config::Format;
use meridian_client::{Accept, Client, Options, PublishOptions, Published};
use serde::Serialize;

use super::history::Release;
use crate::error::FindingView;
use crate::flags::Retry;
use crate::format::DocumentFormat;
use crate::global::Global;
use crate::input;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::trace::Trace;
use crate::view::View;

#[derive(Clone, Debug, Args)]
pub struct Publish {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub environment: EnvironmentName,
    /// The document, or - for stdin. A flagd flag set may be YAML
    #[arg(value_name = "FILE|-")]
    pub file: String,
    /// The document's format, which selects its validation rules
    #[arg(long, value_parser = crate::format::parser())]
    pub format: DocumentFormat,
    /// Require this to be the newest version; 0 requires an empty environment
    #[arg(long, value_name = "N")]
    pub expect_version: Option<u64>,
    /// A message for the history
    #[arg(long, default_value = "", hide_default_value = true)]
    pub message: String,
    #[command(flatten)]
    pub accepted: Accepted,
    /// Check only, and change nothing
    #[arg(long, alias = "dry-run")]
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
    /// The version to restore [default: the newest that differs from the current document and was not rolled
    /// back]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub to: Option<u64>,
    /// Require this to be the newest version
    #[arg(long, value_name = "N")]
    pub expect_version: Option<u64>,
    /// A message for the history
    #[arg(long, default_value = "", hide_default_value = true)]
    pub message: String,
    #[command(flatten)]
    pub accepted: Accepted,
    #[command(flatten)]
    pub retry: Retry,
}

#[derive(Clone, Debug, Args)]
pub struct Accepted {
    /// Allow changes that are refused by default, each named by the last part of its rule. `format` stops
    /// updates for clients that expect the old format, `emptied` takes all values from clients, and `removal`
    /// removes more than half of an ID list
    #[arg(long, value_name = "WHAT", value_delimiter = ',', value_parser = accept_parser())]
    pub accept: Vec<Accept>,
}

fn accept_parser() -> impl TypedValueParser<Value = Accept> {
    let names = PossibleValuesParser::new(Accept::ALL.iter().map(|accept| accept.as_str()));
    names.try_map(|name| Accept::of_rule(&name).ok_or("unknown rule"))
}

pub(crate) async fn publish(global: &Global, publish: Publish, output: Output) -> Result<(), Exit> {
    let Publish {
        environment, file, format, expect_version, message, accepted, validate_only, retry, ..
    } = publish;
    let trace = Trace::given_or_new(publish.traceparent);
    let client = Client::new(Options { traceparent: Some(trace.traceparent()), ..global.options()? })?;
    let message = PublishRequest {
        project: environment.project.to_string(),
        environment: environment.environment.to_string(),
        format: Format::from(format).into(),
        document: input::document(&file, format)?,
        expect_version,
        message,
        validate_only,
        request_id: retry.id(),
    };
    let kind = if validate_only { ChangeKind::DryRun } else { ChangeKind::Publish };
    // Printed first, because the trace matters most when the publish fails.
    if publish.show_trace {
        output.note(&format!("trace {}", trace.id()));
    }
    let published = client.publish_with(message, PublishOptions::accepting(&accepted.accept)).await?;
    let change = Change::new(kind, &environment, published);
    output.show(&Change { trace_id: Some(trace.id().to_owned()), ..change })
}

pub(crate) async fn rollback(client: &Client, rollback: Rollback, output: Output) -> Result<(), Exit> {
    let Rollback { environment, to, expect_version, message, accepted, retry } = rollback;
    let message = RollbackRequest {
        project: environment.project.to_string(),
        environment: environment.environment.to_string(),
        to_version: to.unwrap_or_default(),
        expect_version,
        message,
        request_id: retry.id(),
    };
    let published = client.rollback_with(message, PublishOptions::accepting(&accepted.accept)).await?;
    output.show(&Change::new(ChangeKind::Rollback, &environment, published))
}

#[derive(Serialize)]
pub(crate) struct Change {
    #[serde(skip)]
    headline: String,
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
    #[serde(skip_serializing_if = "Option::is_none")]
    trace_id: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    Publish,
    DryRun,
    Rollback,
}

impl Change {
    pub(crate) fn new(kind: ChangeKind, named: &EnvironmentName, published: Published) -> Self {
        let Published { release, mut warnings, revision } = published;
        let unchanged = warnings.extract_if(.., |warning| warning.rule == Published::UNCHANGED).count() > 0;
        let (version, rollback_of) = (release.version, release.rollback_of);
        let headline = match kind {
            _ if unchanged => format!("unchanged: {named} serves this document as version {version}"),
            ChangeKind::Publish => format!("published {named} version {version}"),
            ChangeKind::DryRun => format!("valid: {named} would be at version {version}"),
            ChangeKind::Rollback => format!("rolled {named} back to {rollback_of}, as version {version}"),
        };
        Self {
            headline,
            project: named.project.to_string(),
            environment: named.environment.to_string(),
            release: release.into(),
            revision,
            validate_only: kind == ChangeKind::DryRun,
            unchanged,
            warnings: warnings.into_iter().map(FindingView::from).collect(),
            trace_id: None,
        }
    }
}

impl View for Change {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        writeln!(to, "{} ({})", self.headline, self.release.summary())?;
        self.warnings.iter().try_for_each(|warning| writeln!(to, "{}", warning.text()))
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
        let made = |rollback_of, warnings| Published {
            release: release(43, rollback_of, ""),
            warnings,
            revision: 99,
        };
        let change = |kind, made| Change::new(kind, &"shop/live".parse().unwrap(), made);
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
