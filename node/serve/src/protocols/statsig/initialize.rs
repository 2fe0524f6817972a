//! Statsig's `initialize`: all flags of one user, for the SDKs of browsers and phones (ADR 0046).
//!
//! These SDKs store every answer, even one that is older than what they hold. A node that may lack a change therefore
//! gives no values to a client that has seen a later release.

use std::hash::BuildHasher as _;
use std::io::Write as _;

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, USER_AGENT};
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use foldhash::quality::FixedState;
use meridian_evaluation::Unreadable;
use meridian_evaluation::explain::Surroundings;
use meridian_evaluation::statsig::{Engine, Question, User, Visit};
use meridian_model::Format;
use meridian_ratelimit::request::Purpose;

use super::http::{key, no_key, refusal};
use super::render::{EMPTY, EMPTY_TIME_MS};
use super::{OTHER_FORMAT_HINT, other_format};
use crate::http::evaluation::{self, ContextError, EvaluationResponse};
use crate::http::routes::{Methods, Route, Waits};
use crate::http::{Call, Refusal, parameter};
use crate::reads::evaluations;
use crate::reads::visible::Visible;

pub mod request;

use request::{MAX_BODY_BYTES, Request};

pub(super) const ROUTE: Route = Route {
    path: "/v1/initialize",
    methods: Methods::Post,
    waits: Waits::Never,
    name: "statsig_initialize",
    answer: |call, body| Box::pin(initialize(call, body)),
};

impl evaluations::Engine for Engine {
    fn build(document: &[u8], earlier: &Self) -> Result<Self, Unreadable> {
        earlier.edited(document)
    }

    fn weight_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

async fn initialize(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let mut response = respond(call, body).await?;
    // An answer belongs to one user.
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("private, no-store"));
    Ok(response)
}

async fn respond(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let access = &call.context.access;
    let reader = evaluation::evaluator(access, call.entry, &key(call).ok_or_else(no_key)?).await?;
    call.charge(&reader, Purpose::Read).await?;
    let body = evaluation::read(body, MAX_BODY_BYTES).await.map_err(refuse)?;
    let is_encoded = parameter(call.head, "se").is_some_and(|value| value == "1")
        || call.head.headers.get("statsig-encoded").is_some_and(|value| value == "1");
    let request = Request::read(&body, is_encoded).map_err(refuse)?;

    let mut visible = access.look_now(&reader, 0).await?.0;
    if request.seen_ms() > newest_ms(&visible) {
        // The client has seen a node that is ahead of this one, Statsig itself, or the cluster before a restore.
        if access.checker.catch_up_unless_stale().await.is_err() {
            return if request.holds_values() {
                Ok(StatusCode::NO_CONTENT.into_response())
            } else {
                Err(Refusal::soon("this node may be missing a change that the client has seen"))
            };
        }
        visible = access.look_now(&reader, 0).await?.0;
    }
    let served = visible.served_as(Format::Statsig).cloned();
    let served_ms = served.as_ref().map_or(EMPTY_TIME_MS, |served| served.release.time_ms);
    let is_ahead_in_rollout = request.since_ms() > served_ms && request.since_ms() <= newest_ms(&visible);
    if is_ahead_in_rollout {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    if let Some(text) = other_format(&visible, 0) {
        return Err(refusal(StatusCode::BAD_REQUEST, text, OTHER_FORMAT_HINT));
    }
    let engine = match &served {
        Some(served) => access.evaluations.engine::<Engine>(&reader.environment, served).await?,
        None => Engine::new(EMPTY.as_bytes()).expect("the empty project is a project").into(),
    };

    // A browser ignores values that are older than its own.
    let time_ms = served_ms.max(request.seen_ms());
    let view = visible.view().clone();
    let targets = visible.directory().key(reader.holder.hash()).and_then(|key| key.targets.clone());
    let address = call.from.map(|from| from.ip());
    let user_agent = call.head.headers.get(USER_AGENT).and_then(|it| it.to_str().ok()).map(str::to_owned);
    let country =
        if call.is_forwarded { access.evaluations.countries().of_proxy(&call.head.headers) } else { None };
    let at = reader.environment.clone();
    let access = access.clone();
    let is_quick = engine.is_quick() && request.prefetched.is_empty();
    evaluation::respond(call, &reader, body, is_quick, move |_, budget| {
        let evaluations = &access.evaluations;
        let country_of =
            evaluations.countries().table().map(|table| move |address| table.country_of(address));
        let visit = Visit {
            address,
            user_agent: user_agent.as_deref(),
            country: country.as_deref(),
            country_of: country_of.as_ref().map(|it| it as _),
        };
        let id_list =
            |name: &str, entry: &str| evaluations.id_sets.contains(&view.directory, &at, name, entry);
        let surroundings = Surroundings { now_ms: crate::now_ms(), id_list: &id_list };
        budget.share_among(1 + request.prefetched.len());
        let mut left_out = 0;
        let mut members_of = |user: &User| {
            let question = Question {
                user,
                device: &request.device,
                visit,
                hash: request.hash,
                targets: targets.as_ref(),
            };
            let answer = engine.answer(&question, &surroundings, budget);
            left_out += answer.left_out;
            answer.members
        };
        let mut members = members_of(&request.user);
        push_prefetched(&mut members, &request, time_ms, members_of);
        // A quick attempt that runs out of steps is repeated.
        if !budget.is_quick() || !budget.is_exceeded() {
            evaluations.count_left_out(left_out);
        }
        Ok(written(&members, time_ms, request.checksum.as_deref()))
    })
    .await
}

/// The time of the newest release that the node knows, which a rollout may not have brought here yet.
fn newest_ms(visible: &Visible<'_>) -> u64 {
    let environment = visible.awaited().and_then(|_| visible.directory().environment(visible.environment()));
    let served_ms = visible.served().map(|served| served.release.time_ms);
    environment.map(|it| it.last_time_ms).or(served_ms).unwrap_or(EMPTY_TIME_MS)
}

fn push_prefetched(
    json: &mut Vec<u8>,
    request: &Request,
    time_ms: u64,
    mut members_of: impl FnMut(&User) -> Vec<u8>,
) {
    if request.prefetched.is_empty() {
        return;
    }
    json.extend_from_slice(br#","prefetched_user_values":"#);
    for (index, (key, user)) in request.prefetched.iter().enumerate() {
        json.push(if index == 0 { b'{' } else { b',' });
        write!(json, r#"{}:{{"has_updates":true,"time":{time_ms},"#, serde_json::json!(key))
            .expect("writing to memory does not fail");
        json.extend(members_of(user));
        json.push(b'}');
    }
    json.push(b'}');
}

/// The checksum covers the time, so that a client always learns of the newest release. A build with another hash
/// function costs each client one download.
fn written(members: &[u8], time_ms: u64, held_checksum: Option<&str>) -> EvaluationResponse {
    let checksum = FixedState::default().hash_one((members, time_ms)).to_string();
    if held_checksum == Some(&checksum) {
        return EvaluationResponse::no_content();
    }
    let mut json = Vec::with_capacity(members.len() + 128);
    write!(json, r#"{{"has_updates":true,"time":{time_ms},"full_checksum":"{checksum}","#)
        .expect("writing to memory does not fail");
    json.extend_from_slice(members);
    json.push(b'}');
    EvaluationResponse::of_json(json.into())
}

fn refuse(error: ContextError) -> Refusal {
    let hint = r#"send {"user":{…}} with only the attributes that rules read"#;
    match error {
        ContextError::TooLarge => {
            let text = format!("the body is larger than {} KiB", MAX_BODY_BYTES >> 10);
            refusal(StatusCode::PAYLOAD_TOO_LARGE, text, hint)
        }
        ContextError::BrokeOff => refusal(StatusCode::BAD_REQUEST, error.to_string(), hint),
        ContextError::Malformed => {
            refusal(StatusCode::BAD_REQUEST, "the body is not a request of Statsig's SDKs".to_owned(), hint)
        }
    }
}
