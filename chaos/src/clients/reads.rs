//! The readers of one region. Each reads one environment.

use std::sync::Arc;
use std::time::Duration;

use meridian_client::{Client, Error, Reader};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Group;
use super::{PROJECT, environment_name};
use crate::recording::{Demand, ReadOutcome};

/// Exceeds rate times deadline for every scenario. A read beyond it counts as failed.
const MAX_IN_FLIGHT: usize = 5_000;

/// Bounds the wait for the first releases to reach each region.
const SPREAD_TIMEOUT: Duration = Duration::from_secs(20);

/// The first client ids of readers. Publishers and watches have lower ones.
const FIRST_CLIENT_ID: u32 = 1_000;
const FIRST_LINEARIZABLE: u32 = 5_000;

#[derive(Clone)]
pub(super) struct Session {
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
) -> Result<Vec<Session>, Error> {
    let mut sessions = Vec::new();
    for environment in 0..group.environments {
        for &demand in demands {
            let first = if demand == Demand::Linearizable { FIRST_LINEARIZABLE } else { FIRST_CLIENT_ID };
            let number = group.client(first + u32::try_from(sessions.len()).expect("readers are few"));
            let reader = client.reader(PROJECT, &environment_name(environment));
            let reader = if demand == Demand::Any { reader } else { reader.consistency(demand.into()) };
            let deadline = Instant::now() + SPREAD_TIMEOUT;
            while let Err(error) = reader.read().await {
                if Instant::now() > deadline {
                    return Err(error);
                }
                sleep(Duration::from_millis(50)).await;
            }
            sessions.push(Session { client: number, environment, demand, reader });
        }
    }
    Ok(sessions)
}

/// Uses the readers in turn. `per_s` is the rate of all regions together.
pub(super) async fn run(group: Group, sessions: Vec<Session>, per_s: u32) {
    let permits = Arc::new(Semaphore::new(MAX_IN_FLIGHT));
    let mut reads = JoinSet::new();
    let mut times = group.times(per_s);
    for session in sessions.into_iter().cycle() {
        let intended = times.tick().await;
        if group.is_over() {
            break;
        }
        while reads.try_join_next().is_some() {}
        let permit = permits.clone().try_acquire_owned();
        let group = group.clone();
        reads.spawn(async move {
            let read = async {
                match permit {
                    Ok(_permit) => ReadOutcome::of(session.reader.read().await.as_deref()),
                    Err(_) => ReadOutcome::Failed { reason: format!("{MAX_IN_FLIGHT} reads are unanswered") },
                }
            };
            let actor = group.actor(session.client, session.environment);
            actor.read(session.demand, group.recorder.at_us(intended), read).await;
        });
    }
    while reads.join_next().await.is_some() {}
}
