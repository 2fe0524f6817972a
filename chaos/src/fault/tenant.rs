//! A project beside the workload, in which a fault publishes without disturbing the recorded history.

use std::time::Duration;

use meridian_client::proto::admin::{CreateEnvironmentRequest, CreateKeyRequest, CreateProjectRequest};
use meridian_client::proto::admin_v2::WriteRequest;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::documents::Format;
use meridian_client::{Client, Error, Options};

use crate::cluster::Cluster;

pub(crate) const ENVIRONMENT: &str = "live";

/// A debug build takes seconds to check a large document.
const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Tenant {
    pub(crate) operator: Client,
    pub(crate) project: String,
    pub(crate) key: String,
}

impl Tenant {
    /// Creates the project, with one environment and one SDK key.
    pub(crate) async fn create(cluster: &Cluster, key_lifetime: Option<Duration>) -> anyhow::Result<Self> {
        let options = cluster.operator_options(0..cluster.nodes.len());
        let operator = Client::new(Options { deadline: TIMEOUT, attempt_timeout: TIMEOUT, ..options })?;
        let id = uuid::Uuid::new_v4().simple();
        let (project, key) = (|| format!("tenant-{id}"), format!("secret-{id}"));
        operator.create_project(CreateProjectRequest { project: project(), ..Default::default() }).await?;
        let environment = || ENVIRONMENT.to_owned();
        let request =
            CreateEnvironmentRequest { project: project(), environment: environment(), ..Default::default() };
        operator.create_environment(request).await?;
        let request = CreateKeyRequest {
            project: project(),
            environment: environment(),
            secret: key.clone(),
            valid_for_ms: key_lifetime.map(|lifetime| lifetime.as_secs() * 1_000),
            ..Default::default()
        };
        operator.create_key(request).await?;
        Ok(Self { operator, project: project(), key })
    }

    pub(crate) async fn publish(&self, format: Format, document: String) -> Result<(), Error> {
        let document = What::document(format, document);
        self.operator.write(WriteRequest::new(&self.project, ENVIRONMENT, document)).await.map(drop)
    }
}
