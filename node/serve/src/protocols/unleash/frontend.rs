//! Unleash's frontend API: the features that are on for one user, for the SDKs of browsers and phones.

use axum::body::Body;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use meridian_evaluation::unleash::{Engine, Toggle, User};
use meridian_evaluation::{Budget, Unreadable};
use meridian_flags::objects::Type;
use serde::Serialize;

use super::metrics::{self, MAX_REGISTRATION_BYTES, Sender};
use super::{context, no_such_feature, served};
use crate::http::evaluation::{self, ContextError, EvaluationResponse, MAX_CONTEXT_BYTES};
use crate::http::routes::{Methods, Route, Waits};
use crate::http::{Call, Refusal};
use crate::reads::evaluations;

/// Fits the counts of a thousand features. It is less than a server may send, because anyone can send it.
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

/// A route of Unleash Edge, which the PHP SDK asks in its proxy mode.
pub(super) const fn toggle_at(path: &'static str) -> Route {
    Route {
        path,
        methods: Methods::GetOrPost,
        waits: Waits::Never,
        name: "unleash_frontend_feature",
        answer: |call, body| Box::pin(toggle(call, body)),
    }
}

pub(super) const fn register_at(path: &'static str) -> Route {
    Route {
        path,
        methods: Methods::Post,
        waits: Waits::Never,
        name: "unleash_frontend_register",
        answer: |call, body| Box::pin(register(call, body)),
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

#[derive(Serialize)]
struct SingleToggle<'a> {
    #[serde(flatten)]
    toggle: Toggle<'a>,
    /// Unleash Edge sends this spelling too.
    impression_data: bool,
}

impl evaluations::Engine for Engine {
    fn build(document: &[u8], earlier: &Self) -> Result<Self, Unreadable> {
        earlier.edited(document)
    }

    fn weight_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

async fn toggles(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    respond(call, body, None, |engine, user, budget| {
        Ok(EvaluationResponse::new(&Toggles { toggles: engine.enabled(user, budget) }))
    })
    .await
}

/// Also gives a feature that is off, because after a 404 the application's default applies, which may be on.
async fn toggle(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let name = call.segment("name").into_owned();
    respond(call, body, Some(&call.segment("name")), move |engine, user, budget| {
        let toggle = engine.toggle(&name, user, budget).ok_or_else(no_such_feature)?;
        Ok(EvaluationResponse::new(&SingleToggle { impression_data: toggle.impression_data, toggle }))
    })
    .await
}

/// `feature` is `None` if the client gets all features.
async fn respond(
    call: &Call<'_>,
    body: Body,
    feature: Option<&str>,
    evaluate: impl Fn(&Engine, &User, &mut Budget) -> Result<EvaluationResponse, Refusal> + Send + 'static,
) -> Result<Response, Refusal> {
    let reader = evaluation::admit(call).await?;
    let is_posted = call.head.method == Method::POST;
    let context = if is_posted {
        evaluation::read(body, MAX_CONTEXT_BYTES).await.map_err(refuse)?
    } else {
        Bytes::copy_from_slice(call.head.uri.query().unwrap_or_default().as_bytes())
    };
    let access = &call.context.access;
    // The metrics of this API are no evidence, even with a server's key.
    access.record_use(&reader, feature.map(|name| (Type::Feature, name)));
    let served = served(&access.look_now(&reader, 0).await?.0)?.clone();
    let engine = access.evaluations.engine::<Engine>(&reader.environment, &served).await?;
    let address = call.from.map(|from| from.ip());
    evaluation::respond(call, &reader, context, engine.is_quick(), move |text, budget| {
        let context =
            if is_posted { context::of_body(text).map_err(refuse)? } else { context::of_query(text) };
        let user = User::new(context).or_address(address);
        Ok(evaluate(&engine, &user, budget)?.tagged())
    })
    .await
}

fn refuse(error: ContextError) -> Refusal {
    let status = match error {
        ContextError::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ContextError::BrokeOff | ContextError::Malformed => StatusCode::BAD_REQUEST,
    };
    Refusal::new(status, error, ContextError::HINT)
}

/// Keeps nothing, and neither does Unleash.
async fn register(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    evaluation::admit(call).await?;
    // An unread body would cost the client its connection.
    let _ = evaluation::read(body, MAX_REGISTRATION_BYTES).await;
    Ok(StatusCode::OK.into_response())
}

async fn report(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let reader = evaluation::admit(call).await?;
    match evaluation::read(body, MAX_REPORT_BYTES).await {
        Ok(report) => metrics::take(call, reader, Sender::Browser, report.into()).await,
        Err(ContextError::TooLarge) => Ok(metrics::drop_oversized(call, &reader)),
        Err(error) => Err(refuse(error)),
    }
}
