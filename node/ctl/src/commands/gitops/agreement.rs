//! Tells the cluster that files equal what it has. That makes no release, but it makes the files the source of an
//! environment, and ends the pins of changes that were copied into them.

use meridian_api::views::Pin;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{ListChange, PinEffect, WriteRequest};
use meridian_client::{Client, Error};
use serde::{Deserialize, Serialize};

use super::writes;
use crate::commands::{history, write};
use crate::error::CommandError;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Agreement {
    pub(super) project: String,
    pub(super) environment: String,
    #[serde(flatten)]
    pub(super) on: Subject,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Subject {
    Document {
        version: u64,
        /// Absent if the file has the bytes of this release. Otherwise pins make the difference, and the leader needs the file.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        document: Option<String>,
    },
    /// The checksum is text, because JSON tools round large numbers.
    List { list: String, checksum: String },
}

impl Subject {
    /// Returns the pins that have ended. A refusal means that the environment has changed since the plan, and then
    /// its pins rightly stay.
    pub(super) async fn send(
        &self,
        client: &Client,
        at: &EnvironmentName,
        keep_pins: bool,
    ) -> Result<Vec<Pin>, CommandError> {
        let Some(mut request) = self.request(client, at).await? else { return Ok(Vec::new()) };
        request.options.get_or_insert_default().keep_pins = keep_pins;
        let pins = match client.write(request).await {
            Ok(response) => response.pins,
            Err(Error::Refused { .. }) => Vec::new(),
            Err(error) => return Err(writes::failed(error)),
        };
        let adopted = pins.into_iter().filter(|met| met.effect() == PinEffect::Adopted);
        Ok(adopted.filter_map(|met| met.pin).map(Pin::from).collect())
    }

    async fn request(
        &self,
        client: &Client,
        at: &EnvironmentName,
    ) -> Result<Option<WriteRequest>, CommandError> {
        let mut options = writes::from_source();
        let what = match self {
            Self::Document { version, document } => {
                let stored = history::release(client, at, *version).await?;
                let Some(format) = DocumentFormat::from_proto(stored.release.format) else { return Ok(None) };
                options.expect_version = Some(*version);
                write::document(format, document.clone().map_or(stored.document, Into::into))
            }
            Self::List { list, checksum } => {
                let Ok(checksum) = checksum.parse() else { return Ok(None) };
                let mut change = ListChange::default();
                change.name.clone_from(list);
                change.expect_checksum = Some(checksum);
                What::List(change)
            }
        };
        Ok(Some(write::request_to(at.project.as_str(), at.environment.as_str(), what, options)))
    }
}
