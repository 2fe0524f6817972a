//! OpenFeature's Remote Evaluation Protocol (OFREP) 0.3.0, for flagd's flags.
//!
//! An environment without a release has no flags, and is not an error, because the web provider never asks again if its
//! first request fails.

use std::borrow::Cow;
use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use meridian_evaluation::flagd::{Engine, Failure, Flag, Resolution, User};
use meridian_evaluation::{Context, Unreadable, read_context};
use meridian_flags::objects::Type;
use meridian_model::Format;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

use crate::http::evaluation::{self, ContextError, EvaluationResponse, MAX_CONTEXT_BYTES};
use crate::http::routes::{Methods, Route, Waits};
use crate::http::{Call, NO_SUCH_PATH, Refusal, parameter};
use crate::now_ms;
use crate::reads::access::Reader;
use crate::reads::consistency::Consistency;
use crate::reads::evaluations;

mod events;
mod kotlin;

pub(super) const ROUTES: [Route; 3] = [
    Route {
        // Some providers do not escape the slashes of a key.
        path: "/ofrep/v1/evaluate/flags/{*key}",
        methods: Methods::Post,
        waits: Waits::Never,
        name: "ofrep_flag",
        answer: |call, body| Box::pin(one_flag(call, body)),
    },
    Route {
        path: "/ofrep/v1/evaluate/flags",
        methods: Methods::Post,
        waits: Waits::Never,
        name: "ofrep_flags",
        answer: |call, body| Box::pin(all_flags(call, body)),
    },
    Route {
        path: "/ofrep/v1/events/{key_id}/{ticket}",
        methods: Methods::Get,
        waits: Waits::AsEventSource,
        name: "ofrep_events",
        answer: |call, _| Box::pin(events::answer(call)),
    },
];

#[derive(Default, Deserialize)]
struct Request {
    context: Option<Context>,
}

#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
enum Evaluation<'a> {
    Success {
        key: &'a str,
        /// Absent if the application's own default applies.
        #[serde(skip_serializing_if = "Option::is_none")]
        value: Option<&'a RawValue>,
        reason: &'static str,
        #[serde(skip_serializing_if = "VariantName::is_absent")]
        variant: VariantName<'a>,
        #[serde(skip_serializing_if = "Option::is_none")]
        metadata: Option<Cow<'a, RawValue>>,
    },
    Failure {
        key: &'a str,
        error_code: &'static str,
        error_details: String,
    },
}

#[derive(Serialize)]
#[serde(untagged)]
enum VariantName<'a> {
    Named(&'a str),
    /// Outside OFREP's schema, but the Python provider requires the member.
    Null,
    Absent,
}

/// The answer that an evaluation is part of.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Single,
    Bulk,
    BulkForKotlin,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct AllFlags<'a> {
    flags: Vec<Evaluation<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    event_streams: &'a [serde_json::Value],
}

impl evaluations::Engine for Engine {
    fn build(document: &[u8], earlier: &Self) -> Result<Self, Unreadable> {
        earlier.edited(document)
    }

    fn weight_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

/// flagd also evaluates over Connect, whose errors have `code` and `message`.
pub(super) fn unserved(path: &str) -> Option<Refusal> {
    ["/ofrep/", "/flagd.", "/schema.v1."].iter().any(|root| path.starts_with(root)).then(|| {
        let hint = r#"see "What differs" in `meridian help evaluation`"#;
        let text = format!("{NO_SUCH_PATH}: {hint}");
        let body = json!({
            "errorCode": "GENERAL", "errorDetails": text,
            "code": "unimplemented", "message": text,
            "error": NO_SUCH_PATH, "hint": hint,
        });
        Refusal::with_body(StatusCode::NOT_FOUND, text, body)
    })
}

async fn one_flag(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let reader = evaluation::admit(call).await?;
    let key = call.segment("key").into_owned();
    let context = evaluation::read(body, MAX_CONTEXT_BYTES).await.map_err(|error| invalid(&key, error))?;
    let engine = engine(call, &reader, &key, &Consistency::default()).await?;
    let flag = engine.as_ref().and_then(|engine| engine.flag(&key));
    let is_quick = flag.is_none_or(Flag::is_quick);
    if flag.is_some() {
        call.context.access.record_use(&reader, Some((Type::Flag, &key)));
    }
    evaluation::respond(call, &reader, context, is_quick, move |context, budget| {
        let flag = engine.as_ref().and_then(|engine| engine.flag(&key)).ok_or_else(|| {
            let hint = "`meridian flag list` shows the flags of an environment";
            refusal(StatusCode::NOT_FOUND, &key, "FLAG_NOT_FOUND", "there is no such flag".to_owned(), hint)
        })?;
        let mut user = user(context).map_err(|error| invalid(&key, error))?;
        let resolution = flag.evaluate(&mut user, budget).map_err(|failure| {
            let hint = "`meridian flag list` shows the flags that nodes cannot evaluate, each with its cause";
            refusal(StatusCode::BAD_REQUEST, &key, failure.code(), failure.to_string(), hint)
        })?;
        Ok(EvaluationResponse::new(&Evaluation::new(flag, Ok(resolution), Form::Single)))
    })
    .await
}

async fn all_flags(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let reader = evaluation::admit(call).await?;
    let context = evaluation::read(body, MAX_CONTEXT_BYTES).await.map_err(|error| invalid("", error))?;
    // After an event the provider names its version, which may have come from another node.
    let announced = parameter(call.head, "flagConfigEtag").and_then(|version| version.parse().ok());
    let consistency = Consistency { at_least_version: announced.unwrap_or(0), ..Consistency::default() };
    let engine = engine(call, &reader, "", &consistency).await?;
    let headers = &call.head.headers;
    let form = if kotlin::is_sender(headers) { Form::BulkForKotlin } else { Form::Bulk };
    let stream = (form == Form::Bulk).then(
        || json!({"type": "sse", "endpoint": {"requestUri": events::path(headers, reader.holder.hash())}}),
    );
    let is_quick = engine.as_deref().is_none_or(Engine::is_quick);
    call.context.access.record_use(&reader, None);
    evaluation::respond(call, &reader, context, is_quick, move |context, budget| {
        let mut user = user(context).map_err(|error| invalid("", error))?;
        let flags = engine.iter().flat_map(|engine| engine.evaluate(&mut user, budget));
        let flags = flags.map(|(flag, result)| Evaluation::new(flag, result, form)).collect();
        Ok(EvaluationResponse::new(&AllFlags { flags, event_streams: stream.as_slice() }).tagged())
    })
    .await
}

/// `None` while the environment has no release.
async fn engine(
    call: &Call<'_>,
    reader: &Reader,
    key: &str,
    consistency: &Consistency,
) -> Result<Option<Arc<Engine>>, Refusal> {
    let access = &call.context.access;
    let Some(served) = access.look(consistency, reader).await?.0.served().cloned() else { return Ok(None) };
    if served.release.format != Format::Flagd {
        let text = format!("{} has the format {}, not flagd", reader.environment, served.release.format);
        let hint = "use the key of another environment, or publish with `meridian publish … --format flagd`";
        return Err(refusal(StatusCode::BAD_REQUEST, key, "GENERAL", text, hint));
    }
    Ok(Some(access.evaluations.engine(&reader.environment, &served).await?))
}

fn user(body: &[u8]) -> Result<User, ContextError> {
    let request = if body.is_empty() { Some(Request::default()) } else { read_context(body) };
    let Request { context } = request.ok_or(ContextError::Malformed)?;
    Ok(User::new(context.unwrap_or_default(), now_ms() / 1_000))
}

impl<'a> Evaluation<'a> {
    fn new(flag: &'a Flag, result: Result<Resolution<'a>, Failure>, form: Form) -> Self {
        let key = &flag.key;
        match result {
            Ok(Resolution { variant, reason }) => Self::Success {
                key,
                value: variant.map(|variant| &*variant.value),
                reason: reason.as_str(),
                variant: match (variant, form) {
                    (Some(variant), _) => VariantName::Named(&variant.name),
                    (None, Form::Single) => VariantName::Null,
                    (None, Form::Bulk | Form::BulkForKotlin) => VariantName::Absent,
                },
                metadata: flag.metadata.as_deref().and_then(|metadata| match form {
                    Form::Single | Form::Bulk => Some(Cow::Borrowed(metadata)),
                    Form::BulkForKotlin => kotlin::readable(metadata).map(Cow::Owned),
                }),
            },
            Err(failure) => {
                Self::Failure { key, error_code: failure.code(), error_details: failure.to_string() }
            }
        }
    }
}

impl VariantName<'_> {
    fn is_absent(&self) -> bool {
        matches!(self, Self::Absent)
    }
}

/// Also for a context that is too large, because providers read the error only after 400.
fn invalid(key: &str, error: ContextError) -> Refusal {
    refusal(StatusCode::BAD_REQUEST, key, "INVALID_CONTEXT", error.to_string(), ContextError::HINT)
}

/// Has the members of OFREP's errors and those of all other routes.
fn refusal(status: StatusCode, key: &str, code: &str, text: String, hint: &str) -> Refusal {
    let body = json!({"key": key, "errorCode": code, "errorDetails": text, "error": text, "hint": hint});
    Refusal::with_body(status, text, body)
}
