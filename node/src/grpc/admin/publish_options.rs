//! Reads the options of a publish or rollback. They are metadata, because a new request field would break the
//! struct literals of applications.

use meridian_model::formats::change::Accepted;
use meridian_model::rollout::{Overrides, Pace};
use tonic::Status;
use tonic::metadata::MetadataMap;

use super::change;
use crate::grpc::lookup;

/// Longer than the name of any check. It keeps other text out of the log.
const MAX_CHECK_NAME_BYTES: usize = 24;

#[derive(Clone, Debug, Default)]
pub(super) struct PublishOptions {
    pub(super) pace: Pace,
    pub(super) overrides: Overrides,
    /// The client asks to be told if the cluster has no policy for the environment.
    pub(super) hint: bool,
}

impl PublishOptions {
    pub(super) fn parse(metadata: &MetadataMap, accepted: &Accepted) -> Result<Self, Status> {
        let mut options = Self::default();
        let Self { pace, overrides, hint } = &mut options;
        overrides
            .accepted
            .extend(accepted.0.iter().filter(|name| name.len() <= MAX_CHECK_NAME_BYTES).cloned());
        overrides.reason =
            text(metadata, "meridian-reason-bin")?.map(change::reason).transpose()?.unwrap_or_default();
        let lists = metadata.get_all("meridian-rollout").iter().map(|list| list.to_str().unwrap_or_default());
        for option in lists.flat_map(|list| list.split(',')) {
            match option.trim() {
                "now" if overrides.reason.is_empty() => {
                    return Err(Status::invalid_argument(
                        "`now` needs a reason: send it as meridian-reason-bin",
                    ));
                }
                "now" => *pace = Pace::Now,
                "again" => overrides.again = true,
                "replace" => overrides.replace = true,
                "hint" => *hint = true,
                _ => {
                    let text = "meridian-rollout has an unknown option: use now, again, replace or hint";
                    return Err(Status::invalid_argument(text));
                }
            }
        }
        if let Some(policy) = text(metadata, "meridian-policy-bin")? {
            if *pace == Pace::Now {
                return Err(Status::invalid_argument("`now` follows no policy: leave out one of the two"));
            }
            *pace = Pace::Named(lookup::name("policy", &policy)?);
        }
        Ok(options)
    }
}

fn text(metadata: &MetadataMap, key: &'static str) -> Result<Option<String>, Status> {
    let Some(value) = metadata.get_bin(key) else { return Ok(None) };
    let text = value.to_bytes().ok().and_then(|bytes| String::from_utf8(bytes.to_vec()).ok());
    text.map(Some)
        .ok_or_else(|| Status::invalid_argument(format!("{key} is malformed: send UTF-8 in base64")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tonic::metadata::MetadataValue;

    use super::*;

    #[test]
    fn incomplete_or_unknown_options_are_refused() {
        for (options, reason, expected) in [
            ("again, now", None, "needs a reason"),
            ("now", Some(&b" "[..]), "reason is empty"),
            ("now", Some(&b"\xff"[..]), "malformed"),
            ("now", Some(&b"why"[..]), "follows no policy"),
            ("nwo", None, "unknown option"),
        ] {
            let mut metadata = MetadataMap::new();
            metadata.insert("meridian-rollout", options.parse().unwrap());
            metadata.insert_bin("meridian-policy-bin", MetadataValue::from_bytes(b"quick"));
            if let Some(reason) = reason {
                metadata.insert_bin("meridian-reason-bin", MetadataValue::from_bytes(reason));
            }
            let refused = PublishOptions::parse(&metadata, &Accepted(Vec::new())).unwrap_err();
            assert!(refused.message().contains(expected), "{options}: {refused}");
        }
    }
}
