//! What validation or a check has found.

use meridian_proto::admin::Finding;
use meridian_proto::admin::finding::Severity;
use serde::Serialize;

#[derive(Debug, Serialize)]
pub struct FindingView {
    pub severity: &'static str,
    pub path: String,
    pub rule: String,
    pub message: String,
}

impl From<Finding> for FindingView {
    fn from(finding: Finding) -> Self {
        let severity = match finding.severity() {
            Severity::Warning => "warning",
            Severity::Error | Severity::Unspecified => "error",
        };
        Self { severity, path: finding.path, rule: finding.rule, message: finding.message }
    }
}
