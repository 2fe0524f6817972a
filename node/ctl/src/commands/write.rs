//! What the commands that send a write share: its request, and the options about pins.

use bytes::Bytes;
use clap::Args;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Document, Options, WriteRequest, WriteResponse};
use meridian_client::{Client, Error, with_details};

use crate::error::CommandError;
use crate::flags::Retry;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::remedies::{self, Command};

#[derive(Clone, Debug, Args)]
pub struct PinArgs {
    /// Undo the protected change of this flag or list. Only `meridian flag resume` ends a kill switch. May be repeated
    #[arg(long, value_name = "ID")]
    pub over: Vec<String>,
    /// Merge the file with what was changed outside it, and leave out what was rolled back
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

/// Sends a file or a rollback.
pub(super) async fn send(client: &Client, request: WriteRequest) -> Result<WriteResponse, CommandError> {
    let at = format!("{}/{}", request.project, request.environment);
    let command = match request.what {
        Some(What::Rollback(_)) => Command::Rollback,
        Some(What::List(_)) => Command::List,
        _ => Command::Publish,
    };
    with_details(client.write(request)).await.map_err(|failed| match failed.error {
        // `list set` sends another difference each time, so it has no request id to repeat.
        Error::Unknown { .. } if command == Command::List => CommandError::from(failed.error)
            .hint("the change may have been made; it is safe to repeat the command"),
        _ => remedies::refused(*failed, command, &at),
    })
}
