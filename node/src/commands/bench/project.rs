//! The project that a benchmark creates. It stays behind, because a cluster never deletes its history.

use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use meridian_api::secret::{self, Kind};
use meridian_client::proto::admin::{
    CreateEnvironmentRequest, CreateKeyRequest, CreateProjectRequest, ListRolloutsRequest,
    UseRolloutPolicyRequest,
};
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::proto::documents::Format;
use meridian_client::{Client, Error, Fetched, Options, Secret};
use meridian_load::document::Document;
use tokio::time::{sleep, timeout};

/// A connected node applies a change within milliseconds.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct Project {
    pub(super) client: Client,
    pub(super) name: String,
    /// Without a policy, choosing `now` would raise the state version for no reason.
    has_policies: bool,
}

#[derive(Clone)]
pub(super) struct Environment {
    client: Client,
    project: String,
    name: String,
}

impl Project {
    pub(super) async fn create(options: &Options) -> anyhow::Result<Self> {
        let client = Client::new(options.clone())?;
        let name = format!("bench-{:08x}", uuid::Uuid::new_v4().as_fields().0);
        let request = CreateProjectRequest { project: name.clone(), ..Default::default() };
        client.create_project(request).await.with_context(|| format!("cannot create project {name}"))?;
        let listed =
            client.rollouts(ListRolloutsRequest { project: name.clone(), ..Default::default() }).await;
        let has_policies = !listed.context("cannot list the rollout policies")?.policies.is_empty();
        Ok(Self { client, name, has_policies })
    }

    pub(super) async fn environment(&self, name: &str) -> anyhow::Result<Environment> {
        let (project, environment) = (self.name.clone(), name.to_owned());
        let request = CreateEnvironmentRequest { project, environment, ..Default::default() };
        let created = self.client.create_environment(request).await;
        created.with_context(|| format!("cannot create environment {name}"))?;
        if self.has_policies {
            let (project, environment, policy) = (self.name.clone(), name.to_owned(), "now".to_owned());
            let request = UseRolloutPolicyRequest { project, environment, policy, ..Default::default() };
            self.client
                .use_rollout_policy(request)
                .await
                .context("cannot choose the rollout policy `now`")?;
        }
        Ok(Environment { client: self.client.clone(), project: self.name.clone(), name: name.to_owned() })
    }

    pub(super) async fn environments(&self, prefix: &str, count: u32) -> anyhow::Result<Vec<Environment>> {
        let mut environments = Vec::new();
        for number in 0..count {
            environments.push(self.environment(&format!("{prefix}-{number:02}")).await?);
        }
        Ok(environments)
    }
}

impl Environment {
    /// Returns a handle that publishes through another client.
    pub(super) fn via(&self, client: &Client) -> Self {
        Self { client: client.clone(), ..self.clone() }
    }

    pub(super) async fn publish(&self, document: Bytes) -> Result<(), Error> {
        let document = What::document(Format::Json, document);
        self.client.write(WriteRequest::new(&self.project, &self.name, document)).await.map(drop)
    }

    /// Publishes a first release and creates a key. Returns the key when every endpoint serves it.
    pub(super) async fn make_readable(&self, first: &Document, options: &Options) -> anyhow::Result<Secret> {
        self.publish(first.numbered(0)).await.context("cannot publish")?;
        let key = secret::generate(Kind::SdkKey).context("cannot generate a key")?;
        let request = CreateKeyRequest {
            project: self.project.clone(),
            environment: self.name.clone(),
            secret: key.expose().to_owned(),
            label: "meridian bench".to_owned(),
            ..Default::default()
        };
        self.client.create_key(request).await.context("cannot create a key")?;
        for endpoint in &options.endpoints {
            let node = Options { endpoints: vec![endpoint.clone()], ..options.clone() };
            let served = timeout(REPLICATION_TIMEOUT, async {
                while served_version(&key, &node).await.is_err() {
                    sleep(POLL_INTERVAL).await;
                }
            });
            served.await.with_context(|| format!("{endpoint} does not serve the new version"))?;
        }
        Ok(key)
    }
}

pub(super) async fn served_version(key: &Secret, options: &Options) -> anyhow::Result<u64> {
    let client = Client::new(Options { token: Some(key.clone()), ..options.clone() })?;
    match client.get_config(GetConfigRequest::default()).await.context("cannot read with this key")? {
        Fetched::Config(config) => Ok(config.release.version),
        Fetched::NotModified(_) => bail!("no config is served for this key"),
    }
}
