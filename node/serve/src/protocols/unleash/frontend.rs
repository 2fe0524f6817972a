//! Unleash's frontend API: the features that are on for one user, for the SDKs of browsers and phones.

use axum::body::Body;
use axum::http::{Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use meridian_evaluation::unleash::{Engine, Toggle, User};
use meridian_evaluation::{Context, Unreadable};
use serde::Serialize;
use serde_json::Value;

use super::{metrics, served};
use crate::http::evaluation::{self, ContextError, EvaluationResponse, MAX_CONTEXT_BYTES};
use crate::http::routes::{Methods, Route, Waits};
use crate::http::{Call, Refusal};
use crate::reads::evaluations;

/// Fits the counts of a thousand features. It is less than a server may send, because any visitor can.
const MAX_REPORT_BYTES: usize = 64 << 10;

pub(super) const fn toggles_at(path: &'static str) -> Route {
    Route {
        path,
        methods: Methods::GetOrPost,
        waits: Waits::Never,
        name: "unleash_frontend",
        answer: |call, body| Box::pin(toggles(call, body)),
    }
}

pub(super) const fn metrics_at(path: &'static str) -> Route {
    Route {
        path,
        methods: Methods::Post,
        waits: Waits::Never,
        name: "unleash_frontend_metrics",
        answer: |call, body| Box::pin(report(call, body)),
    }
}

#[derive(Serialize)]
struct Toggles<'a> {
    toggles: Vec<Toggle<'a>>,
}

impl evaluations::Engine for Engine {
    fn build(document: &[u8]) -> Result<Self, Unreadable> {
        Self::new(document)
    }

    fn weight_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

async fn toggles(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let reader = evaluation::admit(call).await?;
    let is_posted = call.head.method == Method::POST;
    let context = match is_posted {
        true => evaluation::read(body, MAX_CONTEXT_BYTES).await.map_err(refuse)?,
        false => Bytes::copy_from_slice(call.head.uri.query().unwrap_or_default().as_bytes()),
    };
    let access = &call.context.access;
    let served = served(&access.look_now(&reader, 0).await?.0)?.clone();
    let engine = access.evaluations.engine::<Engine>(&reader.environment.project, &served).await?;
    let address = call.from.map(|from| from.ip());
    evaluation::respond(call, &reader, context, engine.is_quick(), move |text, budget| {
        let context = if is_posted { of_body(text).map_err(refuse)? } else { of_query(text) };
        let user = User::new(context).or_address(address);
        Ok(EvaluationResponse::new(&Toggles { toggles: engine.enabled(&user, budget) }).tagged())
    })
    .await
}

/// `userId=7&properties[plan]=pro`. A property counts alike with and without the brackets.
fn of_query(query: &[u8]) -> Context {
    let members = form_urlencoded::parse(query).map(|(name, value)| {
        let property = name.strip_prefix("properties[").and_then(|rest| rest.strip_suffix(']'));
        (property.unwrap_or(&name).to_owned(), value.into())
    });
    members.collect()
}

/// `{"context":{…}}`, or the context alone.
fn of_body(body: &[u8]) -> Result<Context, ContextError> {
    let mut body: Context = serde_json::from_slice(body).map_err(|_| ContextError::Malformed)?;
    match body.remove("context") {
        None => Ok(body),
        Some(Value::Object(context)) => Ok(context),
        Some(_) => Err(ContextError::Malformed),
    }
}

fn refuse(error: ContextError) -> Refusal {
    let status = match error {
        ContextError::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ContextError::BrokeOff | ContextError::Malformed => StatusCode::BAD_REQUEST,
    };
    Refusal::new(status, error, ContextError::HINT)
}

async fn report(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let reader = evaluation::admit(call).await?;
    match evaluation::read(body, MAX_REPORT_BYTES).await {
        Ok(report) => metrics::take(call, reader.environment, report.into()).await,
        Err(ContextError::TooLarge) => Ok(metrics::accepted()),
        Err(error) => Err(refuse(error)),
    }
}
