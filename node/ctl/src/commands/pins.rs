//! `meridian pin`.

use std::io::{self, Write};

use clap::Subcommand;
use meridian_api::views::Pin;
use meridian_client::Client;
use meridian_client::proto::admin_v2::amend_request::Amendment;
use serde::Serialize;

use super::environments::{self, Environment, Located, Selected, amend};
use crate::exit::examples;
use crate::flags::{self, Retry};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{age, counted};
use crate::view::{View, line};

#[derive(Clone, Debug, Subcommand)]
pub enum PinCommand {
    /// List the pins of an environment, or of all
    #[command(after_help = examples!("meridian pin list shop/live", "meridian pin list"))]
    List {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: Option<EnvironmentName>,
    },
    /// Remove pins. The environment serves the same document, but the next write may undo their changes
    ///
    /// This is refused for a stopped flag, because only `meridian flag resume` ends a kill switch.
    #[command(after_help = examples!(
        "meridian pin remove shop/live price --reason 'the sale is over'",
        "meridian pin remove shop/live --all --reason 'the files are right'"
    ))]
    Remove {
        #[command(flatten)]
        selected: Selected,
        /// The reason, for the audit log
        #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
        reason: String,
        #[command(flatten)]
        retry: Retry,
    },
}

pub(crate) async fn run(client: &Client, command: PinCommand, output: Output) -> Result<(), Exit> {
    match command {
        PinCommand::List { environment } => {
            let mut details =
                environments::details(client, environment.as_ref(), |it| it.pin_count > 0).await?;
            output.show(&Pins {
                is_one_environment: environment.is_some(),
                pins: details.take(|environment| &mut environment.pins),
                state_version: details.state_version,
                environments: details.environments,
            })
        }
        PinCommand::Remove { selected, reason, retry } => {
            let amendment = Amendment::RemovePins(selected.selection());
            let after = amend(client, &selected.environment, amendment, reason, &retry).await?;
            output.show(&line(after, |it, _| {
                format!("{} has {} left", it.name(), counted(it.pin_count, "pin"))
            }))
        }
    }
}

#[derive(Serialize)]
struct Pins {
    #[serde(skip)]
    is_one_environment: bool,
    pins: Vec<Located<Pin>>,
    environments: Vec<Environment>,
    state_version: u32,
}

const COLUMNS: &[Column<Located<Pin>>] = &[
    ("ENVIRONMENT", |row, _| format!("{}/{}", row.project, row.environment)),
    ("ID", |row, _| row.item.id.clone()),
    ("PINNED", |row, _| {
        let gives = row.item.gives.as_ref().map(|value| format!(", gives {value}"));
        let until = row.item.ends_with.map(|version| format!(", until version {version} is rolled out"));
        format!("{}{}{}", row.item.summary, gives.unwrap_or_default(), until.unwrap_or_default())
    }),
    ("VERSION", |row, _| if row.item.version == 0 { "-".to_owned() } else { row.item.version.to_string() }),
    ("BY", |row, _| row.item.by.clone()),
    ("SINCE", |row, now_ms| age(now_ms, row.item.time_ms)),
    ("REASON", |row, _| row.item.reason.clone()),
];

impl View for Pins {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if self.pins.is_empty() {
            return writeln!(to, "no pins");
        }
        write_table(&COLUMNS[usize::from(self.is_one_environment)..], &self.pins, now_ms, to)
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin_v2::{self, Cause};

    use super::*;
    use crate::commands::environments::Details;
    use crate::view::golden::{NOW_MS, check};

    #[test]
    fn pin_list_matches_golden() {
        let mut pin = admin_v2::Pin::default();
        pin.id = "gate/checkout".into();
        pin.set_cause(Cause::Off);
        pin.version = 43;
        pin.by = "on-call".into();
        pin.reason = "INC\n812".into();
        pin.time_ms = NOW_MS - 7_200_000;
        pin.summary = "off".into();
        let mut environment = admin_v2::Environment::default();
        environment.project = "shop".into();
        environment.environment = "live".into();
        environment.pin_count = 1;
        environment.pins = vec![pin];
        let mut details = Details { state_version: 9, environments: vec![environment.into()] };
        let pins = details.take(|environment| &mut environment.pins);
        check(
            &Pins { is_one_environment: true, pins, environments: details.environments, state_version: 9 },
            "ID             PINNED  VERSION  BY       SINCE   REASON\n\
             gate/checkout  off     43       on-call  2h ago  INC\\n812\n",
            r#"{"pins":[{"project":"shop","environment":"live","id":"gate/checkout","cause":"off","version":43,"by":"on-call","reason":"INC\n812","time_ms":1727992800000,"emergency":false,"ends_with":null,"summary":"off","text":""}],"environments":[{"project":"shop","environment":"live","source":null,"pin_count":1,"queued_count":0,"stop_count":0}],"state_version":9}"#,
        );
    }
}
