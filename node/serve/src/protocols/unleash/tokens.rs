//! `POST /edge/validate`, with which Unleash Edge learns what its clients' tokens may read.
//!
//! The request has no credential besides those tokens. Edge takes a token that the answer lacks as invalid, so a node
//! that cannot tell gives 503.

use axum::Json;
use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use meridian_model::{KeyHash, KeyKind, SdkKey};
use meridian_ratelimit::request::Purpose;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::admission::Sender;
use crate::auth::Reason;
use crate::http::evaluation::{self, ContextError};
use crate::http::{Call, Refusal, catch_up};

/// Edge sends all its tokens at once. Each costs a hash before the node knows the sender.
const MAX_TOKENS: usize = 500;
const MAX_BODY_BYTES: usize = 64 << 10;

#[derive(Deserialize)]
struct Request {
    tokens: Vec<String>,
}

pub(super) async fn validate(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let access = &*call.context.access;
    access.health.answers_reads()?;
    let tokens = read(body).await?;
    let find = |token: &str| access.replica.catalog().view().directory.key(&KeyHash::of(token)).cloned();
    let unknown = tokens.iter().filter(|token| find(token).is_none()).count();
    // Each unknown token counts as a request, so that guessing is no cheaper here than at other routes.
    for _ in 0..unknown {
        access.admission.charge(call.entry, Sender::Keyless, Purpose::Other).wait().await?;
    }
    if unknown > 0 {
        catch_up(access, call.entry).await?;
    }
    let mut valid = Vec::new();
    for token in &tokens {
        // `evaluator` records the use, because a node sees a frontend token behind Edge only here.
        match access.auth.evaluator(token).and_then(|_| find(token)) {
            Some(key) => valid.push(describe(token, &key)),
            None => access.auth.denials().note(Reason::Unknown, call.from, None),
        }
    }
    Ok(Json(json!({"tokens": valid})).into_response())
}

/// No error quotes the body, because it has secrets.
async fn read(body: Body) -> Result<Vec<String>, Refusal> {
    let refusal = |status, text| {
        let hint = format!(r#"send {{"tokens":["…"]}} with up to {MAX_TOKENS} tokens"#);
        Refusal::new(status, text, &hint)
    };
    match evaluation::read(body, MAX_BODY_BYTES).await.map(|body| serde_json::from_slice(&body)) {
        Ok(Ok(Request { tokens })) if tokens.len() <= MAX_TOKENS => Ok(tokens),
        Ok(Ok(_)) | Err(ContextError::TooLarge) => {
            Err(refusal(StatusCode::PAYLOAD_TOO_LARGE, "the list of tokens is too long"))
        }
        Ok(Err(_)) | Err(ContextError::BrokeOff | ContextError::Malformed) => {
            Err(refusal(StatusCode::BAD_REQUEST, "the body is not a list of tokens"))
        }
    }
}

/// A token of Unleash is `PROJECT:ENVIRONMENT.SECRET`, with `[]` for several projects. Edge keeps one list of features
/// for each environment, and filters it by `projects`. An unbound key therefore gets only the project that it spells.
/// The environment is the spelled one, because Edge finds the token for its metrics by that name.
fn describe(token: &str, key: &SdkKey) -> Value {
    let spelled = token.split_once(':').and_then(|(project, rest)| Some((project, rest.rsplit_once('.')?.0)));
    let projects = match (&key.targets, spelled) {
        (Some(targets), _) => json!(targets.names()),
        (None, Some(("[]", _)) | None) => json!(["*"]),
        (None, Some((project, _))) => json!([project]),
    };
    json!({
        "token": token,
        "type": if key.kind == KeyKind::Public { "frontend" } else { "client" },
        "projects": projects,
        "environment": spelled.map_or_else(|| key.environment.to_string(), |(_, name)| name.to_owned()),
    })
}
