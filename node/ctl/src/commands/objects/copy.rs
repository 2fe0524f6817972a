//! `meridian flag copy`: compares two environments, and copies objects from one to the other.

use std::io::{self, Write};

use clap::Args;
use meridian_api::views::{Comparison, CopyRemark, Difference};
use meridian_client::proto::admin_v2::{CompareObjectsRequest, Objects};
use meridian_client::{Client, Error};

use super::change::{self, Terms};
use super::ramp::{Flag, Users};
use crate::error::CommandError;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::Table;
use crate::text::{clean, shell_word};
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
    /// Also copy who gets the flag: its percentages, its named users, the switch of a flag that is new in the destination,
    /// and in plain JSON each true and false. Only with this can a copy replace a live rule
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
    let mut compared = match client.compare_objects(request.clone()).await {
        Ok(compared) => compared,
        Err(error) => return Err(with_way_out(client, &copy, request, error).await.into()),
    };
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
    for line in remarks(&comparison.remarks, &copy.to) {
        output.note(&clean(&line));
    }
    for id in explained {
        let flag = Flag::read_newest(client, &copy.to, id, Users::OfRule).await;
        if let Some(hint) = flag.ok().and_then(|flag| flag.gradual_release(&copy.to)) {
            output.note(&clean(&format!("hint: {hint}")));
        }
    }
    Ok(())
}

/// Offers `--on` if the node would prepare the copy with it.
async fn with_way_out(
    client: &Client,
    copy: &Copy,
    mut request: CompareObjectsRequest,
    error: Error,
) -> CommandError {
    request.active = true;
    if copy.on || !matches!(error, Error::Invalid { .. }) || client.compare_objects(request).await.is_err() {
        return error.into();
    }
    let ids: Vec<_> = copy.ids.iter().map(|id| shell_word(id).to_string()).collect();
    let rehearsal = if copy.terms.validate_only { " --dry-run" } else { "" };
    CommandError::from(error).hint(format!(
        "`meridian flag copy {} {} {} --on{rehearsal}` does that, and also copies who gets the flag",
        copy.from,
        copy.to,
        ids.join(" ")
    ))
}

/// What the copies have kept and left behind, and how to go on.
fn remarks(remarks: &[CopyRemark], to: &EnvironmentName) -> Vec<String> {
    let line = |CopyRemark { id, kind, text }: &CopyRemark| match kind.as_str() {
        "no_safe_value" => {
            format!(
                "{id} {text}: declare one with `meridian flag value {to} {} --safe-value VALUE`",
                shell_word(id)
            )
        }
        _ => format!("{id} {text}"),
    };
    let withholds = remarks.iter().any(|remark| remark.kind == "withheld");
    let hint = "hint: `flag ramp` and `flag rule add` set a percentage there, and --on copies the source's percentages and named users";
    remarks.iter().map(line).chain(withholds.then(|| hint.to_owned())).collect()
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
