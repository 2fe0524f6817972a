//! Compares the schemas of a directory with the cluster. Schemas without a file are left alone.

use std::io::{self, Write};

use meridian_client::proto::admin_v2::Mode;
use meridian_client::{Client, Error};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::diff::unified;
use super::directory::SchemaFile;
use super::writes;
use crate::commands::schemas::{self, SchemaText};
use crate::error::CommandError;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::text::clean;

/// The schemas of one environment that differ from their files.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PlannedSchemas {
    pub(super) project: String,
    pub(super) environment: String,
    pub(super) schemas: Vec<SchemaText>,
    pub(super) diff: String,
}

pub(super) struct Compared {
    /// `None` if the cluster has all of them.
    pub(super) differing: Option<PlannedSchemas>,
    /// As the cluster has them.
    pub(super) equal: Vec<SchemaText>,
}

/// The files are those of one environment.
pub(super) async fn compare(client: &Client, files: &[SchemaFile]) -> Result<Compared, CommandError> {
    let at = &files[0].environment;
    let stored = match schemas::fetch(client, at, None).await {
        Err(Error::NotFound { .. }) => Vec::new(),
        stored => stored?,
    };
    let (project, environment) = at.parts();
    let mut planned = PlannedSchemas { project, environment, schemas: Vec::new(), diff: String::new() };
    let mut equal = Vec::new();
    for SchemaFile { flag, path, .. } in files {
        let path = path.to_string_lossy();
        let wanted = schemas::read(flag.clone(), &path)?;
        let now = schemas::find(&stored, flag).map_or("", |it| it.text());
        // Checkouts differ in their line ends.
        let parsed = |text| serde_json::from_str::<Value>(text).ok();
        if parsed(now).is_none_or(|now| Some(now) != parsed(&wanted.text)) {
            let shown = format!("{at}, the schema of {}", schemas::subject(flag));
            planned.diff += &unified(
                Some(DocumentFormat::Json),
                (&shown, now.as_bytes()),
                (&path, wanted.text.as_bytes()),
            );
            planned.schemas.push(wanted);
        } else {
            equal.push(SchemaText { text: now.to_owned(), ..wanted });
        }
    }
    Ok(Compared { differing: (!planned.schemas.is_empty()).then_some(planned), equal })
}

impl PlannedSchemas {
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.project, self.environment)
    }

    /// Changes nothing if the document has brought them along.
    pub(super) async fn send(
        &self,
        client: &Client,
        at: &EnvironmentName,
        mode: Mode,
    ) -> Result<(), CommandError> {
        let request = schemas::request(at, self.schemas.iter().cloned().map(Into::into).collect(), mode);
        client.write(request).await.map(drop).map_err(|error| writes::failed(error).about(&self.name()))
    }

    /// `verb` continues "the schema of limits".
    pub(super) fn lines(&self, verb: &str) -> impl Iterator<Item = String> {
        self.schemas
            .iter()
            .map(move |it| format!("{}: the schema of {} {verb}", self.name(), schemas::subject(&it.flag)))
    }

    pub(super) fn text(&self, to: &mut dyn Write) -> io::Result<()> {
        self.lines("differs from its file").try_for_each(|line| writeln!(to, "{}", clean(&line)))
    }
}
