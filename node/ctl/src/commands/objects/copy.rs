//! `meridian flag copy`: compares two environments, and copies objects from one to the other.

use std::io::{self, Write};

use clap::Args;
use meridian_api::views::{Comparison, Difference};
use meridian_client::Client;
use meridian_client::proto::admin_v2::{CompareObjectsRequest, Objects};

use super::change::{self, Terms};
use super::ramp::{Flag, Users};
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::Table;
use crate::text::clean;
use crate::view::View;

/// Each flag takes its own calls, and more notes would bury the answer.
const MAX_EXPLAINED: usize = 5;

#[derive(Clone, Debug, Args)]
pub struct Copy {
    /// The source
    #[arg(value_name = "PROJECT/ENV")]
    from: EnvironmentName,
    /// The destination
    #[arg(value_name = "PROJECT/ENV")]
    to: EnvironmentName,
    /// The name of a flag or segment. If the name is ambiguous, write TYPE/NAME. Without one, the command only compares
    #[arg(value_name = "ID")]
    ids: Vec<String>,
    /// Also copy who gets the flag: its percentages, the switch of a flag that is new in the destination, and in plain JSON
    /// each true and false
    #[arg(long, requires = "ids")]
    on: bool,
    #[command(flatten)]
    terms: Terms,
}

pub(super) async fn run(client: &Client, copy: Copy, output: Output) -> Result<(), Exit> {
    let mut request = CompareObjectsRequest::default();
    (request.project, request.environment) = copy.from.parts();
    (request.to_project, request.to_environment) = copy.to.parts();
    request.ids.clone_from(&copy.ids);
    request.active = copy.on;
    let mut compared = client.compare_objects(request).await?;
    let mut objects = Objects::default();
    objects.edits = std::mem::take(&mut compared.copies);
    let comparison = Comparison::from(compared);
    for id in &comparison.differing {
        output.warn(&format!("the copy uses {id}, which differs in {}: name it to copy it too", copy.to));
    }
    if objects.edits.is_empty() {
        return output.show(&comparison);
    }
    if !copy.on && comparison.format == DocumentFormat::Json.as_str() {
        output.note(&format!("each true and false stays as {} has it: --on copies those too", copy.to));
    }
    objects.format = comparison.format;
    let explained = if output.is_text() { &copy.ids[..copy.ids.len().min(MAX_EXPLAINED)] } else { &[] };
    change::send(client, &copy.to, objects, comparison.destination_version, copy.terms, output).await?;
    for id in explained {
        let flag = Flag::read_newest(client, &copy.to, id, Users::OfRule).await;
        if let Some(hint) = flag.ok().and_then(|flag| flag.gradual_release(&copy.to)) {
            output.note(&clean(&format!("hint: {hint}")));
        }
    }
    Ok(())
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
