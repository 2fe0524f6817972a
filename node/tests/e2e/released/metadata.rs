//! Released clients send the options of a publish as gRPC metadata, and read facts from its warnings. The names are
//! spelt out here, because this build's client may stop using them.

use meridian_proto::admin::{Finding, PublishRequest, PublishResponse, RollbackRequest};
use meridian_proto::config::Format;
use prost::Message as _;
use tonic::metadata::MetadataValue;
use tonic::{Request, Status};
use uuid::Uuid;

use crate::support::{ManualCluster, OPERATOR_TOKEN, admin, bearer};

const REASON: (&str, &str) = ("meridian-reason-bin", "INC-1");

const SLOW: (&str, &str) = ("meridian-policy-bin", "slow");

fn request<T>(message: T, metadata: &[(&'static str, &str)]) -> Request<T> {
    let mut request = bearer(OPERATOR_TOKEN, message);
    for (name, value) in metadata {
        if name.ends_with("-bin") {
            request.metadata_mut().append_bin(*name, MetadataValue::from_bytes(value.as_bytes()));
        } else {
            request.metadata_mut().append(*name, value.parse().unwrap());
        }
    }
    request
}

/// The rules of the warnings.
#[track_caller]
fn rules(response: Result<PublishResponse, Status>) -> Vec<String> {
    response.unwrap().warnings.into_iter().map(|warning| warning.rule).collect()
}

#[tokio::test]
async fn options_in_metadata_and_facts_in_warnings_still_work() {
    let cluster = ManualCluster::seeded(1, "[1]");
    let client = admin(&cluster.endpoints()).await;
    let publish = async |document: &'static str, metadata: &[(&'static str, &str)]| {
        let message = PublishRequest {
            project: "shop".into(),
            environment: "live".into(),
            format: Format::Json.into(),
            document: document.into(),
            request_id: Uuid::new_v4().to_string(),
            ..PublishRequest::default()
        };
        client.clone().publish(request(message, metadata)).await.map(tonic::Response::into_inner)
    };
    let state = || cluster.meridian(&["rollout", "status", "shop/live", "--output", "json"]).ok();

    assert_eq!(rules(publish("[1]", &[]).await), ["change/none"]);
    assert!(publish("[]", &[]).await.is_err());
    publish("[]", &[("meridian-accept", "format,emptied")]).await.unwrap();
    assert_eq!(rules(publish("[2]", &[("meridian-rollout", "hint")]).await), ["rollout/no-policy"]);

    cluster.meridian(&["rollout", "policy", "set", "slow", "--stages", "r1", "--bake", "1h"]).ok();
    assert_eq!(rules(publish("[3]", &[SLOW]).await), ["rollout/schedule"]);
    assert!(publish("[4]", &[SLOW]).await.is_err());
    publish("[4]", &[SLOW, ("meridian-rollout", "replace")]).await.unwrap();
    cluster.meridian(&["rollout", "abort", "shop/live", "--reason", "why"]).ok();
    assert!(publish("[4]", &[SLOW]).await.is_err());
    publish("[4]", &[SLOW, ("meridian-rollout", "again")]).await.unwrap();
    assert!(state().contains(r#""state":"baking""#), "{}", state());
    assert!(publish("[5]", &[("meridian-rollout", "now")]).await.is_err());
    publish("[5]", &[("meridian-rollout", "now"), REASON]).await.unwrap();
    assert!(state().contains(r#""state":"superseded""#), "{}", state());
    assert!(cluster.meridian(&["audit", "tail"]).ok().contains(REASON.1));

    let to_served = RollbackRequest {
        project: "shop".into(),
        environment: "live".into(),
        to_version: publish("[5]", &[]).await.unwrap().release.unwrap().version,
        request_id: Uuid::new_v4().to_string(),
        ..RollbackRequest::default()
    };
    let response = client.clone().rollback(request(to_served, &[])).await.unwrap();
    let warning = response.metadata().get_bin("meridian-warning-bin").unwrap().to_bytes().unwrap();
    assert_eq!(Finding::decode(warning).unwrap().rule, "change/none");
}
