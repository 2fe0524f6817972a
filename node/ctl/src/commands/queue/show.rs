//! `meridian queue show`: what a person needs to know before approving a change.

use std::io::{self, Write};

use meridian_api::views::{QueuedChange, WaitsFor};
use meridian_client::proto::admin_v2::ListEnvironmentsRequest;
use meridian_client::proto::reason;
use meridian_client::{Client, Error};
use serde::Serialize;

use super::ticket::state_words;
use crate::error::CommandError;
use crate::names::EnvironmentName;
use crate::text::{age, clean, span, utc};
use crate::view::View;

#[derive(Serialize)]
pub(super) struct Shown {
    #[serde(skip)]
    at: String,
    is_dropped: bool,
    #[serde(flatten)]
    change: QueuedChange,
}

pub(super) async fn read(client: &Client, at: &EnvironmentName, number: u64) -> Result<Shown, CommandError> {
    let mut request = ListEnvironmentsRequest::default();
    (request.project, request.environment) = at.parts();
    request.describe_queued = number;
    let environment = client.environments(request).await?.environments.pop().unwrap_or_default();
    let queued = environment.queue.into_iter().map(|change| (change, false));
    let mut all = queued.chain(environment.dropped.into_iter().map(|change| (change, true)));
    let (change, is_dropped) = all.find(|(change, _)| change.number == number).ok_or_else(|| {
        let error = Error::NotFound {
            reason: reason::UNKNOWN_OBJECT.to_owned(),
            message: format!("the queue of {at} has no change {number}"),
        };
        CommandError::from(error).hint(format!(
            "`meridian queue list {at}` shows what waits, and `meridian history {at}` what has happened"
        ))
    })?;
    Ok(Shown { at: at.to_string(), is_dropped, change: change.into() })
}

impl View for Shown {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Self { at, is_dropped, change } = self;
        let number = change.number;
        let state = if *is_dropped { "was dropped".to_owned() } else { state_words(change, now_ms) };
        let because = change.why.as_ref().map(|why| format!(", because {why}")).unwrap_or_default();
        let mut lines = vec![
            format!("change {number} of {at} {state}{because}"),
            format!("  {}", change.message),
            format!("  queued by {} {}", change.by, age(now_ms, change.time_ms)),
        ];
        lines.extend(change.approved_by.iter().map(|by| format!("  approved by {by}")));
        lines.extend((!change.overrides.is_empty()).then(|| format!("  overrides: {}", change.overrides)));
        lines.extend(change.ramp.iter().map(|ramp| {
            let check = ramp
                .check
                .as_ref()
                .map_or("has no check".to_owned(), |name| format!("needs the check {name}"));
            format!("  each step bakes for {}, and {check}", span(ramp.bake_ms))
        }));
        let steps = (change.steps_done + 1..).zip(&change.steps);
        for (position, step) in
            steps.filter(|(_, step)| step.changes.iter().any(|it| !it.description.is_empty()))
        {
            lines.push(format!(
                "step {position}{}:",
                step.not_before_ms.map(|ms| format!(", at {}", utc(ms))).unwrap_or_default()
            ));
            let described = step.changes.iter().filter(|it| !it.description.is_empty());
            lines.extend(described.map(|it| format!("  {}", it.description)));
        }
        if change.waits_for == WaitsFor::Approval && !is_dropped {
            lines.push(format!("to approve it, run `meridian queue approve {at} {number}`"));
        }
        lines.iter().try_for_each(|line| writeln!(to, "{}", clean(line)))
    }
}
