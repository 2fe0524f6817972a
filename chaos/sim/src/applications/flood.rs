//! An application that exceeds its key's quota, to check that nodes enforce it.

use std::time::Duration;

use futures::future::join_all;
use meridian_client::proto::admin::set_limit_request::Target;
use meridian_client::proto::admin::{CreateKeyRequest, Quota, SetLimitRequest};
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::{Client, Error, Options};
use tokio::time::{Instant, sleep};

use super::{PROJECT, Workload, environment};

const SECRET: &str = "secret-of-the-flood";

/// Longer than a run and shorter than the jump of all clocks, for the invariant that no key expires.
const VALID_FOR_MS: u64 = 30 * 86_400_000;

/// The key's quota on each node.
const REQUESTS_PER_S: f64 = 10.0;
const BURST: u32 = 10;

const FLOOD_REQUESTS: usize = 200;

/// Nodes reload quotas every 250 ms.
const QUOTA_RELOAD_DELAY: Duration = Duration::from_secs(1);

/// Retries until one flood has reached a node.
pub(super) async fn run(workload: Workload, operator: Client) {
    while let Err(_not_now) = flood(&workload, &operator).await {
        sleep(Duration::from_millis(500)).await;
    }
}

async fn flood(workload: &Workload, operator: &Client) -> Result<(), Error> {
    let key = CreateKeyRequest {
        project: PROJECT.to_owned(),
        environment: environment(0),
        secret: SECRET.to_owned(),
        valid_for_ms: Some(VALID_FOR_MS),
        ..Default::default()
    };
    let id = match operator.create_key(key).await {
        Ok(key) => key.id,
        // An earlier attempt created it.
        Err(Error::Refused { .. }) => hex::encode(&super::digest(SECRET)[..8]),
        Err(error) => return Err(error),
    };
    let quota = Some(Quota { requests_per_second: REQUESTS_PER_S, burst: BURST });
    operator
        .set_limit(SetLimitRequest { target: Some(Target::Key(id)), quota, ..Default::default() })
        .await?;
    sleep(QUOTA_RELOAD_DELAY).await;

    let node = super::client(Options {
        token: Some(SECRET.into()),
        deadline: Duration::from_secs(1),
        ..workload.options(0..1)
    });
    let message = || GetConfigRequest {
        project: PROJECT.to_owned(),
        environment: environment(0),
        ..Default::default()
    };
    let began = Instant::now();
    let answers = join_all((0..FLOOD_REQUESTS).map(|_| node.get_config(message()))).await;
    let served = answers.iter().filter(|answer| answer.is_ok()).count();
    let most = f64::from(BURST) + REQUESTS_PER_S * began.elapsed().as_secs_f64() + 1.0;
    if served as f64 > most {
        workload
            .history
            .record_violation(format!("a key was served {served} times where its quota allows {most:.0}"));
    }
    match answers.into_iter().find_map(Result::err) {
        // The expected rejection.
        Some(Error::Busy { .. }) => Ok(()),
        Some(error) => Err(error),
        None => Ok(()),
    }
}
