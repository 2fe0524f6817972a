//! Protobuf conversions of what narrows a token.

use meridian_proto::raft as pb;

use super::DecodeError;
use super::rollouts::nth;
use crate::credential::{ApprovalRight, Narrowing, Scope};

/// `None` for an ordinary token, so that its bytes stay those of the released versions.
pub(super) fn narrowing_to_proto(narrowing: &Narrowing) -> Option<pb::Narrowing> {
    let environments = narrowing.environments.iter().map(ToString::to_string).collect();
    (!narrowing.is_empty()).then_some(pb::Narrowing {
        environments,
        is_policy_only: narrowing.is_policy_only,
        approvals: narrowing.approvals as u32,
    })
}

/// Refuses an environment outside of `projects`, because a token without projects is for the whole cluster.
pub(super) fn narrowing_from_proto(
    narrowing: Option<pb::Narrowing>,
    projects: &[String],
) -> Result<Narrowing, DecodeError> {
    let pb::Narrowing { environments, is_policy_only, approvals } = narrowing.unwrap_or_default();
    let environment = |text: &String| match text.parse()? {
        Scope::Environment(at) if projects.iter().any(|project| project == at.project.as_str()) => Ok(at),
        Scope::Environment(_) | Scope::Project(_) => Err(DecodeError::Field("narrowing")),
    };
    Ok(Narrowing {
        environments: environments.iter().map(environment).collect::<Result<_, _>>()?,
        is_policy_only,
        approvals: nth(&ApprovalRight::ALL, approvals, "approvals")?,
    })
}
