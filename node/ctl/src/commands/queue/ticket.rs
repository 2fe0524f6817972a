//! The answer to a queued change, and the wait until it leaves the queue.

use std::time::Duration;

use meridian_api::views::{Queued, QueuedChange, QueuedStep, WaitsFor};
use meridian_client::proto::admin::ListReleasesRequest;
use meridian_client::proto::config;
use meridian_client::proto::reason;
use meridian_client::{Client, Error, Outcome};
use tokio::time::{Instant, sleep};

use crate::commands::environments;
use crate::commands::rollout::wait::{GRACE, POLL_INTERVAL, Wait};
use crate::error::{CommandError, Kind};
use crate::flags::or_empty;
use crate::names::EnvironmentName;
use crate::output::Output;
use crate::text::{clean, counted, now_ms, time_left, utc};

/// Continues "it".
pub(crate) fn state_words(change: &QueuedChange, now_ms: u64) -> String {
    let at_share = or_empty(change.share().map(|share| format!(" at {share} %")));
    match (change.waits_for, change.wait_ends_ms) {
        (WaitsFor::Rollout, _) => "is due".to_owned(),
        (WaitsFor::Resume, _) => format!("is paused{at_share}"),
        (WaitsFor::Approval, _) => "waits for an approval".to_owned(),
        (WaitsFor::Time, ends_ms) => format!("waits until {}", utc(ends_ms.unwrap_or(0))),
        (WaitsFor::Bake, None) => format!("rolls out{at_share}"),
        (WaitsFor::Bake, Some(ends_ms)) => {
            format!("bakes{at_share} for {}", time_left(ends_ms.saturating_sub(now_ms)))
        }
        (WaitsFor::Check, _) => {
            format!(
                "waits{at_share} for the check {}",
                or_empty(change.ramp.as_ref().and_then(|ramp| ramp.check.as_ref()))
            )
        }
    }
}

pub(crate) fn line(queued: &Queued, at: &str) -> String {
    let Some(change) = &queued.change else {
        return format!(
            "queued, and has left the queue already: `meridian outcome {}` shows how it ended",
            queued.ticket
        );
    };
    if change.waits_for != WaitsFor::Rollout || change.steps.len() > 1 {
        let mut state = state_words(change, now_ms());
        if let Some(share) = change.ramp.as_ref().and_then(|ramp| ramp.shares.last()) {
            state = format!("ramps to {share} %, and {state}");
        } else if let [_, QueuedStep { not_before_ms: Some(end_ms), .. }] = change.steps[..] {
            state = format!("ends at {}, and {state}", utc(end_ms));
        }
        return match (change.number, change.waits_for) {
            (0, _) => format!("queued; it {state}"),
            (number, WaitsFor::Approval) => {
                format!(
                    "queued as {number}; it {state}: ask a colleague to run `meridian queue show {at} {number}`"
                )
            }
            (number, _) => format!("queued as {number}; it {state}"),
        };
    }
    let others = match queued.others {
        0 => String::new(),
        others => format!(", with {}", counted(others as usize, "other change")),
    };
    let start = match queued.begins_in_ms {
        Some(ms) => format!("begins in {}", time_left(ms)),
        None => "that rollout waits for an operator".to_owned(),
    };
    format!("queued behind version {}{others}; {start}", queued.behind_version)
}

enum TicketState {
    Waiting,
    Paused,
    Released(config::Release),
    Dropped { why: String },
}

/// Polls until the change is in a release, and returns that. Takes the time from the limit of `wait`.
pub(crate) async fn follow(
    queued: &Queued,
    client: &Client,
    at: &EnvironmentName,
    wait: &mut Wait,
    output: Output,
) -> Result<config::Release, CommandError> {
    let began = Instant::now();
    // A person or a schedule takes longer than any rollout.
    let is_open_ended = queued.change.as_ref().is_some_and(|change| change.waits_for != WaitsFor::Rollout);
    let usual = 2 * (GRACE + Duration::from_millis(queued.begins_in_ms.unwrap_or(0)));
    let limit = wait.limit.unwrap_or(if is_open_ended { Duration::MAX } else { usual });
    let mut noted = String::new();
    loop {
        let news = match state(queued, client, at).await {
            Ok(TicketState::Released(release)) => {
                output.note(&format!("the change has left the queue, and is in version {}", release.version));
                wait.limit = wait.limit.map(|limit| limit.saturating_sub(began.elapsed()));
                return Ok(release);
            }
            Ok(TicketState::Dropped { why }) => {
                let hint = format!(
                    "`meridian history {at}` shows what has changed; if it is still wanted, repeat the command"
                );
                return Err(CommandError::new(Kind::RolloutEnded, why)
                    .reason(reason::QUEUE_DROPPED)
                    .hint(hint));
            }
            Ok(TicketState::Waiting) => String::new(),
            Ok(TicketState::Paused) => {
                format!("the change is paused: `meridian queue resume {at}` lets it continue")
            }
            Err(error) if error.is_retryable() => format!("still waiting: {error}"),
            Err(error) => {
                return Err(CommandError::from(error).about("the change is queued, but the wait failed"));
            }
        };
        if news != noted && !news.is_empty() {
            output.note(&clean(&news));
        }
        noted = news;
        if began.elapsed() >= limit {
            let message = format!("not in time: the change is not known to have left the queue of {at}");
            let hint = format!(
                "`meridian queue list {at}` shows it, and `meridian outcome {}` its end",
                queued.ticket
            );
            return Err(CommandError::new(Kind::NotInTime, message).hint(hint));
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn state(queued: &Queued, client: &Client, at: &EnvironmentName) -> Result<TicketState, Error> {
    Ok(match client.outcome(&queued.ticket, false).await? {
        Outcome::Undecided { .. } => {
            let listed = environments::list(client, Some(at)).await?;
            let mut queue = listed.environments.iter().flat_map(|environment| &environment.queue);
            let is_paused = queue.any(|change| change.ticket == queued.ticket && change.is_paused);
            if is_paused { TicketState::Paused } else { TicketState::Waiting }
        }
        Outcome::Done { version, .. } => {
            let (project, environment) = at.parts();
            // A change that was not needed any more has no version. The newest release has it.
            let before_version = if version == 0 { 0 } else { version.saturating_add(1) };
            let request = ListReleasesRequest { project, environment, limit: 1, before_version };
            let release = client.releases(request).await?.releases.pop();
            // A node that lags does not have the release yet.
            release
                .filter(|release| release.version >= version)
                .map_or(TicketState::Waiting, TicketState::Released)
        }
        Outcome::Refused { message, .. } => TicketState::Dropped { why: message },
        Outcome::Abandoned => {
            TicketState::Dropped { why: "`meridian outcome --settle` ended the queued change".to_owned() }
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queued_says_what_it_waits_for() {
        for (others, begins_in_ms, expected) in [
            (2, Some(1_070_000), "queued behind version 42, with 2 other changes; begins in 18 min"),
            (1, Some(9_500), "queued behind version 42, with 1 other change; begins in 10 s"),
            (0, None, "queued behind version 42; that rollout waits for an operator"),
        ] {
            let change = Some(meridian_client::proto::admin_v2::QueuedChange::default().into());
            let queued = Queued { behind_version: 42, others, begins_in_ms, ticket: "7".to_owned(), change };
            assert_eq!(line(&queued, "shop/live"), expected);
            assert!(
                line(&Queued { change: None, ..queued }, "shop/live").contains("has left the queue already")
            );
        }
    }
}
