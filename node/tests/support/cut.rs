//! A partition without `meridian drill`, which ends its fault when a read is slow.

use std::time::Duration;

use meridian_proto::admin::HoldDrillRequest;
use tokio::runtime::Runtime;
use uuid::Uuid;

use super::{Node, OPERATOR_TOKEN, admin, bearer};

/// The longest that a node accepts.
const LEASE_MS: u64 = 10_000;

const RENEW_INTERVAL: Duration = Duration::from_millis(500);

/// Renews its lease until it is dropped.
pub(crate) struct Cut {
    _renewals: Runtime,
}

impl Cut {
    /// Returns when the node is cut off from the members with these ids.
    pub(crate) fn between(node: &Node, others: &[u64]) -> Self {
        let request = HoldDrillRequest {
            node: node.id as u64,
            drill: Uuid::new_v4().to_string(),
            purpose: "a test".to_owned(),
            lease_ms: LEASE_MS,
            cut_from: others.to_vec(),
            ..Default::default()
        };
        let runtime = Runtime::new().unwrap();
        let mut client = runtime.block_on(admin(&node.listen.grpc.to_string()));
        runtime.block_on(client.hold_drill(bearer(OPERATOR_TOKEN, request.clone()))).unwrap();
        runtime.spawn(async move {
            loop {
                tokio::time::sleep(RENEW_INTERVAL).await;
                client.hold_drill(bearer(OPERATOR_TOKEN, request.clone())).await.unwrap();
            }
        });
        Self { _renewals: runtime }
    }
}
