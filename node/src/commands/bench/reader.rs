//! With which key a load reads, and where.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use meridian_client::proto::admin::{CreateKeyRequest, PublishRequest};
use meridian_client::proto::config::{Format, GetConfigRequest};
use meridian_client::{Client, Endpoint, Fetched, Options, Secret, tls};
use meridian_ctl::Global;
use meridian_load::call::Credential;
use meridian_load::line::{self, Target};
use tokio::net::lookup_host;
use tokio::time::{sleep, timeout};

use super::Project;
use super::document::Document;

const ENVIRONMENT: &str = "read";

/// Nodes hear of a change within milliseconds; one that has not by then hears of nothing.
const KNOWN_AFTER: Duration = Duration::from_secs(10);

const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// An SDK key for which a config is served.
pub(super) struct Reader {
    pub(super) credential: Credential,
    /// What is served now.
    pub(super) version: u64,
}

impl Reader {
    /// Asks with this key once, so that a key that nobody has is told before any load.
    pub(super) async fn with(key: &Secret, options: &Options) -> anyhow::Result<Self> {
        let credential = Credential::new(key.expose()).context("no SDK key looks like this")?;
        let client = Client::new(Options { token: Some(key.clone()), ..options.clone() })?;
        let fetched = client.get_config(GetConfigRequest::default()).await;
        match fetched.context("cannot read with this key")? {
            Fetched::Config(config) => Ok(Self { credential, version: config.release.version }),
            Fetched::NotModified(_) => bail!("nothing is served for this key"),
        }
    }

    /// Publishes a document of this size in a project of its own, and makes a key for it.
    pub(super) async fn in_new_project(options: &Options, size_bytes: usize) -> anyhow::Result<Self> {
        let project = Project::create(Client::new(options.clone())?).await?;
        let key = project.readable(ENVIRONMENT, &Document::new(size_bytes)?, options).await?;
        Self::with(&key, options).await
    }
}

impl Project {
    /// Makes an environment that serves this document, and a key for it that every node knows.
    pub(super) async fn readable(
        &self,
        environment: &str,
        document: &Document,
        options: &Options,
    ) -> anyhow::Result<Secret> {
        let environment = self.environment(environment.to_owned()).await?;
        let message = PublishRequest {
            project: self.name.clone(),
            environment: environment.clone(),
            format: Format::Json.into(),
            document: document.numbered(0),
            ..Default::default()
        };
        self.client.publish(message).await.context("cannot publish")?;
        let secret = format!("secret-{}", uuid::Uuid::new_v4().simple());
        let message = CreateKeyRequest {
            project: self.name.clone(),
            environment,
            secret: secret.clone(),
            label: "meridian bench".to_owned(),
            ..Default::default()
        };
        self.client.create_key(message).await.context("cannot make a key")?;
        let key: Secret = secret.as_str().into();
        for endpoint in &options.endpoints {
            let node = Options { endpoints: vec![endpoint.clone()], ..options.clone() };
            let known = async {
                while Reader::with(&key, &node).await.is_err() {
                    sleep(LOOK_INTERVAL).await;
                }
            };
            let known = timeout(KNOWN_AFTER, known).await;
            known.with_context(|| format!("{endpoint} does not serve what was just published"))?;
        }
        Ok(key)
    }
}

/// Connections to the nodes in turn.
pub(super) async fn targets(global: &Global, connections: u16) -> anyhow::Result<Vec<Target>> {
    let options = global.options()?;
    let mut nodes = Vec::with_capacity(options.endpoints.len());
    for endpoint in &options.endpoints {
        nodes.push(target(&options, endpoint).await?);
    }
    Ok(nodes.iter().cycle().take(connections.into()).cloned().collect())
}

/// The first address that the endpoint stands for.
async fn target(options: &Options, endpoint: &Endpoint) -> anyhow::Result<Target> {
    let endpoint = &options.find_scheme(endpoint.clone()).await?;
    let mut found =
        lookup_host(endpoint.authority()).await.with_context(|| format!("cannot look up {endpoint}"))?;
    let Some(address) = found.next() else { bail!("{endpoint} has no address") };
    let tls = if options.speaks_tls(endpoint) {
        let asked = options.tls.clone().unwrap_or_default();
        let mut config = asked.rustls()?;
        config.alpn_protocols = vec![b"h2".to_vec()];
        let name = tls::server_name(asked.server_name.as_deref().unwrap_or(endpoint.host()))?;
        Some(line::Tls { config: Arc::new(config), name })
    } else {
        None
    };
    Ok(Target { address, from: None, tls })
}

#[allow(clippy::unnecessary_wraps)] // the shape of a value parser
pub(super) fn secret(text: &str) -> Result<Secret, std::convert::Infallible> {
    Ok(text.into())
}
