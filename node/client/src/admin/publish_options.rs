//! The options of a publish or rollback. In `meridian.admin.v1` they travel as metadata.

use tonic::Request;
use tonic::metadata::MetadataValue;

use super::accept::Accept;

/// How a publish or rollback passes the checks and reaches the regions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PublishOptions {
    /// The effects that are allowed.
    pub accept: Vec<Accept>,
    /// The reason for `now` or `accept`, for the audit log.
    pub reason: String,
    /// The rollout policy of this publish; empty for that of the environment.
    pub policy: String,
    /// Publishes to all regions at once, and ends a running rollout. Needs a `reason`.
    pub now: bool,
    /// Allows a document that the last revert took away.
    pub again: bool,
    /// Aborts a running rollout first.
    pub replace: bool,
    /// Asks for the warning [`Published::NO_POLICY`](crate::Published::NO_POLICY).
    pub hint: bool,
}

impl PublishOptions {
    /// Options that allow these effects.
    pub fn accepting(accept: &[Accept]) -> Self {
        Self { accept: accept.to_vec(), ..Self::default() }
    }

    pub(crate) fn add_to<T>(&self, request: &mut Request<T>) {
        let Self { accept, reason, policy, now, again, replace, hint } = self;
        accept.iter().for_each(|accept| accept.add_to(request));
        let metadata = request.metadata_mut();
        for (key, text) in [("meridian-reason-bin", reason), ("meridian-policy-bin", policy)] {
            if !text.is_empty() {
                metadata.insert_bin(key, MetadataValue::from_bytes(text.as_bytes()));
            }
        }
        for (name, is_set) in [("now", now), ("again", again), ("replace", replace), ("hint", hint)] {
            if *is_set {
                metadata.append("meridian-rollout", MetadataValue::from_static(name));
            }
        }
    }
}
