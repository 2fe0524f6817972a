#![allow(clippy::unwrap_used)]

use meridian_flags::findings::Severity;
use meridian_model::Format;

use super::*;

fn details(status: &Status) -> admin::Refusal {
    let outer = tonic_types::Status::decode(status.details()).unwrap();
    assert_eq!((outer.code, outer.message.as_str()), (status.code().into(), status.message()));
    assert_eq!(outer.details[0].type_url, REFUSAL_TYPE_URL);
    admin::Refusal::decode(outer.details[0].value.as_slice()).unwrap()
}

#[test]
fn refusal_has_code_and_stable_reason() {
    let environment = || "shop/live".to_owned();
    for (given, code, reason) in [
        (Refusal::UnknownProject(environment()), Code::NotFound, "unknown-project"),
        (Refusal::UnknownEnvironment(environment()), Code::NotFound, "unknown-environment"),
        (Refusal::UnknownKey(environment()), Code::NotFound, "unknown-key"),
        (Refusal::UnknownOperator(environment()), Code::NotFound, "unknown-operator"),
        (
            Refusal::UnknownVersion { environment: environment(), version: 3 },
            Code::NotFound,
            "unknown-version",
        ),
        (Refusal::NoEarlierVersion(environment()), Code::FailedPrecondition, "no-earlier-version"),
        (Refusal::Exists(environment()), Code::AlreadyExists, "exists"),
        (
            Refusal::VersionConflict { environment: environment(), current: 7, expected: 6 },
            Code::FailedPrecondition,
            "version-conflict",
        ),
        (
            Refusal::FormatChange {
                environment: environment(),
                current: Format::Statsig,
                asked: Format::Json,
            },
            Code::FailedPrecondition,
            "format-change",
        ),
        (Refusal::LimitReached { what: environment(), limit: 9 }, Code::ResourceExhausted, "limit-reached"),
        (
            Refusal::PlacementConflict { current: 7, expected: 6 },
            Code::FailedPrecondition,
            "placement-conflict",
        ),
        (Refusal::Abandoned, Code::Aborted, "abandoned"),
        (Refusal::RequestIdReused, Code::InvalidArgument, "request-id-reused"),
    ] {
        let status = refusal(&given);
        assert_eq!((status.code(), status.message()), (code, given.to_string().as_str()));
        let details = details(&status);
        let current = if reason.ends_with("-conflict") { 7 } else { 0 };
        assert_eq!((details.reason.as_str(), details.current_version), (reason, current));
    }
}

#[test]
fn findings_fit_into_the_trailers_of_any_client() {
    let finding = Finding {
        path: "$.feature_gates.checkout.rules[0].conditions".to_owned(),
        rule: "statsig/unknown-condition",
        message: "x".repeat(200),
        severity: Severity::Error,
    };
    let endless = Finding { path: "$.ä".repeat(5_000), ..finding.clone() };
    for (finding, count, last) in
        [(&finding, 1, "x"), (&finding, 3, "x"), (&finding, 50, "36 more"), (&endless, 2, "2 more")]
    {
        let status = invalid_document(&vec![finding.clone(); count]);
        let details = details(&status);
        assert_eq!(details.reason, "invalid-document");
        assert!(details.findings.last().unwrap().message.starts_with(last), "{count}: {details:?}");
        let mut trailers = axum::http::HeaderMap::new();
        status.add_header(&mut trailers).unwrap();
        let bytes: usize = trailers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32).sum();
        assert!(bytes < 8 << 10, "{count} findings are {bytes} bytes");
        assert!(status.message().starts_with("the document is refused: error at $."));
    }
}
