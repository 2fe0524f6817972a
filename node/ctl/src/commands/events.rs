//! `meridian events`: the live events of a project, and their counts.

use std::io::{self, Write};
use std::pin::pin;
use std::time::Duration;

use clap::Subcommand;
use meridian_api::views::LiveEvent;
use meridian_client::Client;
use meridian_client::proto::admin::{self, EventCount, TailEventsResponse};
use meridian_client::proto::text::{pad, utc};
use serde::Serialize;

use crate::error::{CommandError, Kind};
use crate::exit::examples;
use crate::names::Name;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{age, clean};
use crate::view::View;

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Subcommand)]
pub enum EventsCommand {
    /// Show the last 50 events of a project, oldest first
    ///
    /// Includes changes by users and pipelines, accepted and rejected clients, exposures and custom events, from all
    /// nodes. SDKs send events if their `log_event_url` is /v1/log_event on a node's HTTP listener. Events that arrive
    /// too fast are only counted: see `meridian events count`.
    #[command(after_help = examples!(
        "meridian events tail shop",
        "meridian events tail shop --follow",
        "meridian events tail shop --follow --output json | jq 'select(.kind == \"exposure\")'"
    ))]
    Tail {
        /// The project
        #[arg(value_name = "PROJECT")]
        project: Name,
        /// Keep printing new events until interrupted
        #[arg(long, short)]
        follow: bool,
    },
    /// Count the events that SDKs sent, by name, and how many users and SDKs they came from
    ///
    /// Sums the counts of all nodes. The numbers of users and SDKs are estimates, within 2 %.
    #[command(after_help = examples!("meridian events count shop"))]
    Count {
        /// The project
        #[arg(value_name = "PROJECT")]
        project: Name,
    },
}

pub(crate) async fn run(client: &Client, command: EventsCommand, output: Output) -> Result<(), Exit> {
    match command {
        EventsCommand::Tail { project, follow } => tail(client, project.as_str(), follow, output).await,
        EventsCommand::Count { project } => {
            let counts = client.live_events(project.as_str()).next().await?.counts;
            // The first message lacks the counts only if the token may not read them.
            let counts = counts.ok_or_else(|| {
                let message =
                    format!("this takes a reader of all of {project}, because counts cover all environments");
                let hint =
                    format!("`meridian events tail {project}` shows the events that this token may read");
                CommandError::new(Kind::NotAllowed, message).hint(hint)
            })?;
            output.show(&EventCounts::from(counts))
        }
    }
}

async fn tail(client: &Client, project: &str, follow: bool, output: Output) -> Result<(), Exit> {
    let mut events = client.live_events(project);
    show(events.next().await?, output)?;
    if !follow {
        return Ok(());
    }
    let mut interrupted = pin!(tokio::signal::ctrl_c());
    loop {
        let next = tokio::select! {
            Ok(()) = &mut interrupted => return Ok(()),
            next = events.next() => next,
        };
        match next {
            Ok(message) => show(message, output)?,
            Err(error) if error.is_retryable() => {
                output.note(&format!("no events for now: {error}"));
                tokio::select! {
                    Ok(()) = &mut interrupted => return Ok(()),
                    () = tokio::time::sleep(RETRY_INTERVAL) => {}
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn show(message: TailEventsResponse, output: Output) -> Result<(), Exit> {
    if message.skipped > 0 {
        output.note(&format!("{} more arrived too quickly to list and are only counted", message.skipped));
    }
    message.events.into_iter().try_for_each(|event| output.show(&LiveEvent::from(event)))
}

impl View for LiveEvent {
    /// Uses fixed widths, because lines are printed as they arrive.
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let when = moment(now_ms, self.time_ms);
        let node = self.node.map_or_else(|| "-".to_owned(), |node| format!("node {node}"));
        let environment = if self.environment.is_empty() { "-" } else { &self.environment };
        let Self { kind, name, who, detail, .. } = self;
        let (name, who) = (pad(&clean(name), 20), pad(&clean(who), 16));
        let line = format!("{when:<12}  {node:<6}  {kind:<8}  {environment:<12}  {name}  {who}  {detail}");
        writeln!(to, "{}", clean(line.trim_end()))
    }
}

/// The time of day in UTC, or the age after a day.
fn moment(now_ms: u64, then_ms: u64) -> String {
    const DAY_MS: u64 = 86_400_000;
    if now_ms.saturating_sub(then_ms) >= DAY_MS {
        return age(now_ms, then_ms);
    }
    format!("{} UTC", utc(then_ms).time())
}

#[derive(Serialize)]
pub(crate) struct EventCounts {
    /// Most frequent first.
    events: Vec<EventCount>,
    /// Events with further names.
    others: u64,
    users: u64,
    sdk_instances: u64,
    /// Null if no SDK has sent an event.
    since_ms: Option<u64>,
    /// Nodes that did not answer.
    missing_nodes: Vec<u64>,
}

impl From<admin::EventCounts> for EventCounts {
    fn from(counts: admin::EventCounts) -> Self {
        let admin::EventCounts { names, others, sdk_instances, users, since_ms, missing_nodes } = counts;
        let since_ms = Some(since_ms).filter(|since_ms| *since_ms > 0);
        Self { events: names, others, users, sdk_instances, since_ms, missing_nodes }
    }
}

impl View for EventCounts {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        match self.since_ms {
            None => writeln!(to, "no sdk has sent an event")?,
            Some(since_ms) => {
                const COLUMNS: &[Column<EventCount>] =
                    &[("EVENT", |row, _| row.name.clone()), ("COUNT", |row, _| row.count.to_string())];
                let mut rows = self.events.clone();
                if self.others > 0 {
                    rows.push(EventCount { name: "(other names)".into(), count: self.others });
                }
                write_table(COLUMNS, &rows, now_ms, to)?;
                let Self { users, sdk_instances, .. } = self;
                let began = age(now_ms, since_ms);
                writeln!(to, "\nusers: about {users}; sdks: about {sdk_instances}; counting began {began}")?;
            }
        }
        for node in &self.missing_nodes {
            writeln!(to, "node {node} does not answer: what it counted is missing")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use meridian_client::proto::admin::live_event::Kind;

    use super::*;
    use crate::view::golden::{NOW_MS, check};

    #[test]
    fn live_event_matches_golden() {
        let event = admin::LiveEvent {
            time_ms: NOW_MS - 1_000,
            node: 2,
            kind: Kind::Exposure.into(),
            environment: "live".into(),
            name: "checkout".into(),
            who: "ada\n".into(),
            detail: "gate, true".into(),
        };
        check(
            &LiveEvent::from(event),
            "23:59:59 UTC  node 2  exposure  live          checkout              ada\\n             gate, true\n",
            r#"{"time_ms":1727999999000,"node":2,"kind":"exposure","environment":"live","name":"checkout","who":"ada\n","detail":"gate, true"}"#,
        );
        let change = admin::LiveEvent {
            time_ms: NOW_MS - 3 * 86_400_000,
            kind: Kind::Change.into(),
            name: "create-project".into(),
            who: "ops".into(),
            ..Default::default()
        };
        check(
            &LiveEvent::from(change),
            "3d ago        -       change    -             create-project        ops\n",
            r#"{"time_ms":1727740800000,"node":null,"kind":"change","environment":"","name":"create-project","who":"ops","detail":""}"#,
        );
    }

    #[test]
    fn event_counts_match_golden() {
        let event = |name: &str, count| admin::EventCount { name: name.into(), count };
        let counts = admin::EventCounts {
            names: vec![event("bought", 1_200), event("left", 3)],
            others: 7,
            sdk_instances: 2,
            users: 800,
            since_ms: NOW_MS - 600_000,
            missing_nodes: vec![3],
        };
        check(
            &EventCounts::from(counts),
            "EVENT          COUNT\n\
             bought         1200\n\
             left           3\n\
             (other names)  7\n\
             \n\
             users: about 800; sdks: about 2; counting began 10m ago\n\
             node 3 does not answer: what it counted is missing\n",
            r#"{"events":[{"name":"bought","count":1200},{"name":"left","count":3}],"others":7,"users":800,"sdk_instances":2,"since_ms":1727999400000,"missing_nodes":[3]}"#,
        );
        check(
            &EventCounts::from(admin::EventCounts::default()),
            "no sdk has sent an event\n",
            r#"{"events":[],"others":0,"users":0,"sdk_instances":0,"since_ms":null,"missing_nodes":[]}"#,
        );
    }
}
