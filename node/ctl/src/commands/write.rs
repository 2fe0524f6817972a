//! What the commands that send a write share: its request, and the options and hints about pins.

use std::collections::BTreeSet;

use bytes::Bytes;
use clap::Args;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Document, Options, WriteRequest, WriteResponse};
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

#[derive(Clone, Debug, Args)]
pub struct PinArgs {
    /// Undo the protected change of this flag or list. Only `meridian flag resume` ends a kill switch. May be repeated
    #[arg(long, value_name = "ID")]
    pub over: Vec<String>,
    /// Leave what was changed outside the file as it is, and publish the rest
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

/// The way past pins for a policy-only token, which cannot override them.
pub(super) fn ask_a_colleague<'a>(at: &str, ids: impl Iterator<Item = &'a str>) -> String {
    let ids: BTreeSet<_> = ids.collect();
    let named: Vec<_> = ids.into_iter().take(MAX_IDS_IN_HINT).map(shell_word).collect();
    format!(
        "a policy-only token cannot undo it, so ask a colleague to run `meridian pin remove {at} {} --reason TEXT`",
        named.join(" ")
    )
}

/// Sends a file or a rollback. A refusal by pins offers only what the token may do.
pub(super) async fn send(client: &Client, request: WriteRequest) -> Result<WriteResponse, CommandError> {
    let at = format!("{}/{}", request.project, request.environment);
    let is_rollback = matches!(request.what, Some(What::Rollback(_)));
    let keeps_pins = request.options.as_ref().is_some_and(|options| options.keep_pins);
    let is_list = matches!(request.what, Some(What::List(_)));
    let error = match client.write(request).await {
        Ok(response) => return Ok(response),
        // `list set` sends another difference each time, so it has no request id to repeat.
        Err(error @ Error::Unknown { .. }) if is_list => {
            let hint = "the change may have been made; it is safe to repeat the command";
            return Err(CommandError::from(error).hint(hint));
        }
        Err(error) => error,
    };
    let Error::Refused { reason, findings, .. } = &error else { return Err(error.into()) };
    let stops = findings.iter().filter(|finding| finding.rule == rule::PIN_STOPS);
    let ids: BTreeSet<_> = stops.map(|finding| finding.path.as_str()).collect();
    let is_policy_only = async || operators::own(client).await.is_ok_and(|own| own.policy_only);
    if reason == reason::UNACCEPTED_CHANGE && is_policy_only().await {
        let hint = "correct the file, or let a colleague publish it, because a policy-only token cannot use --accept";
        return Err(CommandError::from(error).hint(hint));
    } else if ids.is_empty() {
        return Err(error.into());
    }
    let is_unheld = findings.iter().any(|finding| finding.rule == rule::STOP_UNFORCED);
    // The leader can keep only single objects.
    let can_keep = !keeps_pins && ids.iter().all(|id| id.contains('/'));
    let keep = if can_keep { ", or add --keep-pins to publish only the rest" } else { "" };
    // The refusal names the resume, and no option gets past a stop.
    if is_unheld {
        return Err(error.into());
    }
    let undo = if is_policy_only().await {
        ask_a_colleague(&at, ids.into_iter())
    } else {
        overrides(&ids, reason == reason::REVERTED_BEFORE)
    };
    let fix = if reason == reason::REVERTED_BEFORE {
        "correct the file".to_owned()
    } else if is_list {
        "copy the change into the file".to_owned()
    } else {
        format!(
            "if the file came from `get`, add the --expect-version that it printed; otherwise copy the change from \
             `meridian get {at}` into the file"
        )
    };
    let hint = if is_rollback { undo } else { format!("{fix}{keep}; {undo}") };
    Err(CommandError::from(error).hint(hint))
}

/// The options that get past pins. They end the line, so that they are easy to paste.
fn overrides(ids: &BTreeSet<&str>, is_take_back: bool) -> String {
    if is_take_back {
        "to serve what was rolled back, add: --again".to_owned()
    } else if ids.len() <= MAX_IDS_IN_HINT {
        let over: String = ids.iter().map(|id| format!(" --over {}", shell_word(id))).collect();
        format!("to undo it, add:{over}")
    } else {
        "to undo the changes, add --expect-version with the newest version, or --over ID for each".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn override_quotes_each_id() {
        let text = overrides(&["gate/a", "gate/b c;"].into(), false);
        assert!(text.ends_with("add: --over gate/a --over 'gate/b c;'"), "{text}");
    }
}
