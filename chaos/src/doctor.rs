//! `meridian-chaos doctor`: tries each facility and lists the faults that this machine supports.

use std::fmt::Write as _;

use serde::Serialize;

use crate::facility::{Facilities, Facility};
use crate::fault::Class;
use crate::isolation::{self, Isolation};
use crate::output::Output;

/// List the faults that this machine supports
#[derive(Clone, Debug, clap::Args)]
pub struct Args {
    /// Format of the result
    #[arg(long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    isolation: Isolation,
}

#[derive(Debug, Serialize)]
struct Report {
    facilities: Vec<Row>,
    faults: Vec<Possible>,
}

#[derive(Debug, Serialize)]
struct Row {
    facility: Facility,
    works: bool,
    /// The observation, or the reason for the failure.
    reported: String,
}

#[derive(Debug, Serialize)]
struct Possible {
    class: Class,
    possible: bool,
    why_not: Option<String>,
}

/// Returns the exit code, which is 0 even if faults are unsupported.
pub async fn run(args: Args) -> anyhow::Result<u8> {
    let facilities = match (args.isolation.files(), isolation::skip_reason()) {
        (Some(files), _) => Facilities::find(Facility::ALL, files).await,
        (None, Some(why)) => Facilities::none(&why),
        (None, None) => return isolation::enter(&std::env::temp_dir(), Facility::ALL).await,
    };
    let rows = facilities.iter().map(|(facility, found)| Row {
        facility,
        works: found.is_ok(),
        reported: found.clone().unwrap_or_else(|why| why),
    });
    let faults = Class::ALL.into_iter().map(|class| {
        let needs = [Facility::Network].into_iter().chain(class.needs());
        let why_not = needs.into_iter().find_map(|facility| facilities.skip_reason(facility));
        Possible { class, possible: why_not.is_none(), why_not }
    });
    let report = Report { facilities: rows.collect(), faults: faults.collect() };
    args.output.print(&report, &report.text())?;
    Ok(0)
}

impl Report {
    fn text(&self) -> String {
        let mut text = String::new();
        for Row { facility, works, reported } in &self.facilities {
            let works = if *works { "yes" } else { "NO" };
            let _ = writeln!(text, "{:<26}{works:<5}{reported}", facility.name());
        }
        text.push('\n');
        for Possible { class, why_not, .. } in &self.faults {
            let _ = match why_not {
                None => writeln!(text, "{:<26}yes", class.to_string()),
                Some(why) => writeln!(text, "{:<26}SKIPPED: {why}", class.to_string()),
            };
        }
        text.truncate(text.trim_end().len());
        text
    }
}
