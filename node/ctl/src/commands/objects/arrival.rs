//! Tells which clients have a stop.

use std::io::{self, Write};
use std::time::Duration;

use meridian_api::views::ClientCount;
use meridian_client::Client;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use crate::commands::rollout::judgement::poll;
use crate::commands::rollout::laggard::Laggard;
use crate::names::EnvironmentName;
use crate::text::clean;
use crate::view::View;

/// Streams have a stop within this time, and edges have counted their clients. So the count tells of those that hang or poll.
const PATIENCE: Duration = Duration::from_millis(2_500);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Serialize)]
pub(super) struct Arrival {
    /// `None` if no node has answered in time.
    #[serde(flatten)]
    count: Option<Count>,
    #[serde(skip)]
    at: String,
    #[serde(skip)]
    names_laggards: bool,
}

#[derive(Serialize)]
struct Count {
    #[serde(flatten)]
    clients: ClientCount,
    /// A sample.
    laggards: Vec<Laggard>,
    /// Clients reject the version of the running rollout, and so its twin with the stop.
    needs_abort: bool,
}

impl Arrival {
    pub(super) async fn of(
        client: &Client,
        at: &EnvironmentName,
        version: u64,
        names_laggards: bool,
    ) -> Self {
        let began = Instant::now();
        // The stop is made, so its answer must not wait long for a count.
        let deadline = began + 2 * client.attempt_timeout();
        let mut count = None;
        while let Ok(Ok(seen)) = timeout_at(deadline, poll(client, at, version)).await {
            let is_complete =
                seen.progress.laggards.is_empty() && seen.progress.updated_clients >= seen.progress.clients;
            count = Some(Count {
                clients: seen.count(),
                laggards: seen.progress.laggards.into_iter().map(Laggard::from).collect(),
                needs_abort: seen.is_rollout_rejected,
            });
            if is_complete || began.elapsed() >= PATIENCE {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        Self { count, at: at.to_string(), names_laggards }
    }

    pub(super) fn is_uncounted(arrival: &Option<Self>) -> bool {
        arrival.as_ref().is_none_or(|arrival| arrival.count.is_none())
    }

    pub(super) fn is_on_all_nodes(&self) -> bool {
        self.count.as_ref().is_some_and(|count| count.clients.unconfirmed.is_empty())
    }
}

impl View for Arrival {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Some(Count { clients, laggards, needs_abort }) = &self.count else {
            let hint = if self.names_laggards { "" } else { "; repeat it with --wait" };
            return writeln!(to, "no node reported in time which clients have the kill switch{hint}");
        };
        let none = "the nodes know of no client that streams, or names its version in a poll";
        let count = clients.sentence("the kill switch").unwrap_or_else(|| none.to_owned());
        let count = clean(&count);
        let unconfirmed = &clients.unconfirmed;
        if self.names_laggards && !laggards.is_empty() {
            writeln!(to, "{count}{}", if unconfirmed.is_empty() { "; these do not have it:" } else { ":" })?;
            Laggard::write_all(laggards, now_ms, to)?;
        } else if laggards.len() > unconfirmed.named_count() {
            writeln!(to, "{count}; repeat it with --wait to see which clients and nodes do not have it")?;
        } else {
            writeln!(to, "{count}")?;
        }
        if *needs_abort {
            let at = &self.at;
            writeln!(
                to,
                "clients that reject the running rollout do not get the kill switch: `meridian rollout abort \
                 {at} --reason TEXT` delivers it"
            )?;
        }
        Ok(())
    }
}
