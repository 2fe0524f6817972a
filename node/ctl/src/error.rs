//! The error of a command, with its hint and exit code.

use std::fmt::Write as _;
use std::num::NonZeroU64;

use meridian_api::views::FindingView;
use meridian_client::proto::admin_v2::{Advice, Remedy};
use meridian_client::proto::{reason, rule};
use meridian_client::{Accept, Error};
use serde::Serialize;

use crate::format::DocumentFormat;
use crate::names::EnvironmentName;
use crate::text::{clean, millis, shell_word, span};
use crate::{exit, remedies};

/// Applies to text only. JSON lists all findings.
const MAX_FINDINGS_SHOWN: usize = 30;

/// The message of this finding has its own advice, such as a setting.
const DOCUMENT_TOO_LARGE: &str = "document/too-large";

pub(crate) const SETTLED_HINT: &str = "the request made no version: either it found its document served already, or `outcome --settle` ended it";

/// A failed command. As JSON, `{"error": {…}}`.
#[derive(Debug, Serialize)]
pub(crate) struct CommandError {
    pub(crate) code: Kind,
    reason: Box<str>,
    pub(crate) message: String,
    hint: Box<str>,
    /// The further objections against a write.
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    also: Box<[String]>,
    findings: Box<[FindingView]>,
    request_id: Option<Box<str>>,
    /// Set with `busy`, if the node gave a time.
    retry_after_ms: Option<NonZeroU64>,
}

/// One for each exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    Failed,
    Usage,
    NotFound,
    VersionConflict,
    DocumentRefused,
    NotAllowed,
    Unavailable,
    OutcomeUnknown,
    Stale,
    Unhealthy,
    NotInTime,
    Busy,
    RolloutEnded,
}

impl Kind {
    const ALL: [Self; 13] = [
        Self::Failed,
        Self::Usage,
        Self::NotFound,
        Self::VersionConflict,
        Self::DocumentRefused,
        Self::NotAllowed,
        Self::Unavailable,
        Self::OutcomeUnknown,
        Self::Stale,
        Self::Unhealthy,
        Self::NotInTime,
        Self::Busy,
        Self::RolloutEnded,
    ];

    pub(crate) fn exit_code(self) -> u8 {
        match self {
            Self::Failed => exit::FAILED,
            Self::Usage => exit::USAGE,
            Self::NotFound => exit::NOT_FOUND,
            Self::VersionConflict => exit::VERSION_CONFLICT,
            Self::DocumentRefused => exit::DOCUMENT_REFUSED,
            Self::NotAllowed => exit::NOT_ALLOWED,
            Self::Unavailable => exit::UNAVAILABLE,
            Self::OutcomeUnknown => exit::OUTCOME_UNKNOWN,
            Self::Stale => exit::STALE,
            Self::Unhealthy => exit::UNHEALTHY,
            Self::NotInTime => exit::NOT_IN_TIME,
            Self::Busy => exit::BUSY,
            Self::RolloutEnded => exit::ROLLOUT_ENDED,
        }
    }
}

/// The `code` of each error, and the exit code that goes with it.
pub fn error_codes() -> impl Iterator<Item = (String, u8)> {
    Kind::ALL.into_iter().map(|kind| {
        let name = serde_json::json!(kind).as_str().unwrap_or_default().to_owned();
        (name, kind.exit_code())
    })
}

impl CommandError {
    pub(crate) fn new(code: Kind, message: impl Into<String>) -> Self {
        Self {
            code,
            reason: Box::default(),
            message: message.into(),
            hint: Box::default(),
            also: Box::default(),
            findings: Box::default(),
            request_id: None,
            retry_after_ms: None,
        }
    }

    /// A general failure, with exit code 1.
    pub(crate) fn local(message: impl Into<String>) -> Self {
        Self::new(Kind::Failed, message)
    }

    /// Converts a failed change, with a hint of its own for the case that the outcome is unknown.
    pub(crate) fn hint_if_unknown(error: Error, hint: &str) -> Self {
        match error {
            Error::Unknown { .. } => Self::from(error).hint(hint),
            error => error.into(),
        }
    }

    /// Names the command that creates the project or the environment, if the error is that one of them is missing.
    pub(crate) fn hint_if_missing(self, at: &EnvironmentName) -> Self {
        let command = match &*self.reason {
            reason::UNKNOWN_PROJECT => format!("project create {}", shell_word(at.project.as_str())),
            reason::UNKNOWN_ENVIRONMENT => format!("env create {}", shell_word(&at.to_string())),
            reason::UNKNOWN_OBJECT => {
                return self.hint(format!(
                    "`meridian flag list {}` shows what there is",
                    shell_word(&at.to_string())
                ));
            }
            _ => return self,
        };
        self.hint(format!("`meridian project list` shows what there is; `meridian {command}` creates it"))
    }

    /// Offers the format `text` for a file that is not JSON. A flag set gets no such offer, because SDKs could not read it.
    pub(crate) fn hint_if_not_json(self, format: DocumentFormat, as_text: &str) -> Self {
        if format != DocumentFormat::Json || self.findings.iter().all(|it| it.rule != rule::JSON_INVALID) {
            return self;
        }
        self.hint(format!("correct the document. If your program reads this file as it is, {as_text}"))
    }

    pub(crate) fn reason(self, reason: &str) -> Self {
        Self { reason: reason.into(), ..self }
    }

    /// Prefixes the message with its subject.
    pub(crate) fn about(self, subject: &str) -> Self {
        Self { message: format!("{subject}: {}", self.message), ..self }
    }

    pub(crate) fn hint(self, hint: impl Into<String>) -> Self {
        Self { hint: hint.into().into(), ..self }
    }

    pub(crate) fn also(self, also: Box<[String]>) -> Self {
        Self { also, ..self }
    }

    pub(crate) fn exit_code(&self) -> u8 {
        self.code.exit_code()
    }

    /// The text form, without a line end.
    pub(crate) fn text(&self) -> String {
        let mut text = format!("error: {}", clean(&self.message));
        // Findings without a path are already in the message, and so is a single pin or excess of size.
        let is_told = |finding: &FindingView| {
            finding.path.is_empty()
                || [rule::PIN_STOPS, DOCUMENT_TOO_LARGE].contains(&finding.rule.as_str())
                    && self.findings.len() == 1
                    && self.message.contains(&finding.message)
        };
        let findings = || self.findings.iter().filter(|finding| !is_told(finding));
        for finding in findings().take(MAX_FINDINGS_SHOWN) {
            let _ = if finding.rule == rule::STOP_VALUE_NEEDED {
                write!(text, "\nhint: {}", clean(&finding.message))
            } else {
                write!(text, "\n  {}", crate::findings::line(finding))
            };
        }
        if let Some(more @ 1..) = findings().count().checked_sub(MAX_FINDINGS_SHOWN) {
            let _ = write!(text, "\n  and {more} more: --output json lists them all");
        }
        if !self.hint.is_empty() {
            let _ = write!(text, "\nhint: {}", self.hint);
        }
        for other in &self.also {
            let _ = write!(text, "\nalso: {other}");
        }
        text
    }

    /// The JSON form, without a line end.
    pub(crate) fn json(&self) -> String {
        let body = serde_json::to_string(self).expect("strings and numbers are always JSON");
        format!(r#"{{"error":{body}}}"#)
    }
}

impl From<Error> for CommandError {
    fn from(error: Error) -> Self {
        Self::of_call(error, None)
    }
}

impl CommandError {
    pub(crate) fn of_call(error: Error, advice: Option<Advice>) -> Self {
        let message = error.to_string();
        match error {
            Error::Refused { reason, findings, current_version, .. } => {
                let accepts: Vec<_> = findings.iter().map(|it| Accept::of_rule(&it.rule)).collect();
                let advice = advice.unwrap_or_default();
                let (kind, hint) = match reason.as_str() {
                    reason::VERSION_CONFLICT => {
                        let hint = format!(
                            "look at version {current_version} with `meridian get` or `meridian diff`, then repeat with \
                             --expect-version {current_version}"
                        );
                        (Kind::VersionConflict, hint)
                    }
                    reason::ID_LIST_CONFLICT => (Kind::VersionConflict, "repeat the command, or plan again".to_owned()),
                    // The message has the way out.
                    reason::OBJECT_CONFLICT if findings.is_empty() || findings.iter().any(|it| it.rule == rule::STOP_UNFORCED) => {
                        (Kind::VersionConflict, String::new())
                    }
                    reason::OBJECT_CONFLICT => {
                        (Kind::VersionConflict, "get the objects again with `meridian flag get PROJECT/ENV ID`, and redo the edit".to_owned())
                    }
                    reason::OBJECT_REFERENCED => {
                        let hint = "delete them together, or change the others first; `meridian flag refs PROJECT/ENV ID` lists all";
                        (Kind::Failed, hint.to_owned())
                    }
                    reason::MASS_REMOVAL => (Kind::DocumentRefused, "`--accept removed` accepts it".to_owned()),
                    reason::PLACEMENT_CONFLICT => {
                        (Kind::VersionConflict, "look with `meridian placement show`, then repeat".to_owned())
                    }
                    reason::INVALID_DOCUMENT if matches!(&findings[..], [only] if only.rule == DOCUMENT_TOO_LARGE) => {
                        (Kind::DocumentRefused, String::new())
                    }
                    reason::INVALID_DOCUMENT if !accepts.is_empty() && accepts.iter().all(|it| *it == Some(Accept::UnknownEvaluator)) => {
                        let hint = "add the evaluator, or accept its absence with `--accept unknown-evaluator`";
                        (Kind::DocumentRefused, hint.to_owned())
                    }
                    reason::INVALID_DOCUMENT => {
                        let hint =
                            "correct the document; `meridian publish … --validate-only` checks it without publishing";
                        (Kind::DocumentRefused, hint.to_owned())
                    }
                    reason::ABANDONED => (Kind::Failed, SETTLED_HINT.to_owned()),
                    reason::FORMAT_CHANGE | reason::UNACCEPTED_CHANGE => {
                        let names = findings.iter().filter_map(|it| it.rule.rsplit('/').next());
                        // The log refuses a concurrent change of the format without findings.
                        let names = names.chain(findings.is_empty().then_some("format"));
                        let kind = if reason == reason::FORMAT_CHANGE { Kind::Failed } else { Kind::DocumentRefused };
                        (kind, remedies::accept(names))
                    }
                    reason::ROLLOUT_RUNNING | reason::ROLLOUT_MOVED | reason::APPROVAL_NEEDED => (Kind::VersionConflict, String::new()),
                    reason::SCHEMA_REFUSED => {
                        let is_mismatch = findings.iter().any(|it| it.rule == "schema/mismatch");
                        let hint = "correct the value, or change or remove the schema: `meridian help schemas` shows how";
                        (Kind::DocumentRefused, if is_mismatch { hint.to_owned() } else { String::new() })
                    }
                    reason::QUEUE_DROPPED => (Kind::RolloutEnded, String::new()),
                    reason::REVERTED_BEFORE => (Kind::DocumentRefused, String::new()),
                    reason::LIFETIME_OVER => (Kind::Failed, "pass a lifetime, such as `--expires 7d`".to_owned()),
                    reason::NO_EARLIER_VERSION => {
                        let hint = "`meridian history PROJECT/ENV` shows what there is; name a version with `--to`";
                        (Kind::Failed, hint.to_owned())
                    }
                    // Other rules cannot be forced, and their messages contain their own advice.
                    reason::MEMBER_RULES if advice.offers(Remedy::Force) => {
                        let hint = "`--force` overrides each rule that is marked (can be forced), and no other";
                        (Kind::Failed, hint.to_owned())
                    }
                    _ => (Kind::Failed, String::new()),
                };
                let findings = findings.into_iter().map(FindingView::from).collect();
                Self { findings, ..Self::new(kind, message) }.reason(&reason).hint(hint)
            }
            Error::NotFound { reason, .. } => {
                let hint = match reason.as_str() {
                    reason::NOTHING_PUBLISHED => "publish something with `meridian publish`, or begin with `meridian flag create PROJECT/ENV NAME --format FORMAT`",
                    reason::UNKNOWN_PROJECT => "`meridian project list` shows what there is; `meridian project create NAME` creates it",
                    reason::UNKNOWN_ENVIRONMENT => "`meridian project list` shows what there is; `meridian env create PROJECT/ENV` creates it",
                    reason::UNKNOWN_ID_LIST => "`meridian list show PROJECT/ENV` shows what there is",
                    reason::NOT_MIRRORED => "`meridian mirror status` shows what there is",
                    reason::NOT_EXPIRED => "`meridian expired list` shows what there is",
                    reason::UNKNOWN_ISSUER => "`meridian issuer set` adds an issuer, and `meridian issuer allow` a rule",
                    reason::UNKNOWN_KEY => "`meridian key list` shows what there is",
                    reason::UNKNOWN_OBJECT => "`meridian flag list PROJECT/ENV` shows what there is",
                    reason::UNKNOWN_OPERATOR => "`meridian operator list` shows what there is",
                    reason::UNKNOWN_POLICY => "`meridian rollout policy set NAME --stages REGIONS` creates a policy",
                    reason::UNKNOWN_VERSION => "`meridian history PROJECT/ENV` shows what there is",
                    _ => "`meridian project list` shows the projects, their environments and newest versions",
                };
                Self::new(Kind::NotFound, message).reason(&reason).hint(hint)
            }
            Error::Invalid { .. } | Error::Malformed { .. } => Self::new(Kind::Failed, message),
            Error::Unauthenticated { .. } => Self::new(Kind::NotAllowed, message)
                .hint("give the operator token with --token-file, --token or MERIDIAN_TOKEN, choose a --context, or run `meridian login`. For `meridian dev`, paste its `export` lines"),
            Error::PermissionDenied { .. } => Self::new(Kind::NotAllowed, message).hint(
                "check that --token or MERIDIAN_TOKEN is meant for this cluster; an admin makes a token with `meridian \
                 operator create NAME --role ROLE`. An SDK key only reads its own environment",
            ),
            Error::Busy { retry_after, .. } => {
                // Rounded up, so that a script never retries too early.
                let retry_after_ms = retry_after.map(|wait| millis(wait).saturating_add(1));
                let when = match retry_after_ms {
                    Some(ms) => format!("come back in {}. `meridian limit show` lists the quotas", span(ms)),
                    None => "repeat when the cause is over. `meridian doctor` lists the problems".to_owned(),
                };
                let hint = format!("nothing was changed; {when}");
                Self { retry_after_ms: retry_after_ms.and_then(NonZeroU64::new), ..Self::new(Kind::Busy, message) }.hint(hint)
            }
            Error::Handshake { .. } => Self::new(Kind::Unavailable, message).hint(
                "nothing was changed; an endpoint is https:// or http:// and a node's gRPC port, 7400 by default. For \
                 TLS see --ca, --client-certificate and --server-name",
            ),
            Error::Unavailable { message } if message.starts_with(Error::QUORUM_LOST) => Self::new(Kind::Unavailable, message)
                .hint("nothing was changed, and nodes still serve their flags. `meridian status` names the missing voters, and `meridian help quorum-lost` is the runbook"),
            Error::Unavailable { .. } => Self::new(Kind::Unavailable, message)
                .hint("nothing was changed; `meridian status` shows whether a node answers and whether the quorum is lost. Name other nodes with --endpoints or MERIDIAN_ENDPOINTS. Without a cluster, begin with `meridian dev`"),
            Error::Unknown { request_id, .. } => {
                let hint = format!(
                    "the change may have been made: ask with `meridian outcome {request_id}`, or repeat the command with \
                     --request-id {request_id}: it is made at most once, and the answer is the first outcome. `meridian status` shows whether the quorum is lost"
                );
                Self { request_id: Some(request_id.into()), ..Self::new(Kind::OutcomeUnknown, message) }.hint(hint)
            }
            Error::MaybeDone { .. } => Self::new(Kind::OutcomeUnknown, message)
                .hint("`meridian status` shows the current state; it is safe to repeat the command"),
            Error::Stale { freshness, version, .. } => {
                let hint = format!(
                    "the best that was found is version {version}, {}; accept it with a weaker consistency flag, or name more \
                     nodes with --endpoints",
                    match freshness.staleness_ms {
                        Some(ms) => format!("up to {} old", span(ms)),
                        None => "of unknown age".to_owned(),
                    }
                );
                Self::new(Kind::Stale, message).hint(hint)
            }
            Error::CutShort { .. } => Self::new(Kind::Failed, message).hint("repeat it"),
            Error::Options(_) | Error::Tls(_) => Self::new(Kind::Usage, message),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use meridian_client::proto::admin::{Finding, finding::Severity};
    use meridian_client::proto::config::Freshness;
    use meridian_client::tls;

    use super::*;

    fn finding(path: &str, severity: Severity) -> Finding {
        Finding {
            path: path.to_owned(),
            rule: "statsig/unknown-condition".to_owned(),
            message: "no SDK knows this condition".to_owned(),
            severity: severity.into(),
        }
    }

    fn refused(reason: &str, findings: Vec<Finding>) -> Error {
        let (reason, message) = (reason.to_owned(), "refused".to_owned());
        Error::Refused { reason, message, findings, current_version: 42 }
    }

    fn stale(staleness_ms: Option<u64>) -> Error {
        let freshness = Box::new(Freshness { staleness_ms, ..Freshness::default() });
        Error::Stale { message: "a:1: 7.2 s old".to_owned(), version: 4, freshness }
    }

    #[test]
    fn stale_error_names_best_version() {
        for (staleness_ms, expected) in
            [(Some(7_200), "version 4, up to 7.2s old;"), (None, "version 4, of unknown age;")]
        {
            let text = CommandError::from(stale(staleness_ms)).text();
            assert!(text.contains(expected), "{text}");
        }
    }

    #[test]
    fn each_error_has_its_exit_code() {
        let text = String::new;
        for (error, code) in [
            (refused("version-conflict", vec![]), exit::VERSION_CONFLICT),
            (refused("invalid-document", vec![finding("$", Severity::Error)]), exit::DOCUMENT_REFUSED),
            (refused("exists", vec![]), exit::FAILED),
            (refused("placement-conflict", vec![]), exit::VERSION_CONFLICT),
            (refused("format-change", vec![]), exit::FAILED),
            (refused("unaccepted-change", vec![]), exit::DOCUMENT_REFUSED),
            (refused("member-rules", vec![finding("", Severity::Error)]), exit::FAILED),
            (Error::NotFound { reason: text(), message: text() }, exit::NOT_FOUND),
            (Error::Invalid { message: text() }, exit::FAILED),
            (Error::Malformed { missing: "release" }, exit::FAILED),
            (Error::Unauthenticated { message: text() }, exit::NOT_ALLOWED),
            (Error::PermissionDenied { message: text() }, exit::NOT_ALLOWED),
            (Error::Busy { message: text(), retry_after: None }, exit::BUSY),
            (Error::Handshake { message: text() }, exit::UNAVAILABLE),
            (Error::Tls(tls::Error::Identity(text())), exit::USAGE),
            (Error::Unavailable { message: text() }, exit::UNAVAILABLE),
            (Error::Unknown { request_id: text(), message: text() }, exit::OUTCOME_UNKNOWN),
            (Error::MaybeDone { message: text() }, exit::OUTCOME_UNKNOWN),
            (stale(Some(7_200)), exit::STALE),
            (Error::CutShort { received_bytes: 1, expected_bytes: 2, message: text() }, exit::FAILED),
            (Error::Options("no endpoint was given"), exit::USAGE),
        ] {
            assert_eq!(CommandError::from(error.clone()).exit_code(), code, "{error:?}");
        }
    }

    #[test]
    fn error_prints_findings_and_hint() {
        let problem =
            CommandError::from(refused("invalid-document", vec![finding("$.a\u{1b}[0m", Severity::Error)]));
        assert_eq!(
            problem.text(),
            "error: refused\n  \
             error: $.a\\u{1b}[0m: no SDK knows this condition (statsig/unknown-condition)\n\
             hint: correct the document; `meridian publish … --validate-only` checks it without publishing"
        );
        assert_eq!(
            problem.json(),
            r#"{"error":{"code":"document_refused","reason":"invalid-document","message":"refused","hint":"correct the document; `meridian publish … --validate-only` checks it without publishing","findings":[{"severity":"error","path":"$.a\u001b[0m","rule":"statsig/unknown-condition","message":"no SDK knows this condition"}],"request_id":null,"retry_after_ms":null}}"#
        );
    }

    #[test]
    fn busy_error_prints_retry_after() {
        let busy = |retry_after| {
            CommandError::from(Error::Busy { message: "key k is over".to_owned(), retry_after })
        };
        let expected = busy(Some(Duration::from_millis(2_499)));
        assert!(
            expected.text().contains("\nhint: nothing was changed; come back in 2.5s. `"),
            "{}",
            expected.text()
        );
        assert!(expected.json().contains(r#""code":"busy","#), "{}", expected.json());
        assert!(expected.json().contains(r#""retry_after_ms":2500}"#), "{}", expected.json());
        assert!(busy(None).text().contains("repeat when the cause is over"), "{}", busy(None).text());
    }

    #[test]
    fn member_rule_error_prints_once() {
        let reason = "member-rules".to_owned();
        let message = "4 voters are an even number (can be forced)".to_owned();
        let findings = vec![finding("", Severity::Error)];
        let error = Error::Refused { reason, message, findings, current_version: 0 };
        let text = CommandError::of_call(error, Some(Advice::new("", &[Remedy::Force]))).text();
        assert_eq!(
            text,
            "error: 4 voters are an even number (can be forced)\n\
             hint: `--force` overrides each rule that is marked (can be forced), and no other"
        );
    }

    #[test]
    fn error_truncates_many_findings() {
        let problem =
            CommandError::from(refused("invalid-document", vec![finding("$", Severity::Error); 100]));
        assert_eq!(problem.text().lines().count(), 1 + MAX_FINDINGS_SHOWN + 1 + 1);
        assert!(problem.text().contains("and 70 more"));
    }

    #[test]
    fn unknown_outcome_names_request_id() {
        let problem =
            CommandError::from(Error::Unknown { request_id: "id-7".into(), message: "no answer".into() });
        assert!(problem.text().contains("--request-id id-7"), "{}", problem.text());
        assert!(problem.text().contains("`meridian outcome id-7`"), "{}", problem.text());
        assert!(problem.json().contains(r#""request_id":"id-7""#), "{}", problem.json());
    }
}
