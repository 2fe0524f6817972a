//! Clients of the plain `Publish` read two facts from its warnings.

use meridian_proto::admin::PublishRequest;
use meridian_proto::config::Format;

use crate::support::{ManualCluster, OPERATOR_TOKEN, admin, bearer};

#[tokio::test]
async fn plain_publish_warns_of_no_change_and_of_a_rollout() {
    let cluster = ManualCluster::seeded(1, "[1]");
    let client = admin(&cluster.endpoints()).await;
    let warnings = async |document: &'static str| {
        let message = PublishRequest {
            project: "shop".into(),
            environment: "live".into(),
            format: Format::Json.into(),
            document: document.into(),
            ..PublishRequest::default()
        };
        let response = client.clone().publish(bearer(OPERATOR_TOKEN, message)).await.unwrap().into_inner();
        response.warnings.into_iter().map(|warning| warning.rule).collect::<Vec<_>>()
    };

    assert_eq!(warnings("[1]").await, ["change/none"]);
    cluster.meridian(&["rollout", "policy", "set", "slow", "--stages", "r1", "--bake", "1h"]).ok();
    cluster.meridian(&["rollout", "use", "shop/live", "slow"]).ok();
    assert_eq!(warnings("[2]").await, ["rollout/schedule"]);
}
