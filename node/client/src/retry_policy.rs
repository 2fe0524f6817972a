//! Classifies a failed attempt, so that `read` and `change` can decide whether to retry.

use std::error::Error as _;
use std::time::Duration;

use meridian_proto::admin::Refusal;
use meridian_proto::config::Stale;
use meridian_proto::reason::STREAM_AGE;
use prost::Message as _;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::backpressure;
use crate::channel::ForeignError;
use crate::endpoint::Scheme;
use crate::{Endpoint, Error};

/// The metadata key of a follower's leader hint.
const LEADER: &str = "meridian-leader";

/// Last part of the type URL of a [`Refusal`] among the status details.
const REFUSAL: &str = "/meridian.admin.v1.Refusal";

const STALE: &str = "/meridian.config.v1.Stale";

#[derive(Debug, PartialEq)]
pub(crate) enum AttemptError {
    /// A definite response, which another node would repeat.
    Final(Error),
    /// There is no connection, so the request was not sent.
    Unreachable { why: String },
    /// The handshake failed permanently, or the port is not a node's. The request had no effect.
    Handshake { why: String },
    /// The node did nothing and gave a retry-after.
    Limited { wait: Duration, why: String },
    /// The stream has reached its maximum age. The node is healthy.
    Aged { why: String },
    /// The node did nothing; another one may do it.
    Elsewhere { leader: Option<Endpoint>, why: String },
    /// The node cannot meet the consistency requirement; another one may.
    Stale(Box<Stale>),
    /// A change may have committed. `is_broken` means that the connection is unusable.
    Ambiguous { why: String, is_broken: bool },
    /// The attempt timed out. A change may have committed.
    Silent,
}

impl AttemptError {
    pub(crate) fn why(self) -> String {
        match self {
            Self::Final(error) => error.to_string(),
            Self::Unreachable { why }
            | Self::Handshake { why }
            | Self::Limited { why, .. }
            | Self::Aged { why }
            | Self::Elsewhere { why, .. }
            | Self::Ambiguous { why, .. } => why,
            Self::Stale(stale) => stale.reason,
            Self::Silent => "no answer in time".to_owned(),
        }
    }
}

/// Classifies the status of a request that was sent.
pub(crate) fn classify(status: &Status) -> AttemptError {
    if let Some(foreign) = causes(status).find_map(|cause| cause.downcast_ref::<ForeignError>()) {
        return classify_foreign(foreign);
    }
    // Only statuses from the transport have a source.
    if status.source().is_some() {
        let why = root_cause(status);
        return if causes(status).any(|cause| cause.is::<tonic::ConnectError>()) {
            AttemptError::Unreachable { why }
        } else {
            AttemptError::Ambiguous { why: format!("the connection broke: {why}"), is_broken: true }
        };
    }
    let why = || match status.message() {
        "" if status.code() == Code::Unimplemented => {
            "it does not know this call: it is an older node that needs an upgrade, or not a Meridian node"
                .to_owned()
        }
        "" => status.code().description().to_owned(),
        message => message.to_owned(),
    };
    match status.code() {
        Code::Unavailable if is_max_age(status) => AttemptError::Aged { why: why() },
        // Unimplemented: nodes of two versions serve together while they are being upgraded.
        Code::Unavailable | Code::Unimplemented => {
            AttemptError::Elsewhere { leader: leader(status), why: why() }
        }
        Code::Ok
        | Code::Cancelled
        | Code::Unknown
        | Code::DeadlineExceeded
        | Code::Internal
        | Code::DataLoss => AttemptError::Ambiguous { why: why(), is_broken: false },
        Code::NotFound => AttemptError::Final(Error::NotFound {
            reason: detail::<Refusal>(status, REFUSAL).unwrap_or_default().reason,
            message: why(),
        }),
        Code::Unauthenticated => AttemptError::Final(Error::Unauthenticated { message: why() }),
        Code::PermissionDenied => AttemptError::Final(Error::PermissionDenied { message: why() }),
        Code::FailedPrecondition if let Some(mut stale) = detail::<Stale>(status, STALE) => {
            if stale.reason.is_empty() {
                stale.reason = why();
            }
            AttemptError::Stale(Box::new(stale))
        }
        code @ (Code::InvalidArgument
        | Code::AlreadyExists
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::Aborted
        | Code::OutOfRange) => AttemptError::Final(match (detail(status, REFUSAL), code) {
            (None, Code::InvalidArgument) => Error::Invalid { message: why() },
            (None, Code::ResourceExhausted) => match backpressure::retry_after(status) {
                Some(wait) => return AttemptError::Limited { wait, why: why() },
                None => Error::Busy { message: why(), retry_after: None },
            },
            (refusal, _) => {
                let Refusal { reason, findings, current_version } = refusal.unwrap_or_default();
                Error::Refused { reason, message: why(), findings, current_version }
            }
        }),
    }
}

fn classify_foreign(foreign: &ForeignError) -> AttemptError {
    let why = foreign.to_string();
    match foreign {
        ForeignError::PeerPort => AttemptError::Handshake { why },
        ForeignError::Http { status, .. } => match status.as_u16() {
            408 | 429 => AttemptError::Elsewhere { leader: None, why },
            // A proxy may have passed the request on before it lost the node.
            500 | 502.. => AttemptError::Ambiguous { why, is_broken: false },
            _ => AttemptError::Handshake { why },
        },
    }
}

/// The innermost cause of an error: the outer ones only say "transport error".
pub(crate) fn root_cause(error: &Dyn) -> String {
    causes(error).last().unwrap_or(error).to_string()
}

fn causes(error: &Dyn) -> impl Iterator<Item = &Dyn> {
    std::iter::successors(Some(error), |error| (*error).source())
}

type Dyn = dyn std::error::Error + 'static;

/// Accepts only a hint without a scheme, because a node must not decide whether the client uses TLS.
fn leader(status: &Status) -> Option<Endpoint> {
    let hint: Endpoint = status.metadata().get(LEADER)?.to_str().ok()?.parse().ok()?;
    (hint.scheme() == Scheme::Unspecified).then_some(hint)
}

fn is_max_age(status: &Status) -> bool {
    let info = status.get_details_error_info();
    info.is_some_and(|info| info.domain == backpressure::DOMAIN && info.reason == STREAM_AGE)
}

pub(crate) fn detail<M: prost::Message + Default>(status: &Status, type_url: &str) -> Option<M> {
    let details = tonic_types::Status::decode(status.details()).ok()?.details;
    let any = details.into_iter().find(|any| any.type_url.ends_with(type_url))?;
    M::decode(any.value.as_slice()).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_proto::admin::Finding;

    use super::*;

    fn refused(code: Code, message: &str, refusal: &Refusal) -> Status {
        detailed(code, message, REFUSAL, refusal.encode_to_vec())
    }

    fn detailed(code: Code, message: &str, type_url: &str, value: Vec<u8>) -> Status {
        let any = prost_types::Any { type_url: format!("type.googleapis.com{type_url}"), value };
        let other = prost_types::Any { type_url: "type.googleapis.com/other".into(), value: vec![0xff] };
        let details =
            tonic_types::Status { code: code.into(), message: message.into(), details: vec![other, any] };
        Status::with_details(code, message, details.encode_to_vec().into())
    }

    #[test]
    fn classify_decodes_refusal() {
        let finding = Finding { path: "$.a".into(), rule: "json/x".into(), ..Finding::default() };
        let refusal =
            Refusal { reason: "version-conflict".into(), findings: vec![finding], current_version: 7 };
        for code in [Code::FailedPrecondition, Code::Aborted, Code::InvalidArgument, Code::ResourceExhausted]
        {
            let AttemptError::Final(Error::Refused { reason, message, findings, current_version }) =
                classify(&refused(code, "no", &refusal))
            else {
                panic!("{code:?} is not a refusal");
            };
            assert_eq!((reason.as_str(), message.as_str(), current_version), ("version-conflict", "no", 7));
            assert_eq!(findings, refusal.findings);
        }
        let gone = refused(Code::NotFound, "no", &Refusal { reason: "unknown-key".into(), ..refusal });
        assert!(
            matches!(classify(&gone), AttemptError::Final(Error::NotFound { reason, .. }) if reason == "unknown-key")
        );
    }

    #[test]
    fn classify_decodes_stale() {
        let stale = Stale { version: 7, reason: "behind".into(), ..Stale::default() };
        let status = detailed(Code::FailedPrecondition, "no", STALE, stale.encode_to_vec());
        assert_eq!(classify(&status), AttemptError::Stale(Box::new(stale.clone())));
        let other = detailed(Code::InvalidArgument, "no", STALE, stale.encode_to_vec());
        assert!(matches!(classify(&other), AttemptError::Final(_)), "of a stale node only in its own code");
    }

    #[test]
    fn classify_ignores_malformed_details() {
        let status = Status::with_details(Code::InvalidArgument, "no", vec![0xff; 40].into());
        assert_eq!(classify(&status), AttemptError::Final(Error::Invalid { message: "no".into() }));
    }

    #[test]
    fn classify_maps_each_code() {
        for (code, expected) in [
            (Code::Unavailable, "elsewhere"),
            (Code::Unimplemented, "elsewhere"),
            (Code::Cancelled, "ambiguous"),
            (Code::Unknown, "ambiguous"),
            (Code::DeadlineExceeded, "ambiguous"),
            (Code::Internal, "ambiguous"),
            (Code::DataLoss, "ambiguous"),
            (Code::NotFound, "final"),
            (Code::InvalidArgument, "final"),
            (Code::PermissionDenied, "final"),
            (Code::Unauthenticated, "final"),
            (Code::AlreadyExists, "final"),
            (Code::FailedPrecondition, "final"),
            (Code::ResourceExhausted, "final"),
        ] {
            let found = match classify(&Status::new(code, "")) {
                AttemptError::Final(_) => "final",
                AttemptError::Elsewhere { .. } => "elsewhere",
                AttemptError::Ambiguous { is_broken: false, .. } => "ambiguous",
                other => panic!("{code:?}: {other:?}"),
            };
            assert_eq!(found, expected, "{code:?}");
        }
    }

    #[test]
    fn leader_hint_needs_endpoint_without_scheme() {
        for (hint, expected) in [
            ("10.0.0.1:7400", Some("10.0.0.1:7400")),
            ("https://x:1", None),
            ("http://x:1", None),
            ("", None),
        ] {
            let mut status = Status::unavailable("not the leader");
            status.metadata_mut().insert(LEADER, hint.parse().unwrap());
            let AttemptError::Elsewhere { leader, .. } = classify(&status) else { panic!("not elsewhere") };
            assert_eq!(leader.map(|leader| leader.to_string()).as_deref(), expected);
        }
    }

    #[test]
    fn classify_recognises_stream_age() {
        for (domain, is_ours) in [("meridian", true), ("elsewhere", false)] {
            let reason = tonic_types::ErrorDetails::with_error_info(STREAM_AGE, domain, []);
            let status = Status::with_error_details(Code::Unavailable, "too old", reason);
            assert_eq!(matches!(classify(&status), AttemptError::Aged { .. }), is_ours, "{domain}");
        }
    }

    #[test]
    fn classify_separates_retry_after_from_busy() {
        let retry = tonic_types::ErrorDetails::with_retry_info(Some(Duration::from_secs(2)));
        let limited = Status::with_error_details(Code::ResourceExhausted, "slow down", retry);
        assert!(matches!(classify(&limited), AttemptError::Limited { why, .. } if why == "slow down"));
        let busy = classify(&Status::resource_exhausted("full"));
        assert!(matches!(busy, AttemptError::Final(Error::Busy { retry_after: None, .. })));
    }

    #[test]
    fn classify_doubts_only_pages_that_may_follow_a_change() {
        for (code, expected) in [
            (200, "handshake"),
            (403, "handshake"),
            (413, "handshake"),
            (429, "elsewhere"),
            (504, "ambiguous"),
        ] {
            let page = ForeignError::Http { status: code.try_into().unwrap(), origin: String::new() };
            let found = match classify(&Status::from_error(Box::new(page))) {
                AttemptError::Handshake { .. } => "handshake",
                AttemptError::Elsewhere { .. } => "elsewhere",
                AttemptError::Ambiguous { is_broken: false, .. } => "ambiguous",
                other => panic!("{code}: {other:?}"),
            };
            assert_eq!(found, expected, "{code}");
        }
    }

    #[test]
    fn classify_separates_broken_from_unsent() {
        let broken = Status::from_error(Box::new(std::io::Error::from(std::io::ErrorKind::ConnectionReset)));
        assert!(matches!(classify(&broken), AttemptError::Ambiguous { is_broken: true, .. }));
        let refused = std::io::Error::from(std::io::ErrorKind::ConnectionRefused);
        let never_left = Status::from_error(Box::new(tonic::ConnectError(Box::new(refused))));
        assert!(matches!(classify(&never_left), AttemptError::Unreachable { .. }));
    }
}
