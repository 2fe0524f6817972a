//! `meridian context`: named clusters. These commands contact no node.

use std::path::PathBuf;

use clap::Subcommand;
use meridian_client::Error;
use serde::Serialize;

use crate::connection::absolute;
use crate::context::{Context, ContextName, Contexts};
use crate::exit::examples;
use crate::global::Global;
use crate::output::{Exit, Output};
use crate::table::Column;
use crate::view::{line, list};

#[derive(Clone, Debug, Subcommand)]
pub enum ContextCommand {
    /// Create or replace a context from the connection options, without selecting it
    ///
    /// Keeps the endpoints, the TLS options and the path of --token-file. A token from --token or MERIDIAN_TOKEN
    /// goes into a file that only you can read.
    #[command(after_help = examples!(
        "meridian context set prod --endpoints https://10.0.0.1:7400 --ca ca.pem --token-file prod.token",
        "meridian context set prod --endpoints https://10.0.0.1:7400 --token-command 'pass show meridian/prod'"
    ))]
    Set {
        /// The context's name
        name: ContextName,
        /// A shell command that prints the token. It runs for each command, and again when a node denies the token
        #[arg(long, value_name = "COMMAND", value_parser = clap::builder::NonEmptyStringValueParser::new())]
        token_command: Option<String>,
    },
    /// Select the context for commands that name neither a context nor endpoints
    #[command(after_help = examples!("meridian context use prod", "meridian context use --none"))]
    Use {
        /// The context's name
        #[arg(required_unless_present = "none")]
        name: Option<ContextName>,
        /// Select no context
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// List the contexts, without their tokens
    #[command(after_help = examples!("meridian context list"))]
    List,
    /// Remove a context, and the token that it stores. The token stays valid
    #[command(after_help = examples!("meridian context remove prod"))]
    Remove {
        /// The context's name
        name: ContextName,
    },
}

pub(crate) fn run(global: &Global, command: ContextCommand, output: Output) -> Result<(), Exit> {
    let contexts = Contexts::of_user()?;
    match command {
        ContextCommand::Set { name, token_command } => {
            let token_file = absolute(&global.token_file)?;
            let context = Context { token_file, token_command, ..global.to_context()? };
            let given = global.given_token()?;
            let token = if context.token_source().is_none() { given } else { None };
            let stored = contexts.store(&name, context, token.as_ref())?;
            let row = Row::new(&contexts, &name, stored);
            output.show(&line(row, |row, _| {
                format!(
                    "context {} has the endpoints {}; token: {}",
                    row.name,
                    row.endpoints.join(","),
                    row.token()
                )
            }))?;
            output.note(&format!(
                "add `--context {name}` to a command, or select it: meridian context use {name}"
            ));
            Ok(())
        }
        ContextCommand::Use { name, none: _ } => {
            contexts.select(name.as_ref())?;
            if name.is_some() && global.names_endpoints() {
                output.warn("MERIDIAN_ENDPOINTS turns off the selected context: unset it");
            } else if name.is_some() && global.given_token()?.is_some() {
                output.warn("MERIDIAN_TOKEN goes to this cluster instead of the context's token: unset it");
            }
            let selected = Selected { selected: name.as_ref().map(ContextName::to_string) };
            output.show(&line(selected, |it, _| match &it.selected {
                Some(name) => format!("context {name} is selected"),
                None => "no context is selected".to_owned(),
            }))
        }
        ContextCommand::List => output.show(&list("contexts", rows(&contexts, output)?, COLUMNS)),
        ContextCommand::Remove { name } => {
            contexts.remove(&name)?;
            output.show(&line(Removed { removed: name.to_string() }, |it, _| {
                format!("removed context {}", it.removed)
            }))
        }
    }
}

fn rows(contexts: &Contexts, output: Output) -> Result<Vec<Row>, Error> {
    let row = |name: &ContextName| {
        let context = contexts.load(name).inspect_err(|error| output.warn(&error.to_string()));
        context.ok().map(|context| Row::new(contexts, name, context))
    };
    Ok(contexts.names()?.iter().filter_map(row).collect())
}

#[derive(Serialize)]
struct Row {
    name: String,
    selected: bool,
    file: String,
    endpoints: Vec<String>,
    ca: Option<String>,
    token_file: Option<String>,
    token_command: Option<String>,
}

#[derive(Serialize)]
struct Selected {
    selected: Option<String>,
}

#[derive(Serialize)]
struct Removed {
    removed: String,
}

const COLUMNS: &[Column<Row>] = &[
    ("NAME", |row, _| row.name.clone()),
    ("SELECTED", |row, _| if row.selected { "yes" } else { "-" }.to_owned()),
    ("ENDPOINTS", |row, _| row.endpoints.join(",")),
    ("TOKEN", |row, _| row.token()),
];

impl Row {
    fn new(contexts: &Contexts, name: &ContextName, context: Context) -> Self {
        let shown = |path: PathBuf| path.display().to_string();
        Self {
            name: name.to_string(),
            selected: contexts.selected().is_ok_and(|selected| selected.as_ref() == Some(name)),
            file: shown(contexts.file(name)),
            endpoints: context.endpoints,
            ca: context.ca.map(shown),
            token_file: context.token_file.map(shown),
            token_command: context.token_command,
        }
    }

    fn token(&self) -> String {
        let command = self.token_command.as_ref().map(|command| format!("$({command})"));
        self.token_file.clone().or(command).unwrap_or_else(|| "none".to_owned())
    }
}
