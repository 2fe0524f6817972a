//! Metrics, traces, logs, service levels and diagnoses of a node.

pub(crate) mod diagnosis;
pub(crate) mod host_checks;
pub(crate) mod host_status;
pub mod metrics;
pub mod slo;
pub mod telemetry;
