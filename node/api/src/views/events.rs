//! The live events of a project.

use meridian_proto::admin;
use meridian_proto::admin::live_event::Kind;
use serde::Serialize;

#[derive(Serialize)]
pub struct LiveEvent {
    pub time_ms: u64,
    /// The node that saw it; null for a change, which all nodes agree on.
    pub node: Option<u64>,
    pub kind: &'static str,
    pub environment: String,
    pub name: String,
    pub who: String,
    pub detail: String,
}

impl From<admin::LiveEvent> for LiveEvent {
    fn from(event: admin::LiveEvent) -> Self {
        let kind = match event.kind() {
            Kind::Unspecified => "unknown",
            Kind::Change => "change",
            Kind::Connect => "connect",
            Kind::Reject => "reject",
            Kind::Exposure => "exposure",
            Kind::Custom => "event",
        };
        let admin::LiveEvent { time_ms, node, environment, name, who, detail, .. } = event;
        Self { time_ms, node: Some(node).filter(|node| *node > 0), kind, environment, name, who, detail }
    }
}
