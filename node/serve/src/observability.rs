//! Metrics, traces, logs, service levels and diagnoses of a node.

pub mod diagnosis;
pub mod host_checks;
pub mod host_status;
pub mod metrics;
pub mod slo;
pub mod telemetry;
