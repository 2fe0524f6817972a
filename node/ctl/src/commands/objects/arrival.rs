//! Tells which clients have a stop.

use std::io::{self, Write};
use std::time::Duration;

use meridian_client::Client;
use serde::Serialize;
use tokio::time::{Instant, sleep, timeout_at};

use crate::commands::rollout::wait::{self, Laggard};
use crate::names::EnvironmentName;
use crate::view::View;

/// Streams have a stop within this time, and so the count tells of those that hang or poll.
const PATIENCE: Duration = Duration::from_secs(2);

/// The stop is made, so its answer must not wait long for a count.
const TIMEOUT: Duration = Duration::from_secs(4);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Serialize)]
pub(super) struct Arrival {
    clients: u64,
    updated_clients: u64,
    /// A sample.
    laggards: Vec<Laggard>,
    /// Clients reject the version of the running rollout, and so its twin with the stop.
    needs_abort: bool,
    #[serde(skip)]
    at: String,
    #[serde(skip)]
    names_laggards: bool,
}

impl Arrival {
    /// `None` if no node answers in time.
    pub(super) async fn of(
        client: &Client,
        at: &EnvironmentName,
        version: u64,
        names_laggards: bool,
    ) -> Option<Self> {
        let began = Instant::now();
        let mut arrival = None;
        while let Ok(Ok(seen)) = timeout_at(began + TIMEOUT, wait::poll(client, at, version)).await {
            let is_complete = seen.progress.laggards.is_empty();
            arrival = Some(Self {
                clients: seen.progress.clients,
                updated_clients: seen.progress.updated_clients,
                laggards: seen.progress.laggards.into_iter().map(Laggard::from).collect(),
                needs_abort: seen.is_rollout_rejected,
                at: at.to_string(),
                names_laggards,
            });
            if is_complete || began.elapsed() >= PATIENCE {
                break;
            }
            sleep(POLL_INTERVAL).await;
        }
        arrival
    }
}

impl View for Arrival {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Self { clients, updated_clients, laggards, at, .. } = self;
        let count = match clients {
            0 => "the nodes know of no client that streams or polls".to_owned(),
            _ => format!("{updated_clients} of {clients} clients have the stop"),
        };
        match (laggards.is_empty(), self.names_laggards) {
            (true, _) => writeln!(to, "{count}")?,
            (false, false) => {
                writeln!(to, "{count}; repeat it with --wait to see which clients and nodes lack it")?
            }
            (false, true) => {
                writeln!(to, "{count}; these lack it:")?;
                Laggard::write_all(laggards, now_ms, to)?;
            }
        }
        if self.needs_abort {
            writeln!(
                to,
                "clients that reject the running rollout lack the stop: `meridian rollout abort {at} --reason TEXT` delivers it"
            )?;
        }
        Ok(())
    }
}
