//! The OpenTelemetry resource that describes this node.

use opentelemetry::KeyValue;
use opentelemetry_proto::tonic::resource::v1::Resource as OnTheWire;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_sdk::Resource;

use crate::config::{Config, Role};

/// For spans, which the SDK sends.
pub(super) fn of_node(config: &Config) -> Resource {
    let role = match config.role {
        Role::Voter => "voter",
        Role::Learner => "learner",
    };
    let attributes = [
        ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
        ("service.namespace", config.cluster_id.to_string()),
        ("service.instance.id", format!("node-{}", config.node_id)),
        ("meridian.node", config.node_id.to_string()),
        ("meridian.region", config.region.to_string()),
        ("meridian.zone", config.zone.to_string()),
        ("meridian.role", role.to_owned()),
    ];
    let attributes = attributes.map(|(key, value)| KeyValue::new(key, value));
    Resource::builder().with_service_name("meridian").with_attributes(attributes).build()
}

/// The same for metrics and events, which this node sends itself.
pub fn on_the_wire(config: &Config) -> OnTheWire {
    let ResourceAttributesWithSchema { attributes, .. } = (&of_node(config)).into();
    OnTheWire { attributes: attributes.0, ..Default::default() }
}
