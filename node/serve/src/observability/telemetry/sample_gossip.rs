//! Exchanges the sampler's changed counts with the other nodes.

use std::convert::Infallible;
use std::time::{Duration, Instant};

use bytes::Bytes;
use meridian_proto::raft::SampledRequest;
use meridian_replication::Handle;
use tokio_util::sync::CancellationToken;

use super::requests::Requests;
use super::sampler::{Clock, Counts};

/// Until a node hears the counts of the others, it samples more requests than configured.
const GOSSIP_INTERVAL: Duration = Duration::from_secs(2);

/// Advances the sampler's window and exchanges its counts, until cancelled.
pub async fn gossip(
    requests: Requests,
    handle: Handle,
    stopping: CancellationToken,
) -> Result<(), Infallible> {
    let Some(sampler) = requests.sampler() else {
        stopping.cancelled().await;
        return Ok(());
    };
    let hearing = requests.clone();
    handle.on_sampled(Box::new(move |reported| {
        let SampledRequest { window, kinds, counts } = reported;
        if let Some(sampler) = hearing.sampler() {
            sampler.merge(&Counts { window, kinds, counts: counts.into() });
        }
    }));
    let mut clock = Clock::new(Instant::now());
    let mut ticks = crate::ticks(GOSSIP_INTERVAL);
    while stopping.run_until_cancelled(ticks.tick()).await.is_some() {
        sampler.set_window(clock.window(handle.catalog().view().fresh_as_of_ms(), Instant::now()));
        let Counts { window, kinds, counts } = sampler.take_changes();
        if !kinds.is_empty() {
            let reported = SampledRequest { window, kinds, counts: Bytes::from(counts) };
            stopping.run_until_cancelled(handle.broadcast_sampled(&reported)).await;
        }
    }
    Ok(())
}
