//! `meridian pin`.

use std::io::{self, Write};

use clap::{Subcommand, ValueEnum};
use meridian_api::views::Pin;
use meridian_client::Client;
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::admin_v2::{self, PinMode};
use meridian_client::proto::formats::PINS_STATE_VERSION;
use serde::Serialize;

use super::environments::{self, Environment, Located, Selected, amend};
use crate::error::CommandError;
use crate::exit::examples;
use crate::flags::{self, Retry, or_empty};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{age, clean, counted};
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
    #[command(after_help = examples!(
        "meridian pin remove shop/live checkout --reason 'INC-812 is closed'",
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
    /// Choose whether pins block a publish or a rollback, or only warn. Needs an admin
    #[command(after_help = examples!("meridian pin mode strict shop/live", "meridian pin mode warn --all"))]
    Mode {
        /// What a pin does to a write that would undo its change
        mode: Mode,
        /// The environment
        #[arg(value_name = "PROJECT/ENV", required_unless_present = "all")]
        environment: Option<EnvironmentName>,
        /// All environments that exist now. A later one begins in the default mode
        #[arg(long, conflicts_with_all = ["environment", "request_id"])]
        all: bool,
        /// The reason, for the audit log
        #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
        reason: Option<String>,
        #[command(flatten)]
        retry: Retry,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Every pin blocks it
    Strict,
    /// Someone else's emergency change blocks it, and other pins warn
    Default,
    /// Pins only warn
    Warn,
}

impl From<Mode> for PinMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Strict => Self::Strict,
            Mode::Default => Self::Unspecified,
            Mode::Warn => Self::Warn,
        }
    }
}

impl From<PinMode> for Mode {
    fn from(mode: PinMode) -> Self {
        match mode {
            PinMode::Strict => Self::Strict,
            PinMode::Warn => Self::Warn,
            _ => Self::Default,
        }
    }
}

pub(crate) async fn run(client: &Client, command: PinCommand, output: Output) -> Result<(), Exit> {
    match command {
        PinCommand::List { environment } => {
            let has_news =
                |it: &admin_v2::Environment| it.pin_count > 0 || it.pin_mode() != PinMode::Unspecified;
            let mut details = environments::details(client, environment.as_ref(), has_news).await?;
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
        PinCommand::Mode { mode, environment, all: _, reason, retry } => {
            let names = match environment {
                Some(environment) => vec![environment],
                None => all_environments(client).await?,
            };
            for at in names {
                let amendment = Amendment::SetPinMode(PinMode::from(mode).into());
                let after = amend(client, &at, amendment, or_empty(reason.as_ref()), &retry).await?;
                // A closed stdout must not leave the other environments in their old mode.
                let _ = output.show(&line(after, |it, _| mode_line(it)));
            }
            Ok(())
        }
    }
}

async fn all_environments(client: &Client) -> Result<Vec<EnvironmentName>, CommandError> {
    let mut names = Vec::new();
    for project in client.projects().await? {
        for environment in project.environments {
            let name = format!("{}/{}", project.name, environment.name).parse::<EnvironmentName>();
            names.push(name.map_err(|error| CommandError::local(error.to_string()))?);
        }
    }
    Ok(names)
}

fn mode_line(environment: &Environment) -> String {
    let mode = match environment.pin_mode {
        Mode::Strict => "strict: each pin blocks a write that would undo its change",
        Mode::Default => "default: someone else's emergency change blocks a write, and other pins warn",
        Mode::Warn => "warn: pins only warn",
    };
    format!("{} is in the pin mode {mode}", environment.name())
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
        if self.state_version < PINS_STATE_VERSION {
            return writeln!(to, "pins are off: `meridian upgrade finish` turns them on");
        }
        if self.pins.is_empty() {
            writeln!(to, "no pins")?;
        } else {
            write_table(&COLUMNS[usize::from(self.is_one_environment)..], &self.pins, now_ms, to)?;
        }
        let mut unusual = self.environments.iter().filter(|it| it.pin_mode != Mode::Default);
        unusual.try_for_each(|environment| writeln!(to, "{}", clean(&mode_line(environment))))
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin_v2::Cause;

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
        environment.set_pin_mode(PinMode::Warn);
        environment.pin_count = 1;
        environment.pins = vec![pin];
        let mut details = Details { state_version: 4, environments: vec![environment.into()] };
        let pins = details.take(|environment| &mut environment.pins);
        check(
            &Pins { is_one_environment: true, pins, environments: details.environments, state_version: 4 },
            "ID             PINNED  VERSION  BY       SINCE   REASON\n\
             gate/checkout  off     43       on-call  2h ago  INC\\n812\n\
             shop/live is in the pin mode warn: pins only warn\n",
            r#"{"pins":[{"project":"shop","environment":"live","id":"gate/checkout","cause":"off","version":43,"by":"on-call","reason":"INC\n812","time_ms":1727992800000,"emergency":false,"ends_with":null,"summary":"off","text":""}],"environments":[{"project":"shop","environment":"live","source":null,"pin_mode":"warn","pin_count":1,"queued_count":0}],"state_version":4}"#,
        );
    }
}
