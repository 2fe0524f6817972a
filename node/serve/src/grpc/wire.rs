//! Conversions between the model and the public contracts.

use meridian_flags::findings::{Finding, Severity};
use meridian_model::Release;
use meridian_proto::{admin, config};

pub fn release(release: &Release) -> config::Release {
    config::Release {
        version: release.version,
        digest: release.digest.to_hex(),
        format: release.format.number(),
        size_bytes: release.size_bytes,
        author: release.author.clone(),
        message: release.message.clone(),
        time_ms: release.time_ms,
        rollback_of: release.rollback_of.unwrap_or(0),
    }
}

pub fn finding(finding: &Finding) -> admin::Finding {
    let severity = match finding.severity {
        Severity::Warning => admin::finding::Severity::Warning,
        Severity::Error => admin::finding::Severity::Error,
    };
    admin::Finding {
        path: finding.path.clone(),
        rule: finding.rule.to_owned(),
        message: finding.message.clone(),
        severity: severity.into(),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::{Digest, Format};

    use super::*;

    #[test]
    fn release_converts_all_fields() {
        let digest = Digest::of(b"{}");
        let shown = release(&Release {
            version: 3,
            digest,
            format: Format::Flagd,
            size_bytes: 2,
            author: "a".to_owned(),
            message: "m".to_owned(),
            time_ms: 4,
            rollback_of: Some(1),
            follows: None,
            provenance: Default::default(),
        });
        assert_eq!(
            shown,
            config::Release {
                version: 3,
                digest: digest.to_string(),
                format: config::Format::Flagd.into(),
                size_bytes: 2,
                author: "a".to_owned(),
                message: "m".to_owned(),
                time_ms: 4,
                rollback_of: 1,
            }
        );
        assert_eq!(shown.digest.len(), 64);
    }
}
