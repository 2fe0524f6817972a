//! The daemon's part in the responses to peers.

use std::sync::OnceLock;

use futures::future::BoxFuture;
use meridian_proto::admin::node::Service;
use meridian_proto::raft as proto;
use parking_lot::Mutex;

use super::NodeStatus;

pub(crate) type ActivityHandler =
    Box<dyn Fn(proto::ActivityRequest) -> BoxFuture<'static, proto::ActivityResponse> + Send + Sync>;

pub(crate) type AdoptionHandler =
    Box<dyn Fn(proto::UptakeRequest) -> BoxFuture<'static, proto::UptakeResponse> + Send + Sync>;

pub(crate) type SampledHandler = Box<dyn Fn(proto::SampledRequest) + Send + Sync>;

/// Data and handlers that the daemon provides for peers. Replication only passes them on.
#[derive(Default)]
pub(crate) struct Daemon {
    /// The status fields that only the daemon knows.
    pub(crate) status: Mutex<NodeStatus>,
    pub(crate) service_levels: Mutex<proto::ServiceLevelsResponse>,
    pub(crate) on_activity: OnceLock<ActivityHandler>,
    pub(crate) on_adoption: OnceLock<AdoptionHandler>,
    pub(crate) on_sampled: OnceLock<SampledHandler>,
}

impl Daemon {
    pub(super) fn new(software_version: String) -> Self {
        let status = NodeStatus { software_version, service: Service::Serving as u32, ..Default::default() };
        Self { status: Mutex::new(status), ..Self::default() }
    }

    pub(crate) async fn adoption(&self, request: proto::UptakeRequest) -> proto::UptakeResponse {
        match self.on_adoption.get() {
            Some(handler) => handler(request).await,
            None => proto::UptakeResponse::default(),
        }
    }

    pub(crate) async fn activity(&self, request: proto::ActivityRequest) -> proto::ActivityResponse {
        match self.on_activity.get() {
            Some(handler) => handler(request).await,
            None => proto::ActivityResponse::default(),
        }
    }
}
