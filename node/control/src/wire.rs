//! Conversions between the model and the admin contract.

use meridian_model::audit::{Hash, Record};
use meridian_model::{EnvironmentRef, Operator, Role, SdkKey};
use meridian_proto::admin;
pub(crate) use meridian_serve::grpc::wire::{finding, release};

pub(crate) fn sdk_key(key: &SdkKey) -> admin::SdkKey {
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

pub(crate) fn operator(operator: &Operator, configured: bool) -> admin::Operator {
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

pub(crate) fn role(role: Role) -> admin::Role {
    match role {
        Role::Reader => admin::Role::Reader,
        Role::Publisher => admin::Role::Publisher,
        Role::Admin => admin::Role::Admin,
        Role::Edge => admin::Role::Edge,
    }
}

/// `None` for an unspecified or unknown role.
pub(crate) fn parse_role(number: i32) -> Option<Role> {
    match admin::Role::try_from(number).ok()? {
        admin::Role::Unspecified => None,
        admin::Role::Reader => Some(Role::Reader),
        admin::Role::Publisher => Some(Role::Publisher),
        admin::Role::Admin => Some(Role::Admin),
        admin::Role::Edge => Some(Role::Edge),
    }
}

/// A record with the hash of the chain up to it.
pub fn audit_record(record: &Record, hash: &Hash) -> admin::AuditRecord {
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
}
