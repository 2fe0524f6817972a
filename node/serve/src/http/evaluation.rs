//! What the routes share that evaluate flags for one user: the key, the context, the turn and the ETag.
//!
//! A context is personal data. It reaches no log, trace or metric, and no error quotes it.

use std::hash::BuildHasher as _;

use axum::body::Body;
use axum::http::header::{
    AUTHORIZATION, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, ETAG, IF_NONE_MATCH, VARY,
};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use foldhash::quality::FixedState;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_evaluation::Budget;
use meridian_ratelimit::request::Purpose;

use super::negotiation::Accepted;
use super::{Call, Refusal, authenticate};
use crate::admission::Entry;
use crate::auth::{self, Reason};
use crate::capacity::Client;
use crate::reads::access::{Access, Reader};
use crate::reads::evaluations::EvaluationError;
use crate::render::coding::Coding;

/// As much as the headers of a request may have, so a context in a URL has the same bound.
pub(crate) const MAX_CONTEXT_BYTES: usize = 16 << 10;

/// Reading a larger one takes longer than a hand-off.
const MAX_QUICK_CONTEXT_BYTES: usize = 2 << 10;

const SEND_A_KEY: &str =
    "send an sdk key as `authorization: Bearer …`; `meridian key create --public` makes one";

/// The JSON for one user.
pub(crate) struct EvaluationResponse {
    /// `None` if the client has it.
    json: Option<Bytes>,
    coding: Coding,
    /// Follows from the answer, not from the release, because clients send it again after their user has changed.
    hash: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ContextError {
    #[error("the context is larger than {} KiB", MAX_CONTEXT_BYTES >> 10)]
    TooLarge,
    #[error("the body broke off")]
    BrokeOff,
    #[error(r#"the body is not JSON of the form {{"context":{{…}}}}"#)]
    Malformed,
}

impl ContextError {
    pub(crate) const HINT: &str = r#"send {"context":{…}} with only the attributes that rules read"#;
}

/// Authenticates an SDK key of any kind, and charges its quotas.
pub(crate) async fn admit(call: &Call<'_>) -> Result<Reader, Refusal> {
    let access = &*call.context.access;
    let headers = &call.head.headers;
    let key = auth::bearer(headers)
        .or_else(|| headers.get(AUTHORIZATION).or_else(|| headers.get("x-api-key"))?.to_str().ok())
        .filter(|key| !key.is_empty())
        .ok_or_else(|| Refusal::no_credential("no sdk key", SEND_A_KEY))?;
    let reader = evaluator(access, call.entry, key).await?;
    call.charge(&reader, Purpose::Read).await?;
    Ok(reader)
}

/// Authenticates an SDK key of any kind. Only for routes that give out no rules.
pub(crate) async fn evaluator(access: &Access, entry: &Entry, key: &str) -> Result<Reader, Refusal> {
    access.health.answers_reads()?;
    let (holder, environment) = match access.auth.evaluator(key) {
        Some(known) => known,
        None => {
            // Waits for a key that may be new. Boxed, so that this rare case does not enlarge every request.
            let other = Box::pin(authenticate(access, entry, key)).await;
            access.auth.evaluator(key).ok_or_else(|| {
                other.err().unwrap_or_else(|| {
                    let text = "this is an operator's token, which names no environment";
                    Refusal::new(StatusCode::FORBIDDEN, text, SEND_A_KEY).counted_as(Reason::Scope)
                })
            })?
        }
    };
    Ok(Reader::new(environment, holder))
}

pub(crate) async fn read(body: Body, max_bytes: usize) -> Result<Bytes, ContextError> {
    match Limited::new(body, max_bytes).collect().await {
        Ok(body) => Ok(body.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => Err(ContextError::TooLarge),
        Err(_) => Err(ContextError::BrokeOff),
    }
}

/// Calls `evaluate` with the text of the context. A small context and quick rules get an attempt on this thread. If that
/// exceeds its budget, or for anything larger, the evaluation takes a turn.
pub(crate) async fn respond(
    call: &Call<'_>,
    reader: &Reader,
    context: Bytes,
    has_quick_rules: bool,
    evaluate: impl Fn(&[u8], &mut Budget) -> Result<EvaluationResponse, Refusal> + Send + 'static,
) -> Result<Response, Refusal> {
    let headers = &call.head.headers;
    if has_quick_rules && context.len() <= MAX_QUICK_CONTEXT_BYTES {
        let mut budget = Budget::quick();
        let answer = evaluate(&context, &mut budget);
        if !budget.is_exceeded() {
            return Ok(answer?.unless_held(headers.get(IF_NONE_MATCH)).into_response());
        }
    }
    let held = headers.get(IF_NONE_MATCH).cloned();
    let accepted = Accepted::from_headers(headers);
    let work = move || {
        let answer = evaluate(&context, &mut Budget::full())?.unless_held(held.as_ref());
        let Some(json) = answer.json else { return Ok::<_, Refusal>(answer) };
        let coding = accepted.choose(json.len() as u64).unwrap_or(Coding::Identity);
        Ok(EvaluationResponse { json: Some(coding.pack_quickly(json)?), coding, ..answer })
    };
    let evaluations = &call.context.access.evaluations;
    let project = &reader.environment.project;
    let client = Client::new(reader.claimant(), call.from);
    let answer = Box::pin(evaluations.in_turn(project, &client, work)).await??;
    let json = answer.json.map(|json| evaluations.metered(client, json)).transpose()?;
    Ok(EvaluationResponse { json, ..answer }.into_response())
}

impl EvaluationResponse {
    pub(crate) fn new(json: &impl serde::Serialize) -> Self {
        let mut text = Vec::with_capacity(256);
        serde_json::to_writer(&mut text, json).expect("answers have only texts as keys");
        Self::of_json(text.into())
    }

    pub(crate) fn of_json(json: Bytes) -> Self {
        Self { json: Some(json), coding: Coding::Identity, hash: None }
    }

    /// For a client that has named what it holds in the body of its request.
    pub(crate) fn no_content() -> Self {
        Self { json: None, coding: Coding::Identity, hash: None }
    }

    /// Gives it an ETag. A build with another hash function costs each client one download.
    pub(crate) fn tagged(self) -> Self {
        Self { hash: self.json.as_ref().map(|json| FixedState::default().hash_one(json)), ..self }
    }

    fn unless_held(self, tag: Option<&HeaderValue>) -> Self {
        let held = tag.and_then(|tag| u64::from_str_radix(tag.to_str().ok()?.split('"').nth(1)?, 16).ok());
        if held.is_some() && held == self.hash { Self { json: None, ..self } } else { self }
    }

    fn into_response(self) -> Response {
        let mut headers = HeaderMap::with_capacity(8);
        // An answer without an ETag follows a POST, which no cache stores.
        if let Some(hash) = self.hash {
            // Weak, because all codings share it.
            let tag =
                HeaderValue::try_from(format!("W/\"{hash:016x}\"")).expect("hex digits are header text");
            headers.insert(ETAG, tag);
            headers.insert(CACHE_CONTROL, HeaderValue::from_static("private, no-cache"));
            headers.insert(VARY, HeaderValue::from_static("accept-encoding, authorization"));
        }
        if self.coding != Coding::Identity {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static(self.coding.name()));
        }
        let mut response = Response::default();
        match self.json {
            None if self.hash.is_none() => *response.status_mut() = StatusCode::NO_CONTENT,
            None => *response.status_mut() = StatusCode::NOT_MODIFIED,
            Some(json) => {
                headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
                *response.body_mut() = json.into();
            }
        }
        *response.headers_mut() = headers;
        response
    }
}

impl From<EvaluationError> for Refusal {
    fn from(error: EvaluationError) -> Self {
        match error {
            EvaluationError::Busy => Self::soon(error),
            EvaluationError::Unfit(_) => {
                let hint = "publish the document again, and fix the problems that the publish reports";
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, error, hint)
            }
        }
    }
}
