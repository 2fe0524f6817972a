//! Conversions between the model and the public contracts.

use meridian_flags::formats::{Finding, Severity};
use meridian_model::audit::{Hash, Record};
use meridian_model::{EnvironmentRef, Operator, Release, Role, SdkKey};
use meridian_proto::{admin, config};

pub(crate) fn release(release: &Release) -> config::Release {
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

pub(super) fn finding(finding: &Finding) -> admin::Finding {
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

pub(super) fn sdk_key(key: &SdkKey) -> admin::SdkKey {
    let EnvironmentRef { project, environment } = &key.environment;
    admin::SdkKey {
        id: key.hash.id().to_string(),
        prefix: key.prefix.clone(),
        project: project.to_string(),
        environment: environment.to_string(),
        label: key.label.clone(),
        created_at_ms: key.created_at_ms,
        expires_at_ms: key.expires_at_ms,
    }
}

pub(super) fn operator(operator: &Operator, configured: bool) -> admin::Operator {
    admin::Operator {
        id: operator.hash.id().to_string(),
        name: operator.name.clone(),
        prefix: operator.prefix.clone(),
        role: role(operator.role).into(),
        projects: operator.scopes().iter().map(ToString::to_string).collect(),
        created_at_ms: operator.created_at_ms,
        expires_at_ms: operator.expires_at_ms,
        configured,
    }
}

pub(super) fn role(role: Role) -> admin::Role {
    match role {
        Role::Reader => admin::Role::Reader,
        Role::Publisher => admin::Role::Publisher,
        Role::Admin => admin::Role::Admin,
        Role::Edge => admin::Role::Edge,
    }
}

/// `None` for an unspecified or unknown role.
pub(super) fn parse_role(number: i32) -> Option<Role> {
    match admin::Role::try_from(number).ok()? {
        admin::Role::Unspecified => None,
        admin::Role::Reader => Some(Role::Reader),
        admin::Role::Publisher => Some(Role::Publisher),
        admin::Role::Admin => Some(Role::Admin),
        admin::Role::Edge => Some(Role::Edge),
    }
}

/// A record with the hash of the chain up to it.
pub(super) fn audit_record(record: &Record, hash: &Hash) -> admin::AuditRecord {
    let request_id = record.request_id.map(|id| uuid::Uuid::from_bytes(id.0).hyphenated().to_string());
    admin::AuditRecord {
        sequence: record.sequence,
        time_ms: record.time_ms,
        actor: record.actor.clone(),
        origin: record.origin.clone(),
        action: record.action.clone(),
        project: record.project.clone(),
        subject: record.subject.clone(),
        before_version: record.before_version,
        after_version: record.after_version,
        outcome: record.outcome.clone(),
        detail: record.detail.clone(),
        request_id: request_id.unwrap_or_default(),
        hash: hex::encode(hash),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_model::{Digest, Format};

    use super::*;

    #[test]
    fn roles_round_trip() {
        for known in [Role::Edge, Role::Reader, Role::Publisher, Role::Admin] {
            assert_eq!(parse_role(role(known).into()), Some(known));
        }
        for unknown in [0, 5, -1] {
            assert_eq!(parse_role(unknown), None);
        }
    }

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
