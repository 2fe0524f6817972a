//! An operator that rolls out, pauses, switches and aborts during faults, and a watch in each region.
//!
//! They have an environment of their own, because the checks of the clients' history expect each publish in
//! all regions at once.

use std::time::Duration;

use meridian_chaos::random::Random;
use meridian_client::proto::admin::change_rollout_request::Action;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin::rollout_policy::Stage;
use meridian_client::proto::admin::{
    ChangeRolloutRequest, CreateEnvironmentRequest, RolloutPolicy, SetRolloutPolicyRequest,
    UseRolloutPolicyRequest,
};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{WhenBusy, WriteRequest};
use meridian_client::proto::documents::Format;
use meridian_client::{Client, Config, Error, Event};
use meridian_model::EnvironmentRef;
use meridian_replication::simulation;
use tokio::time::sleep;

use super::{PROJECT, Workload, exists};

/// The name of the environment and of its policy, and the message of each publish that must follow it.
pub(crate) const STAGED: &str = "staged";

pub(crate) const BAKE: Duration = Duration::from_secs(2);

const REASON: &str = "simulated";

/// Runs until the end. Single steps may fail.
pub(super) async fn run(workload: Workload, client: Client) {
    while prepare(&workload, &client).await.is_err() {
        sleep(Duration::from_millis(200)).await;
    }
    for region in 0..workload.plan.regions().len() {
        tokio::spawn(watch(workload.clone(), region));
    }
    let mut random = Random(workload.plan.seed.rotate_left(16));
    let mut next = staged();
    loop {
        // Refused while a rollout runs, unless it has options.
        let _ = client.write(std::mem::replace(&mut next, staged())).await;
        sleep(Duration::from_millis(random.within(500..3_000))).await;
        match random.below(12) {
            0 => next = next.with_options(|it| it.set_when_busy(WhenBusy::Replace)),
            1 => next = document().now(REASON),
            2 => change(&client, Action::Advance).await,
            3..=4 => change(&client, Action::Abort).await,
            5 => change(&client, Action::Pause).await,
            6..=7 => switch(&client, random.one_in(2)).await,
            _ => change(&client, Action::Resume).await,
        }
    }
}

async fn prepare(workload: &Workload, client: &Client) -> Result<(), Error> {
    let (project, name) = (|| PROJECT.to_owned(), || STAGED.to_owned());
    let environment =
        CreateEnvironmentRequest { project: project(), environment: name(), ..Default::default() };
    if let Err(error) = client.create_environment(environment).await
        && !exists(&error)
    {
        return Err(error);
    }
    client.write(document().now(REASON)).await?;
    let stages =
        workload.plan.regions()[1..].iter().map(|region| Stage { regions: vec![(*region).to_owned()] });
    let bake_ms = BAKE.as_secs() * 1_000;
    let policy =
        Some(RolloutPolicy { name: name(), stages: stages.collect(), bake_ms, ..Default::default() });
    client.set_rollout_policy(SetRolloutPolicyRequest { policy, force: true, ..Default::default() }).await?;
    let choice = UseRolloutPolicyRequest {
        project: project(),
        environment: name(),
        policy: name(),
        ..Default::default()
    };
    client.use_rollout_policy(choice).await.map(drop)
}

fn document() -> WriteRequest {
    let content = format!(r#"{{"flag":{{"enabled":true}},"id":"{}"}}"#, uuid::Uuid::new_v4());
    WriteRequest::new(PROJECT, STAGED, What::document(Format::Json, content))
}

fn staged() -> WriteRequest {
    document().with_options(|it| it.message = STAGED.to_owned())
}

async fn change(client: &Client, action: Action) {
    let request = ChangeRolloutRequest {
        project: PROJECT.to_owned(),
        environment: STAGED.to_owned(),
        action: action.into(),
        reason: REASON.to_owned(),
        ..Default::default()
    };
    let _ = client.change_rollout(request).await;
}

async fn switch(client: &Client, enabled: bool) {
    let switch = What::change("flag", Change::Enabled(enabled));
    let _ = client.write(WriteRequest::new(PROJECT, STAGED, switch).now(REASON)).await;
}

/// Faults move this watch between regions that serve different versions.
async fn watch(workload: Workload, region: usize) {
    let (mut watch, mut held) = (workload.client(region).watch(PROJECT, STAGED, 0), 0);
    loop {
        match watch.next().await {
            Ok(Event::Config(config)) => {
                let version = config.release.version;
                if version < held {
                    workload
                        .history
                        .record_violation(format!("a watch went back from version {held} to {version}"));
                }
                let home = workload.plan.regions()[region];
                if is_early(home, &config) {
                    let early =
                        format!("a watch from {home} got version {version} before its region's stage");
                    workload.history.record_violation(early);
                }
                held = version;
            }
            Ok(_) => {}
            Err(_) => sleep(Duration::from_millis(200)).await,
        }
    }
}

/// Whether the region still serves a lower version, according to a node that knows all that the sender knew.
fn is_early(home: &str, config: &Config) -> bool {
    let at = EnvironmentRef::parse(PROJECT, STAGED).expect("both are names");
    let home = home.parse().expect("it is a name");
    simulation::nodes().iter().filter(|node| node.view.revision >= config.freshness.revision).any(|node| {
        node.view.directory.served(&at, &home).is_some_and(|served| served.version < config.release.version)
    })
}
