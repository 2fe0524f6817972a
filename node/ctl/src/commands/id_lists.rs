//! `meridian list`: the ID lists of an environment.

pub(super) mod difference;

use std::io::{self, Write};

use clap::{Args, Subcommand};
use meridian_api::views::FindingView;
use meridian_client::proto::admin::{GetIdListRequest, IdList, IdListChanged, ListIdListsRequest};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{ListChange, Options, WriteResponse};
use meridian_client::{Accept, Client};
use serde::Serialize;

use super::write::{self, PinArgs};
use crate::error::CommandError;
use crate::exit::examples;
use crate::findings;
use crate::flags::Retry;
use crate::id_file::{self, IdFile};
use crate::names::{EnvironmentName, Name};
use crate::output::{Exit, Output};
use crate::table::Column;
use crate::text::{age, clean};
use crate::view::{self, View};
use difference::{Difference, ListName, Summary};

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
        #[command(flatten)]
        pins: PinArgs,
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
        reason: Reason,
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
    /// A file with one id per line, a CSV file with a heading, or - for stdin
    #[arg(value_name = "FILE|-", default_value = "-")]
    pub file: String,
    /// The heading of the file's column of ids [default: the only one with a name such as user_id]
    #[arg(long, value_name = "NAME")]
    pub column: Option<String>,
    /// A message for the audit log
    #[arg(long, short, default_value = "", hide_default_value = true)]
    pub message: String,
    #[command(flatten)]
    pub reason: Reason,
}

#[derive(Clone, Debug, Args)]
pub struct Reason {
    /// Why an admin changes the list without an approval, which is recorded in the audit log
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub reason: String,
}

#[derive(Clone, Debug, Args)]
pub struct Removal {
    /// Allow a change that is refused by default. `removed` allows the removal of more than half of a list
    #[arg(long, value_name = "WHAT", value_parser = ["removed"])]
    pub accept: Option<String>,
}

pub(crate) async fn run(client: &Client, command: ListCommand, output: Output) -> Result<(), Exit> {
    match command {
        ListCommand::Add { ids: Ids { list, file, column, message, reason }, retry } => {
            let file = shown(id_file::read(&file, column.as_deref())?.filled()?, output);
            let mut change = ListChange::default();
            change.added = file.ids.to_bytes();
            output.show(
                &list.write(client, change, options(message, reason, None), &retry).await?.of(file, output),
            )
        }
        ListCommand::Remove { ids: Ids { list, file, column, message, reason }, removal, retry } => {
            let file = shown(id_file::read(&file, column.as_deref())?.filled()?, output);
            let mut change = ListChange::default();
            change.removed = file.ids.to_bytes();
            let mut changed =
                list.write(client, change, options(message, reason, Some(removal)), &retry).await?;
            if changed.removed == 0 {
                let message =
                    "the list has none of these ids: check their spelling, and the name of the list";
                changed.warnings.push(file.warning("id-list/none-removed", message.to_owned()).into());
            }
            output.show(&changed.of(file, output))
        }
        ListCommand::Set { ids: Ids { list, file, column, message, reason }, removal, pins } => {
            let file = id_file::read(&file, column.as_deref())?;
            let file = shown(if removal.accept.is_some() { file } else { file.filled()? }, output);
            let difference = Difference::of(client, list.name(), &file.ids).await?;
            let mut options = options(message, reason, Some(removal));
            pins.add_to(&mut options, None);
            let response = write::send(client, difference.request(options)?).await?;
            output.show(&Changed::of_difference(&difference.summary, response).of(file, output))
        }
        ListCommand::Show { environment } => output.show(&show(client, environment).await?),
        ListCommand::Check { list, ids } => output.show(&check(client, list.name(), ids).await?),
        ListCommand::Delete { list, removal, reason, retry } => {
            let mut change = ListChange::default();
            change.delete = true;
            let deleted =
                list.write(client, change, options(String::new(), reason, Some(removal)), &retry).await?;
            output.show(&Changed { is_deleted: true, ..deleted })
        }
    }
}

/// Shows how the file is read before the change, because a misread file also explains a refusal.
fn shown(file: IdFile, output: Output) -> IdFile {
    output.note(&clean(&file.summary()));
    file.warnings.iter().for_each(|warning| output.note(&findings::line(&warning.clone().into())));
    file
}

fn options(message: String, Reason { reason }: Reason, removal: Option<Removal>) -> Options {
    let accepted = removal.and_then(|removal| removal.accept);
    let mut options = Options::default();
    options.message = message;
    options.reason = reason;
    options.accept.extend(accepted.map(|_| Accept::Removal.as_str().to_owned()));
    options
}

impl List {
    fn name(&self) -> ListName {
        ListName::new(&self.environment, self.name.as_str())
    }

    async fn write(
        &self,
        client: &Client,
        mut change: ListChange,
        options: Options,
        retry: &Retry,
    ) -> Result<Changed, CommandError> {
        change.name = self.name.as_str().to_owned();
        let request = write::request(&self.environment, What::List(change), options, retry);
        Ok(Changed::new(self.name(), client.write(request).await?))
    }
}

#[derive(Serialize)]
pub(super) struct Changed {
    #[serde(flatten)]
    list: ListName,
    added: u64,
    removed: u64,
    ids: u64,
    created: bool,
    revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    first_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    last_id: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<FindingView>,
    #[serde(skip)]
    is_deleted: bool,
}

impl Changed {
    fn new(list: ListName, response: WriteResponse) -> Self {
        let IdListChanged { added, removed, ids, created, revision } = response.list.unwrap_or_default();
        let warnings = response.warnings.into_iter().map(FindingView::from).collect();
        Self {
            list,
            added,
            removed,
            ids,
            created,
            revision,
            first_id: None,
            last_id: None,
            warnings,
            is_deleted: false,
        }
    }

    /// The list stays as it is if it differs from its file only in pinned ids.
    pub(super) fn of_difference(summary: &Summary, mut response: WriteResponse) -> Self {
        let ids = summary.ids_now.unwrap_or(0) as u64;
        response.list.get_or_insert(IdListChanged { ids, ..IdListChanged::default() });
        Self::new(summary.list.clone(), response)
    }

    /// Adds to the JSON what [`read`] has already shown as text.
    fn of(mut self, file: IdFile, output: Output) -> Self {
        if !output.is_text() {
            self.first_id = file.first;
            self.last_id = file.last;
            self.warnings.extend(file.warnings.into_iter().map(FindingView::from));
        }
        self
    }
}

impl View for Changed {
    fn text(&self, _now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Self { list, added, removed, ids, .. } = self;
        if self.is_deleted {
            writeln!(to, "deleted {list}: {removed} removed")?;
        } else {
            let created = if self.created { "created " } else { "" };
            writeln!(to, "{created}{list}: {added} added, {removed} removed, {ids} in the list")?;
        }
        findings::write(self.warnings.iter(), to)
    }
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
