//! The messages that an unmodified Statsig SDK receives.

use meridian_proto::statsig::{ConfigSpecRequest, ConfigSpecResponse};
use serde_json::Value;
use tonic::{Code, Status, Streaming};

use super::support::{Cluster, SOON, gates, shared, statsig, without_time};

fn ask(sdk_key: &str, since_time: u64) -> ConfigSpecRequest {
    ConfigSpecRequest {
        sdk_key: sdk_key.to_owned(),
        since_time: Some(since_time),
        version: Some(2),
        zstd_dict_id: None,
    }
}

async fn open(address: &str, request: ConfigSpecRequest) -> Result<Streaming<ConfigSpecResponse>, Status> {
    Ok(statsig(address).await.stream_config_spec(request).await?.into_inner())
}

async fn next(stream: &mut Streaming<ConfigSpecResponse>) -> Result<ConfigSpecResponse, Status> {
    let message = tokio::time::timeout(SOON, stream.message()).await.expect("the stream says something");
    Ok(message?.expect("a stream never ends with OK"))
}

fn publish(cluster: &Cluster, environment: &str, document: &str) -> Value {
    cluster.publish(environment, "statsig", document, &["--output", "json"]).json()
}

#[tokio::test]
async fn statsig_stream_receives_publish_and_rollback() {
    let cluster = shared();
    let environment = cluster.environment("pushed");
    let key = cluster.key(&environment);
    publish(cluster, &environment, &gates(&[("checkout", true)]));
    let mut stream = open(cluster.solo(), ask(&key, 0)).await.unwrap();
    let before = next(&mut stream).await.unwrap();

    let flipped = gates(&[("checkout", false)]);
    let release = publish(cluster, &environment, &flipped);
    let after = next(&mut stream).await.unwrap();
    assert_eq!(without_time(&after.spec), serde_json::from_str::<Value>(&flipped).unwrap());
    assert_eq!(release["time_ms"], after.last_updated);
    assert!(after.last_updated > before.last_updated);
    let checksum = |message: &ConfigSpecResponse| {
        serde_json::from_str::<Value>(&message.spec).unwrap()["checksum"].clone()
    };
    assert_ne!(checksum(&before), checksum(&after));

    // A rollback gets a newer time, because SDKs ignore older specs.
    cluster.meridian(&["rollback", &environment]).ok();
    let restored = next(&mut stream).await.unwrap();
    assert_eq!(without_time(&restored.spec), without_time(&before.spec));
    assert!(restored.last_updated > after.last_updated);
}

#[tokio::test]
async fn statsig_imported_secret_works_until_revoked() {
    let cluster = shared();
    let environment = cluster.environment("imported");
    publish(cluster, &environment, &gates(&[("imported", true)]));
    let secret = "secret-Qz7tXvB2mK9pLw4RfHs6NdYc1";
    let shown = cluster.meridian(&["key", "create", &environment, "--import", secret, "--label", "web"]).ok();
    assert!(!shown.contains(secret), "{shown}");
    let mut stream = open(cluster.solo(), ask(secret, 0)).await.unwrap();
    assert!(next(&mut stream).await.unwrap().spec.contains("imported"));

    let keys = cluster.meridian(&["key", "list", &environment, "--output", "json"]).json();
    cluster.meridian(&["key", "revoke", keys["keys"][0]["id"].as_str().unwrap()]).ok();
    assert_eq!(next(&mut stream).await.unwrap_err().code(), Code::PermissionDenied);
}
