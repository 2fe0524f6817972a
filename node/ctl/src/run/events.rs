//! What happens in a project.

use std::pin::pin;
use std::time::Duration;

use meridian_client::Client;
use meridian_client::proto::admin::TailEventsResponse;

use super::End;
use crate::args::EventsCommand;
use crate::output::Output;
use crate::view::{EventCounts, LiveEvent};

/// Before the next attempt while no node answers.
const PAUSE: Duration = Duration::from_secs(1);

pub(crate) async fn events(client: &Client, command: EventsCommand, output: Output) -> Result<(), End> {
    match command {
        EventsCommand::Tail { project, follow } => tail(client, project.as_str(), follow, output).await,
        EventsCommand::Count { project } => {
            let counts = client.live_events(project.as_str()).next().await?.counts;
            Ok(output.show(&EventCounts::from(counts.unwrap_or_default()))?)
        }
    }
}

async fn tail(client: &Client, project: &str, follow: bool, output: Output) -> Result<(), End> {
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
                    () = tokio::time::sleep(PAUSE) => {}
                }
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn show(message: TailEventsResponse, output: Output) -> Result<(), End> {
    if message.skipped > 0 {
        output.note(&format!("{} more came at once and are only counted", message.skipped));
    }
    for event in message.events {
        output.show(&LiveEvent::from(event))?;
    }
    Ok(())
}
