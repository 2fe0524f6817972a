//! `meridian flag copy`: compares two environments, and copies objects from one to the other.

use std::io::{self, Write};

use clap::Args;
use meridian_client::Client;
use meridian_client::proto::admin_v2::difference::Side;
use meridian_client::proto::admin_v2::{self, CompareObjectsRequest, CompareObjectsResponse, Objects, edit};
use serde::Serialize;
use serde_json::{Value, json};

use super::Freshness;
use super::change::{self, Terms};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::Table;
use crate::view::View;

#[derive(Clone, Debug, Args)]
pub struct Copy {
    /// The source
    #[arg(value_name = "PROJECT/ENV")]
    from: EnvironmentName,
    /// The destination
    #[arg(value_name = "PROJECT/ENV")]
    to: EnvironmentName,
    /// TYPE/NAME, or a NAME that only one object has. Without one, the command only compares
    #[arg(value_name = "ID")]
    ids: Vec<String>,
    /// Let a flag that is new in the destination arrive switched on, if it is on in the source
    #[arg(long, requires = "ids")]
    on: bool,
    #[command(flatten)]
    terms: Terms,
}

pub(super) async fn run(client: &Client, copy: Copy, output: Output) -> Result<(), Exit> {
    let mut request = CompareObjectsRequest::default();
    (request.project, request.environment) = copy.from.parts();
    (request.to_project, request.to_environment) = copy.to.parts();
    request.ids = copy.ids;
    request.active = copy.on;
    let mut compared = client.compare_objects(request).await?;
    let mut objects = Objects::default();
    objects.edits = std::mem::take(&mut compared.copies);
    let comparison = Comparison::from(compared);
    Freshness::warn(comparison.freshness.as_ref(), output);
    for id in &comparison.differing {
        output.warn(&format!("the copy uses {id}, which differs in {}: name it to copy it too", copy.to));
    }
    if objects.edits.is_empty() {
        return output.show(&comparison);
    }
    objects.format = comparison.format;
    change::send(client, &copy.to, objects, comparison.destination_version, copy.terms, output).await
}

#[derive(Serialize)]
pub(crate) struct Comparison {
    source_version: u64,
    destination_version: u64,
    format: String,
    differences: Vec<Difference>,
    total: u32,
    alike: u32,
    copies: Vec<Value>,
    differing: Vec<String>,
    freshness: Option<Freshness>,
}

#[derive(Serialize)]
struct Difference {
    id: String,
    name: String,
    role: String,
    state: &'static str,
    /// `None` where the object is absent.
    source: Option<String>,
    destination: Option<String>,
    source_enabled: Option<bool>,
    destination_enabled: Option<bool>,
    needs: Vec<String>,
}

impl From<CompareObjectsResponse> for Comparison {
    fn from(response: CompareObjectsResponse) -> Self {
        let copies = response.copies.iter().filter_map(|copy| match &copy.content {
            Some(edit::Content::Text(text)) => {
                Some(json!({"id": copy.id, "text": String::from_utf8_lossy(text)}))
            }
            _ => None,
        });
        Self {
            source_version: response.source_version,
            destination_version: response.destination_version,
            format: response.format,
            differences: response.differences.into_iter().map(Difference::from).collect(),
            total: response.total,
            alike: response.alike,
            copies: copies.collect(),
            differing: response.differing,
            freshness: response.freshness.map(Freshness::from),
        }
    }
}

impl From<admin_v2::Difference> for Difference {
    fn from(
        admin_v2::Difference { id, name, role, source, destination, needs, .. }: admin_v2::Difference,
    ) -> Self {
        let state = match (&source, &destination) {
            (_, None) => "only_source",
            (None, _) => "only_destination",
            _ => "differs",
        };
        let [source_enabled, destination_enabled] =
            [&source, &destination].map(|side| side.as_ref()?.enabled);
        let [source, destination] =
            [source, destination].map(|side| side.map(|Side { summary, .. }| summary));
        Self { id, name, role, state, source, destination, source_enabled, destination_enabled, needs }
    }
}

impl View for Comparison {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let cell = |side: &Option<String>| match side.as_deref() {
            None => "missing".to_owned(),
            Some("") => "present".to_owned(),
            Some(summary) => summary.to_owned(),
        };
        let mut table = Table::new(["ID", "SOURCE", "DESTINATION", "ALSO NEEDS"]);
        for Difference { id, source, destination, needs, .. } in &self.differences {
            table.row([id.clone(), cell(source), cell(destination), needs.join(", ")]);
        }
        if !self.differences.is_empty() {
            table.write(to)?;
        }
        let shown = self.differences.len();
        let cut = if shown < self.total as usize { format!(" ({shown} shown)") } else { String::new() };
        writeln!(to, "{} different{cut}, {} alike", self.total, self.alike)
    }
}
