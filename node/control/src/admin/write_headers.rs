//! Reads the options of the released calls, whose messages cannot gain fields, from their metadata.

use meridian_flags::formats::change::Accepted;
use meridian_serve::grpc::lookup;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::writes::{self, Options, Pace, WhenBusy};

/// Far more names than rules that can be accepted.
const MAX_ACCEPTED: usize = 32;

/// Longer than the name of any check. It keeps other text out of the log.
const MAX_CHECK_NAME_BYTES: usize = 24;

#[derive(Clone, Default)]
pub(super) struct WriteHeaders {
    pub(super) options: Options,
    /// The client asks to be told if the cluster has no policy for the environment.
    pub(super) hint: bool,
}

impl WriteHeaders {
    pub(super) fn parse(metadata: &MetadataMap) -> Result<Self, Status> {
        let mut headers = Self::default();
        let Self { options, hint } = &mut headers;
        let accepted = words(metadata, "meridian-accept")
            .take(MAX_ACCEPTED)
            .filter(|name| name.len() <= MAX_CHECK_NAME_BYTES);
        options.accepted = Accepted(accepted.map(str::to_owned).collect());
        if let Some(reason) = text(metadata, "meridian-reason-bin")? {
            writes::reason(&reason)?;
            options.reason = reason;
        }
        for option in words(metadata, "meridian-rollout") {
            match option {
                "now" if options.reason.is_empty() => {
                    return Err(Status::invalid_argument(
                        "`now` needs a reason: send it as meridian-reason-bin",
                    ));
                }
                "now" => options.pace = Pace::Now,
                "again" => options.again = true,
                "replace" => options.when_busy = WhenBusy::Replace,
                "hint" => *hint = true,
                _ => {
                    let text = "meridian-rollout has an unknown option: use now, again, replace or hint";
                    return Err(Status::invalid_argument(text));
                }
            }
        }
        if let Some(policy) = text(metadata, "meridian-policy-bin")? {
            if options.pace == Pace::Now {
                return Err(Status::invalid_argument("`now` follows no policy: leave out one of the two"));
            }
            options.pace = Pace::Named(lookup::name("policy", &policy)?);
        }
        Ok(headers)
    }
}

/// The items of all lists under a key. A list that is not ASCII counts as one empty item.
fn words<'a>(metadata: &'a MetadataMap, key: &'static str) -> impl Iterator<Item = &'a str> {
    metadata.get_all(key).iter().flat_map(|list| list.to_str().unwrap_or_default().split(',')).map(str::trim)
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
            let refused = WriteHeaders::parse(&metadata).err().unwrap();
            assert!(refused.message().contains(expected), "{options}: {refused}");
        }
    }
}
