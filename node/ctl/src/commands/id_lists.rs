//! `meridian list`: the ID lists of an environment.

pub(super) mod difference;

use clap::{Args, Subcommand};
use meridian_client::Client;
use meridian_client::proto::admin::{
    ChangeIdListRequest, DeleteIdListRequest, GetIdListRequest, IdList, IdListChanged, ListIdListsRequest,
};
use serde::Serialize;

use crate::error::CommandError;
use crate::exit::examples;
use crate::flags::Retry;
use crate::id_file;
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::table::Column;
use crate::text::age;
use crate::view::{self, View};
use difference::{Difference, ListName};

#[derive(Clone, Debug, Subcommand)]
pub enum ListCommand {
    /// Add ids to a list, and create the list if it is missing
    #[command(after_help = examples!(
        "meridian list add shop/production beta_users ids.txt",
        "echo user-7 | meridian list add shop/production beta_users"
    ))]
    Add {
        #[command(flatten)]
        ids: Ids,
        #[command(flatten)]
        retry: Retry,
    },
    /// Remove ids from a list
    #[command(after_help = examples!("echo user-7 | meridian list remove shop/production beta_users"))]
    Remove {
        #[command(flatten)]
        ids: Ids,
        #[command(flatten)]
        removal: Removal,
        #[command(flatten)]
        retry: Retry,
    },
    /// Make a list hold exactly these ids. Only the difference is sent
    #[command(after_help = examples!("meridian list set shop/production beta_users ids.txt"))]
    Set {
        #[command(flatten)]
        ids: Ids,
        #[command(flatten)]
        removal: Removal,
    },
    /// Show the lists of an environment
    #[command(after_help = examples!("meridian list show shop/production"))]
    Show {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
    },
    /// Show whether ids are in a list
    #[command(after_help = examples!("meridian list check shop/production beta_users user-7 user-8"))]
    Check {
        #[command(flatten)]
        list: List,
        /// The ids to look up
        #[arg(value_name = "ID", required = true)]
        ids: Vec<String>,
    },
    /// Delete a list
    ///
    /// A running `statsig-node` keeps the ids of a deleted list, so remove the rules that name the list first.
    #[command(after_help = examples!("meridian list delete shop/production beta_users --accept removed"))]
    Delete {
        #[command(flatten)]
        list: List,
        #[command(flatten)]
        removal: Removal,
        #[command(flatten)]
        retry: Retry,
    },
}

#[derive(Clone, Debug, Args)]
pub struct List {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    pub environment: EnvironmentName,
    /// The list, as rules name it
    pub name: Name,
}

#[derive(Clone, Debug, Args)]
pub struct Ids {
    #[command(flatten)]
    pub list: List,
    /// A file with one id per line, or - for stdin
    #[arg(value_name = "FILE|-", default_value = "-")]
    pub file: String,
    /// A message for the audit log
    #[arg(long, default_value = "", hide_default_value = true)]
    pub message: String,
}

#[derive(Clone, Debug, Args)]
pub struct Removal {
    /// Allow a change that is refused by default. `removed` allows the removal of more than half of a list
    #[arg(long, value_name = "WHAT", value_parser = [clap::builder::PossibleValue::new("removed").alias("removal")])]
    pub accept: Option<String>,
}

pub(crate) async fn run(client: &Client, command: ListCommand, output: Output) -> Result<(), Exit> {
    match command {
        ListCommand::Add { ids: Ids { list, file, message }, retry } => {
            let (list, added) = (list.name(), id_file::read(&file)?.to_bytes());
            let request = ChangeIdListRequest { added, message, request_id: retry.id(), ..list.change() };
            output.show(&changed(list, client.change_id_list(request).await?))
        }
        ListCommand::Remove { ids: Ids { list, file, message }, removal, retry } => {
            let (list, removed) = (list.name(), id_file::read(&file)?.to_bytes());
            let (accept_removal, request_id) = (removal.accept.is_some(), retry.id());
            let request =
                ChangeIdListRequest { removed, accept_removal, message, request_id, ..list.change() };
            output.show(&changed(list, client.change_id_list(request).await?))
        }
        ListCommand::Set { ids: Ids { list, file, message }, removal } => {
            let difference = Difference::of(client, list.name(), &id_file::read(&file)?).await?;
            let applied = difference.apply(client, &message, removal.accept.is_some()).await?;
            output.show(&changed(difference.summary.list, applied))
        }
        ListCommand::Show { environment } => output.show(&show(client, environment).await?),
        ListCommand::Check { list, ids } => output.show(&check(client, list.name(), ids).await?),
        ListCommand::Delete { list, removal, retry } => {
            let ListName { project, environment, name } = list.name();
            let (accept_removal, request_id) = (removal.accept.is_some(), retry.id());
            let request = DeleteIdListRequest { project, environment, name, accept_removal, request_id };
            let deleted = Changed::new(list.name(), client.delete_id_list(request).await?);
            output.show(&view::line(deleted, |it, _| format!("deleted {}: {} removed", it.list, it.removed)))
        }
    }
}

impl List {
    fn name(&self) -> ListName {
        ListName::new(&self.environment, self.name.as_str())
    }
}

#[derive(Serialize)]
struct Changed {
    #[serde(flatten)]
    list: ListName,
    added: u64,
    removed: u64,
    ids: u64,
    created: bool,
    revision: u64,
}

impl Changed {
    fn new(list: ListName, IdListChanged { added, removed, ids, created, revision }: IdListChanged) -> Self {
        Self { list, added, removed, ids, created, revision }
    }
}

pub(super) fn changed(list: ListName, effect: IdListChanged) -> impl View {
    view::line(Changed::new(list, effect), |Changed { list, added, removed, ids, created, .. }, _| {
        let created = if *created { "created " } else { "" };
        format!("{created}{list}: {added} added, {removed} removed, {ids} in the list")
    })
}

async fn show(client: &Client, environment: EnvironmentName) -> Result<impl View, CommandError> {
    #[derive(Serialize)]
    struct Shown {
        name: String,
        ids: u64,
        changed_at_ms: u64,
    }
    const COLUMNS: &[Column<Shown>] = &[
        ("NAME", |list, _| list.name.clone()),
        ("IDS", |list, _| list.ids.to_string()),
        ("CHANGED", |list, now_ms| age(now_ms, list.changed_at_ms)),
    ];
    let (project, environment) = environment.parts();
    let lists = client.id_lists(ListIdListsRequest { project, environment }).await?.into_iter();
    let lists = lists.map(|IdList { name, ids, changed_at_ms, .. }| Shown { name, ids, changed_at_ms });
    Ok(view::list("lists", lists.collect(), COLUMNS))
}

async fn check(client: &Client, list: ListName, ids: Vec<String>) -> Result<impl View, CommandError> {
    #[derive(Serialize)]
    struct Checked {
        id: String,
        listed: bool,
    }
    const COLUMNS: &[Column<Checked>] = &[
        ("ID", |checked, _| checked.id.clone()),
        ("LISTED", |checked, _| if checked.listed { "yes" } else { "no" }.to_owned()),
    ];
    let ListName { project, environment, name } = list;
    let listed = client.id_list(GetIdListRequest { project, environment, name }).await?;
    let checked = ids.into_iter().map(|id| Checked { listed: listed.contains(&id), id });
    Ok(view::list("ids", checked.collect(), COLUMNS))
}
