//! The readers of one region. Each reads one environment.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::proto::config;
use meridian_client::{Client, Error, Reader};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Group;
use super::{PROJECT, environment_name};
use crate::recording::{Demand, Read, ReadOutcome};

/// Exceeds rate times deadline for every scenario. A read beyond it counts as failed.
const IN_FLIGHT: usize = 5_000;

/// Bounds the wait for the first releases to reach each region.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(20);

/// The first client ids of readers. Publishers and watches have lower ones.
const FIRST: u32 = 1_000;
const FIRST_LINEARIZABLE: u32 = 5_000;

#[derive(Clone)]
pub(super) struct Seat {
    client: u32,
    environment: u32,
    demand: Demand,
    reader: Reader,
}

/// Creates a reader for each environment and consistency level, and waits for its first read.
pub(super) async fn prepare(
    group: Group,
    client: Client,
    demands: &'static [Demand],
) -> Result<Vec<Seat>, Error> {
    let mut seats = Vec::new();
    for environment in 0..group.environments {
        for &demand in demands {
            let first = if demand == Demand::Linearizable { FIRST_LINEARIZABLE } else { FIRST };
            let number = group.client(first + u32::try_from(seats.len()).expect("readers are few"));
            let reader = client.reader(PROJECT, &environment_name(environment));
            let reader = match demand {
                Demand::Any => reader,
                Demand::MaxStalenessMs(bound_ms) => {
                    reader.demand(config::Demand { max_staleness_ms: Some(bound_ms), ..Default::default() })
                }
                Demand::Linearizable => {
                    reader.demand(config::Demand { linearizable: true, ..Default::default() })
                }
            };
            let deadline = Instant::now() + SPREAD_TIMEOUT;
            while let Err(error) = reader.read().await {
                if Instant::now() > deadline {
                    return Err(error);
                }
                sleep(Duration::from_millis(50)).await;
            }
            seats.push(Seat { client: number, environment, demand, reader });
        }
    }
    Ok(seats)
}

/// Uses the readers in turn. `per_s` is the rate of all regions together.
pub(super) async fn run(group: Group, seats: Vec<Seat>, per_s: u32) {
    let places = Arc::new(Semaphore::new(IN_FLIGHT));
    let mut reads = JoinSet::new();
    let mut times = group.times(per_s);
    for seat in seats.into_iter().cycle() {
        let intended = times.tick().await;
        if group.is_over() {
            break;
        }
        while reads.try_join_next().is_some() {}
        let place = places.clone().try_acquire_owned();
        let group = group.clone();
        reads.spawn(async move {
            let recorder = &group.recorder;
            let (intended_us, sent_us) = (recorder.at_us(intended), recorder.now_us());
            let outcome = match place {
                Ok(_place) => ReadOutcome::of(seat.reader.read().await.as_deref()),
                Err(_) => ReadOutcome::Failed { reason: format!("{IN_FLIGHT} reads are unanswered") },
            };
            let Seat { client, environment, demand, .. } = seat;
            let (region, ended_us) = (group.region, recorder.now_us());
            recorder.record(Read {
                client,
                region,
                environment,
                demand,
                intended_us,
                sent_us,
                ended_us,
                outcome,
            });
        });
    }
    while reads.join_next().await.is_some() {}
}
