//! Records the request counters of a region's readers once a second.

use std::time::Duration;

use meridian_client::Client;
use tokio::time::{MissedTickBehavior, interval};

use super::Group;
use crate::recording::Attempts;

const PERIOD: Duration = Duration::from_secs(1);

pub(super) async fn run(mut group: Group, client: Client) {
    let mut times = interval(PERIOD);
    times.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !group.is_over() {
        tokio::select! {
            _ = times.tick() => {}
            _ = group.stop.changed() => {}
        }
        let counts = client.counts();
        group.recorder.record(Attempts {
            region: group.region,
            at_us: group.recorder.now_us(),
            reads: counts.reads,
            attempts: counts.attempts,
            answered: counts.answered,
        });
    }
}
