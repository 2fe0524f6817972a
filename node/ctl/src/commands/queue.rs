//! `meridian queue`: the changes of objects that wait for a rollout.

pub(crate) mod ticket;

use std::io::{self, Write};

use clap::Subcommand;
use meridian_api::views::QueuedChange;
use meridian_client::Client;
use meridian_client::proto::admin_v2::amend_request::Amendment;
use serde::Serialize;

use super::environments::{self, Located, Selected, amend};
use crate::exit::examples;
use crate::flags::{self, Retry, or_empty};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{age, clean, counted};
use crate::view::{View, line};

#[derive(Clone, Debug, Subcommand)]
pub enum QueueCommand {
    /// List the queued changes of an environment, or of all
    #[command(after_help = examples!("meridian queue list shop/live", "meridian queue list"))]
    List {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: Option<EnvironmentName>,
    },
    /// Remove the queued changes of these flags
    #[command(after_help = examples!("meridian queue remove shop/live banner", "meridian queue remove shop/live --all"))]
    Remove {
        #[command(flatten)]
        selected: Selected,
        /// The reason, for the audit log
        #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
        reason: Option<String>,
        #[command(flatten)]
        retry: Retry,
    },
    /// Resume the changes that are paused
    ///
    /// A change is paused if the rollout that it waited for did not finish, or if the cluster was restored.
    #[command(after_help = examples!("meridian queue resume shop/live"))]
    Resume {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The reason, for the audit log
        #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
        reason: Option<String>,
        #[command(flatten)]
        retry: Retry,
    },
}

pub(crate) async fn run(client: &Client, command: QueueCommand, output: Output) -> Result<(), Exit> {
    match command {
        QueueCommand::List { environment } => {
            let mut details =
                environments::details(client, environment.as_ref(), |it| it.queued_count > 0).await?;
            let queue = details.take(|environment| &mut environment.queue);
            output.show(&Queue { is_one_environment: environment.is_some(), queue })
        }
        QueueCommand::Remove { selected, reason, retry } => {
            let amendment = Amendment::RemoveQueued(selected.selection());
            let after = amend(client, &selected.environment, amendment, or_empty(reason), &retry).await?;
            output.show(&line(after, |it, _| {
                format!("{} has {} left", it.name(), counted(it.queued_count, "queued change"))
            }))
        }
        QueueCommand::Resume { environment, reason, retry } => {
            let after =
                amend(client, &environment, Amendment::ResumeQueue(true), or_empty(reason), &retry).await?;
            output.show(&line(after, |it, _| {
                format!("the queue of {} continues, with {}", it.name(), counted(it.queued_count, "change"))
            }))
        }
    }
}

/// Follows a write that can end a rollout early, because that pauses the queue.
pub(super) async fn note_if_paused(client: &Client, at: &EnvironmentName, output: Output) {
    let Ok(mut details) = environments::details(client, Some(at), |_| true).await else { return };
    let queue = details.take(|environment| &mut environment.queue);
    let paused: Vec<_> =
        queue.iter().filter(|it| it.item.paused).map(|it| it.item.message.as_str()).collect();
    if !paused.is_empty() {
        const MAX_NAMED: usize = 3;
        let more = if paused.len() > MAX_NAMED { "; …" } else { "" };
        output.note(&format!(
            "the queue is paused with {} ({}{more}): `meridian queue list {at}` shows it, and `meridian queue \
             resume {at}` lets it continue",
            counted(paused.len(), "change"),
            clean(&paused[..paused.len().min(MAX_NAMED)].join("; "))
        ));
    }
}

#[derive(Serialize)]
struct Queue {
    #[serde(skip)]
    is_one_environment: bool,
    queue: Vec<Located<QueuedChange>>,
}

const COLUMNS: &[Column<Located<QueuedChange>>] = &[
    ("ENVIRONMENT", |row, _| format!("{}/{}", row.project, row.environment)),
    ("STATE", |row, _| if row.item.paused { "paused" } else { "waits" }.to_owned()),
    ("BY", |row, _| row.item.by.clone()),
    ("QUEUED", |row, now_ms| age(now_ms, row.item.time_ms)),
    ("CHANGE", |row, _| row.item.message.clone()),
];

impl View for Queue {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if self.queue.is_empty() {
            return writeln!(to, "no change is queued");
        }
        write_table(&COLUMNS[usize::from(self.is_one_environment)..], &self.queue, now_ms, to)?;
        if let Some(row) = self.queue.iter().find(|row| row.item.paused) {
            let at = format!("{}/{}", row.project, row.environment);
            writeln!(
                to,
                "a paused change waits for `meridian queue resume {at}` or `meridian queue remove {at} OBJECT`"
            )?;
        }
        Ok(())
    }
}
