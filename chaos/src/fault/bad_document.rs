//! Publishes documents that are small on disk and huge when rendered, and fetches them from every node.
//!
//! The leader may refuse such a document, and a node may refuse to render it. No node may die of it.

use std::time::Duration;

use anyhow::Context as _;
use meridian_client::Error;
use meridian_client::proto::documents::Format;
use meridian_client::proto::flagd::FetchAllFlagsRequest;
use meridian_client::proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use super::Fault;
use super::tenant::Tenant;
use crate::admin;
use crate::cluster::Cluster;
use crate::cluster::config::{GRPC_PORT, HTTP_PORT};

/// With [`SHARED_BYTES`], a document grows to 2 GB if a node copies the shared part to each reference.
const REFERENCES: usize = 2_000;
const SHARED_BYTES: usize = 1_000_000;

const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct BadDocuments {
    /// The SDK keys of the documents that the leader accepted.
    keys: Vec<String>,
    outcomes: Vec<String>,
}

fn named(object: &Value) -> Map<String, Value> {
    (0..REFERENCES).map(|number| (format!("flag{number}"), object.clone())).collect()
}

fn statsig() -> Value {
    let rule = json!({
        "name": "r", "id": "r", "salt": "r", "passPercentage": 100, "returnValue": true,
        "conditions": ["shared"], "idType": "userID",
    });
    let gate = json!({
        "type": "feature_gate", "entity": "feature_gate", "salt": "g", "enabled": true,
        "defaultValue": false, "idType": "userID", "rules": [rule],
    });
    let shared = json!({
        "type": "user_field", "field": "email", "operator": "any", "idType": "userID",
        "targetValue": ["x".repeat(SHARED_BYTES)],
    });
    json!({
        "feature_gates": named(&gate), "dynamic_configs": {}, "layer_configs": {},
        "experiment_to_layer": {}, "condition_map": { "shared": shared },
    })
}

fn flagd() -> Value {
    let flag = json!({
        "state": "ENABLED", "variants": { "on": true, "off": false }, "defaultVariant": "off",
        "targeting": { "if": [{ "$ref": "shared" }, "on", "off"] },
    });
    let shared = json!({ "in": [{ "var": "email" }, ["x".repeat(SHARED_BYTES)]] });
    json!({ "flags": named(&flag), "$evaluators": { "shared": shared } })
}

/// Fetches in the protocols that render. Any response is right, also a refusal.
async fn fetch(cluster: &Cluster, node: usize, key: &str) -> anyhow::Result<()> {
    for version in ["v1", "v2"] {
        let path = format!("/{version}/download_config_specs/{key}.json");
        admin::get(cluster, cluster.address(node, HTTP_PORT), &path).await?;
    }
    let mut flagd =
        FlagSyncServiceClient::new(admin::grpc_channel(cluster, cluster.address(node, GRPC_PORT)).await?);
    let request = FetchAllFlagsRequest { selector: key.to_owned(), ..Default::default() };
    timeout(FETCH_TIMEOUT, flagd.fetch_all_flags(request)).await.map(drop).context("flagd got no response")
}

impl Fault for BadDocuments {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let nested = "[".repeat(SHARED_BYTES) + &"]".repeat(SHARED_BYTES);
        for (format, document) in [
            (Format::Statsig, statsig().to_string()),
            (Format::Flagd, flagd().to_string()),
            (Format::Json, nested),
        ] {
            let tenant = Tenant::create(cluster, None).await?;
            let outcome = match tenant.publish(format, document).await {
                Ok(()) => {
                    self.keys.push(tenant.key);
                    "published".to_owned()
                }
                Err(Error::Refused { findings, .. }) if !findings.is_empty() => {
                    format!("refused by {}", findings[0].rule)
                }
                Err(error) => return Err(error.into()),
            };
            self.outcomes.push(format!("{format:?} was {outcome}"));
        }
        Ok(())
    }

    async fn prove(&mut self, _: &mut Cluster) -> anyhow::Result<String> {
        Ok(self.outcomes.join(", "))
    }

    /// The documents stay, so that later restarts meet them too.
    async fn heal(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        Ok(())
    }

    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        for node in 0..cluster.nodes.len() {
            for key in &self.keys {
                fetch(cluster, node, key).await?;
            }
        }
        Ok(())
    }
}
