//! `meridian queue`: the changes of flags that wait for a rollout, an approval, their time or their check.

pub(crate) mod check;
mod show;
pub(crate) mod ticket;

use std::io::{self, Write};

use clap::{Args, Subcommand};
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
    /// List the queued changes of an environment or of all, and those that were dropped in the last week
    #[command(after_help = examples!("meridian queue list shop/live", "meridian queue list"))]
    List {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: Option<EnvironmentName>,
    },
    /// Show who gets what before and after each step of a queued change
    #[command(after_help = examples!("meridian queue show shop/live 17"))]
    Show(Entry),
    /// Approve a colleague's change, with all its steps, times and overrides
    #[command(after_help = examples!("meridian queue approve shop/live 17"))]
    Approve {
        #[command(flatten)]
        entry: Entry,
        /// A remark for the audit log
        #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
        reason: Option<String>,
        #[command(flatten)]
        retry: Retry,
    },
    /// Run the check that ramps require. A pass lets a baked ramp make its next step, and a failure stops its flag
    #[command(after_help = examples!("meridian queue check shop/live errors --run './errors.sh {flag} {share}' --follow"))]
    Check(check::Check),
    /// Hold the changes that are queued now back until `meridian queue resume`. Scheduled switch-offs and the end of an `--until` still happen
    #[command(after_help = examples!("meridian queue pause shop/live --reason INC-812"))]
    Pause {
        /// The environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// The reason, for your colleagues and the audit log
        #[arg(long, value_name = "TEXT", value_parser = flags::reason)]
        reason: String,
        #[command(flatten)]
        retry: Retry,
    },
    /// Remove the queued changes with these flags or numbers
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
    /// `meridian queue list` says why each is paused. A step whose time has passed then happens immediately.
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

#[derive(Clone, Debug, Args)]
pub struct Entry {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The number of the change, from `meridian queue list`
    number: u64,
}

pub(crate) async fn run(client: &Client, command: QueueCommand, output: Output) -> Result<(), Exit> {
    match command {
        QueueCommand::List { environment } => {
            let mut details = environments::details(client, environment.as_ref(), |it| {
                it.queued_count + it.dropped_count > 0
            })
            .await?;
            let queue = details.take(|environment| &mut environment.queue);
            let dropped = details.take(|environment| &mut environment.dropped);
            output.show(&Queue { is_one_environment: environment.is_some(), queue, dropped })
        }
        QueueCommand::Show(Entry { environment, number }) => {
            output.show(&show::read(client, &environment, number).await?)
        }
        QueueCommand::Approve { entry: Entry { environment, number }, reason, retry } => {
            let after =
                amend(client, &environment, Amendment::Approve(number), or_empty(reason), &retry).await?;
            output.show(&line(after, move |it, now_ms| {
                let change = it.queue.iter().find(|change| change.number == number);
                let state = change.map(|change| format!("; it {}", ticket::state_words(change, now_ms)));
                format!("approved change {number} of {}{}", it.name(), or_empty(state))
            }))
        }
        QueueCommand::Check(asked) => check::run(client, asked, output).await,
        QueueCommand::Pause { environment, reason, retry } => {
            let after = amend(client, &environment, Amendment::PauseQueue(true), reason, &retry).await?;
            output.show(&line(after, |it, _| {
                let paused = it.queue.iter().filter(|change| change.paused).count();
                format!("{} has {}", it.name(), counted(paused, "paused change"))
            }))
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

#[derive(Serialize)]
struct Queue {
    #[serde(skip)]
    is_one_environment: bool,
    queue: Vec<Located<QueuedChange>>,
    dropped: Vec<Located<QueuedChange>>,
}

const COLUMNS: &[Column<Located<QueuedChange>>] = &[
    ("ENVIRONMENT", |row, _| format!("{}/{}", row.project, row.environment)),
    ("NUMBER", |row, _| row.item.number.to_string()),
    ("STATE", |row, now_ms| ticket::state_words(&row.item, now_ms)),
    ("BY", |row, _| row.item.by.clone()),
    ("QUEUED", |row, now_ms| age(now_ms, row.item.time_ms)),
    ("CHANGE", |row, _| row.item.message.clone()),
];

impl View for Queue {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        if self.queue.is_empty() {
            writeln!(to, "no change is queued")?;
        } else {
            write_table(&COLUMNS[usize::from(self.is_one_environment)..], &self.queue, now_ms, to)?;
        }
        for (verb, rows) in [("paused", &self.queue), ("dropped", &self.dropped)] {
            for Located { project, environment, item } in rows {
                let Some((why, halted_ms)) = item.why.as_ref().zip(item.halted_ms) else { continue };
                let QueuedChange { number, by, message, .. } = item;
                let when = age(now_ms, halted_ms);
                let text = format!(
                    "{project}/{environment} {number} ({message}, by {by}) was {verb} {when}, because {why}"
                );
                writeln!(to, "{}", clean(&text))?;
            }
        }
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
