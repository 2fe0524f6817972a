//! `meridian object`, also called `meridian flag`.

pub(crate) mod change;
mod file;
pub(crate) mod questions;

use clap::{Args, Subcommand};
use meridian_client::Client;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin::{ChangeObjectsRequest, ObjectChange};

use crate::exit::examples;
use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};

#[derive(Clone, Debug, Subcommand)]
pub enum ObjectCommand {
    /// List the gates, configs, flags and other objects of an environment
    #[command(after_help = examples!("meridian flag list shop/live --contains check", "meridian flag list shop/live --off"))]
    List(questions::List),
    /// Print objects with the version that they are from, as a file for `set`
    #[command(after_help = examples!("meridian object get shop/live checkout > checkout.json"))]
    Get(questions::Get),
    /// Show what refers to an object, and what it refers to
    #[command(after_help = examples!("meridian object refs shop/live segment:staff --indirect", "meridian object refs shop/live target/web"))]
    Refs(questions::Refs),
    /// List the versions that changed an object, newest first
    #[command(after_help = examples!("meridian flag history shop/live checkout"))]
    History {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// TYPE/NAME, or a NAME that only one object has
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        id: String,
        /// Maximum number of versions
        #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        limit: u32,
    },
    /// Add, replace or delete the objects in a file, in one release
    ///
    /// The file is a JSON object with an id for each key; null deletes. If it has a "version", the command exits
    /// with 4 when one of its objects has changed since.
    #[command(after_help = examples!(
        "meridian object set shop/live checkout.json",
        r#"echo '{"config/limits": {"defaultValue": {"mb": 30}}}' | meridian object set shop/live - --merge"#
    ))]
    Set {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The objects, or - for stdin
        #[arg(value_name = "FILE|-")]
        file: String,
        /// Change only the given fields (JSON merge patch, RFC 7396)
        #[arg(long)]
        merge: bool,
        /// The format of the environment's first release
        #[arg(long, value_parser = crate::format::parser())]
        format: Option<DocumentFormat>,
        #[command(flatten)]
        terms: change::Terms,
    },
    /// Switch objects on
    #[command(after_help = examples!(
        "meridian flag enable shop/live checkout new_search",
        "meridian flag enable shop/live banner --queue --wait"
    ))]
    Enable(Named),
    /// Switch objects off
    #[command(after_help = examples!(
        "meridian flag disable shop/live checkout --message 'cart is slow'",
        "meridian flag disable shop/live checkout --now --reason 'INC-812: charges twice'"
    ))]
    Disable(Named),
    /// Delete objects that no remaining object refers to
    #[command(after_help = examples!("meridian flag delete shop/live old_banner --dry-run"))]
    Delete(Named),
    /// Put objects back as an old version has them, and leave all others as they are
    #[command(after_help = examples!("meridian object rollback shop/live checkout --to 41"))]
    Rollback {
        #[command(flatten)]
        named: Named,
        /// The old version. An object that it lacks is deleted
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
        to: u64,
    },
}

#[derive(Clone, Debug, Args)]
pub struct Named {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// TYPE/NAME, or a NAME that only one object has
    #[arg(value_name = "ID", required = true)]
    ids: Vec<String>,
    #[command(flatten)]
    terms: change::Terms,
}

pub(crate) async fn run(client: &Client, command: ObjectCommand, output: Output) -> Result<(), Exit> {
    let (Named { environment, ids, terms }, change) = match command {
        ObjectCommand::List(list) => return questions::list(client, list, output).await,
        ObjectCommand::Get(get) => return questions::get(client, get, output).await,
        ObjectCommand::Refs(refs) => return questions::refs(client, refs, output).await,
        ObjectCommand::History { environment, id, limit } => {
            return super::history::of_object(client, &environment, id, limit, output).await;
        }
        ObjectCommand::Set { environment, file, merge, format, terms } => {
            let format = format.map_or(0, DocumentFormat::number);
            let request = ChangeObjectsRequest {
                format,
                ..file::read(&file, if merge { Change::Merge } else { Change::Put })?
            };
            return change::send(client, &environment, request, terms, output).await;
        }
        ObjectCommand::Enable(named) => (named, Change::Enabled(true)),
        ObjectCommand::Disable(named) => (named, Change::Enabled(false)),
        ObjectCommand::Delete(named) => (named, Change::Delete(true)),
        ObjectCommand::Rollback { named, to } => (named, Change::AsInVersion(to)),
    };
    let changes = ids.into_iter().map(|id| ObjectChange { id, change: Some(change.clone()) }).collect();
    change::send(client, &environment, ChangeObjectsRequest { changes, ..Default::default() }, terms, output)
        .await
}
