//! Seeds a development cluster with a project, an environment, an SDK key and a published sample.

use std::time::Duration;

use anyhow::Context as _;
use meridian_client::proto::admin::{CreateEnvironmentRequest, CreateKeyRequest, CreateProjectRequest};
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::proto::documents::Format;
use meridian_client::{Client, Error};
use meridian_proto::reason;
use tokio::time::{sleep, timeout};

use super::data_dir::DataDir;

pub(super) const PROJECT: &str = "demo";

pub(super) const ENVIRONMENT: &str = "production";

/// The gates `checkout` (all users), `new_search` (half) and `staff_tools`, a config and an experiment.
const SAMPLE: &[u8] = include_bytes!("sample.statsig.json");

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The time for each step, so that a start on a busy machine goes on as long as it makes progress.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// Publishes the sample, then waits until every node is healthy and serves it.
pub(super) async fn until_ready(dir: &DataDir) -> anyhow::Result<()> {
    let client = dir.client(&dir.sites, STEP_TIMEOUT)?;
    let sites_with_sample = match publish_sample(&client, &dir.record.sdk_key).await {
        // An operator has deleted the sample in an earlier run.
        Err(Error::Refused { reason, .. }) if reason == reason::NAME_RESERVED => 0,
        published => published.map(|()| dir.sites.len())?,
    };
    for site in dir.sites.chunks(1).take(sites_with_sample) {
        let region = dir.client(site, Duration::from_secs(1))?;
        let serves = async {
            while region.get_config(request(0)).await.is_err() {
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(STEP_TIMEOUT, serves).await.context("a node does not serve the sample")?;
    }
    let healthy = async {
        while !all_healthy(&client, dir.sites.len()).await {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(STEP_TIMEOUT, healthy).await.context("a node is not healthy")
}

async fn publish_sample(client: &Client, sdk_key: &str) -> Result<(), Error> {
    let (project, environment) = (PROJECT.to_owned(), ENVIRONMENT.to_owned());
    let request = CreateProjectRequest { project: project.clone(), ..Default::default() };
    ignore_existing(client.create_project(request).await)?;
    let request = CreateEnvironmentRequest {
        project: project.clone(),
        environment: environment.clone(),
        ..Default::default()
    };
    ignore_existing(client.create_environment(request).await)?;
    let request = CreateKeyRequest {
        project: project.clone(),
        environment: environment.clone(),
        secret: sdk_key.to_owned(),
        label: "meridian dev".to_owned(),
        ..Default::default()
    };
    ignore_existing(client.create_key(request).await)?;
    let sample = What::document(Format::Statsig, SAMPLE);
    let request = WriteRequest::new(project, environment, sample).with_options(|options| {
        options.expect_version = Some(0);
        options.message = "the sample of meridian dev".to_owned();
    });
    ignore_existing(client.write(request).await)
}

/// A resumed cluster already has the sample, and refuses each step.
fn ignore_existing<T>(answer: Result<T, Error>) -> Result<(), Error> {
    match answer {
        Err(Error::Refused { reason, .. })
            if matches!(
                reason.as_str(),
                reason::EXISTS | reason::VERSION_CONFLICT | reason::ROLLOUT_RUNNING
            ) =>
        {
            Ok(())
        }
        answer => answer.map(drop),
    }
}

pub(super) fn request(since_version: u64) -> GetConfigRequest {
    let (project, environment) = (PROJECT.to_owned(), ENVIRONMENT.to_owned());
    GetConfigRequest { project, environment, since_version, ..Default::default() }
}

async fn all_healthy(client: &Client, count: usize) -> bool {
    let Ok(status) = client.cluster_status().await else { return false };
    status.nodes.len() == count && status.nodes.iter().all(|node| node.healthy)
}
