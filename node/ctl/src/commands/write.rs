//! What the commands that send a write share: its request, and the options and hints about pins.

use bytes::Bytes;
use clap::Args;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Document, Options, WriteRequest, WriteResponse};
use meridian_client::proto::documents::REST;
use meridian_client::proto::{reason, rule};
use meridian_client::{Client, Error};

use super::operators;
use crate::error::CommandError;
use crate::flags::Retry;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::text::shell_word;

/// A longer line is no longer read before it is pasted.
const MAX_IDS_IN_HINT: usize = 10;

pub(super) const POLICY_ONLY_HINT: &str = "a policy-only token cannot undo a pinned change";

#[derive(Clone, Debug, Args)]
pub struct PinArgs {
    /// Overwrite the protected change of this flag, such as a kill switch. May be repeated
    #[arg(long, value_name = "ID")]
    pub over: Vec<String>,
    /// Leave all protected flags as they are now, and publish the rest
    #[arg(long)]
    pub keep_pins: bool,
}

impl PinArgs {
    /// An operator who names the newest version has seen its pins, so they do not stop the write.
    pub(super) fn add_to(self, options: &mut Options, expect_version: Option<u64>) {
        options.over = self.over;
        options.keep_pins = self.keep_pins;
        options.expect_version = expect_version;
        options.based_on = expect_version.unwrap_or_default();
    }
}

pub(super) fn request(at: &EnvironmentName, what: What, options: Options, retry: &Retry) -> WriteRequest {
    let mut request = request_to(at.project.as_str(), at.environment.as_str(), what, options);
    request.request_id = retry.id();
    request
}

/// Leaves the request id to the client.
pub(super) fn request_to(project: &str, environment: &str, what: What, options: Options) -> WriteRequest {
    let mut request = WriteRequest::default();
    request.project = project.to_owned();
    request.environment = environment.to_owned();
    request.what = Some(what);
    request.options = Some(options);
    request
}

pub(super) fn document(format: DocumentFormat, content: Bytes) -> What {
    let mut document = Document::default();
    document.format = format.as_str().to_owned();
    document.content = content;
    What::Document(document)
}

/// Sends a document or a rollback. A refusal by pins offers only what the token may do.
pub(super) async fn send(
    client: &Client,
    request: WriteRequest,
    keep_pins_does: &str,
) -> Result<WriteResponse, CommandError> {
    let keeps_pins = request.options.as_ref().is_some_and(|options| options.keep_pins);
    let written = client.write(request).await;
    let is_unheld = written.as_ref().is_err_and(|error| has_finding(error, rule::STOP_UNFORCED));
    // A text has no object that the leader could leave out.
    let has_no_object =
        matches!(&written, Err(Error::Refused { findings, .. }) if findings.iter().all(|it| it.path == REST));
    let keep = if keeps_pins || is_unheld || has_no_object {
        String::new()
    } else {
        format!("--keep-pins {keep_pins_does}; ")
    };
    match written {
        Err(error)
            if has_finding(&error, rule::PIN_STOPS)
                && operators::own(client).await.is_ok_and(|own| own.policy_only) =>
        {
            Err(CommandError::from(error).hint(format!("{keep}{POLICY_ONLY_HINT}")))
        }
        written => written.map_err(|error| with_pin_hint(error, &keep)),
    }
}

fn has_finding(error: &Error, rule: &str) -> bool {
    matches!(error, Error::Refused { findings, .. } if findings.iter().any(|finding| finding.rule == rule))
}

/// Gives a refusal by pins the options that get past them. They end the line, so that they are easy to paste.
/// `keep` is empty if the write has `--keep-pins` already, or if that would not help.
fn with_pin_hint(error: Error, keep: &str) -> CommandError {
    let Error::Refused { reason, findings, .. } = &error else { return error.into() };
    let stops = findings.iter().filter(|finding| finding.rule == rule::PIN_STOPS);
    let mut ids: Vec<_> = stops.map(|finding| finding.path.as_str()).collect();
    ids.sort_unstable();
    ids.dedup();
    let hint = match ids.len() {
        0 => return error.into(),
        _ if reason == reason::REVERTED_BEFORE && keep.is_empty() => {
            "to publish what was rolled back, add: --again".to_owned()
        }
        _ if reason == reason::REVERTED_BEFORE => {
            "--keep-pins leaves out what was rolled back; to serve it again, add: --again".to_owned()
        }
        1..=MAX_IDS_IN_HINT => {
            let over: String = ids.iter().map(|id| format!(" --over {}", shell_word(id))).collect();
            format!("{keep}to undo the pinned change and any kill switch on it, add:{over}")
        }
        _ => format!(
            "{keep}to undo the pinned changes and kill switches, add --over ID for each object, or end the pins with \
             `meridian pin remove PROJECT/ENV ID --reason TEXT`"
        ),
    };
    CommandError::from(error).hint(hint)
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin::Finding;

    use super::*;

    #[test]
    fn pin_hint_names_each_object_once_and_quoted() {
        for (reason, rule, ids, end) in [
            (
                "object-conflict",
                "pin/stops",
                &["gate/a", "gate/b c;", "gate/a"][..],
                "add: --over gate/a --over 'gate/b c;'",
            ),
            ("reverted-before", "pin/stops", &["gate/a"], "add: --again"),
            ("object-conflict", "objects/conflict", &["gate/a"], "and redo the edit"),
        ] {
            let finding = |id: &&str| Finding { path: (*id).into(), rule: rule.into(), ..Finding::default() };
            let findings = ids.iter().map(finding).collect();
            let error =
                Error::Refused { reason: reason.into(), message: "no".into(), findings, current_version: 0 };
            assert!(!with_pin_hint(error.clone(), "").text().contains("--keep-pins"));
            let text = with_pin_hint(error, "keeps").text();
            assert!(text.ends_with(end), "{text}");
        }
    }
}
