//! Unleash's client API, for unmodified server SDKs, and its frontend API. The SDK key is the whole value of `authorization`.
//!
//! SDKs keep their flags after any refusal, but an empty list turns all flags off and replaces their backup. An
//! environment without a release of this format therefore gives 400, after which SDKs ask again at their usual pace.
//! The Node SDK never asks again after 401 or 403, so only a key that is certainly wrong gets those.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::AUTHORIZATION;
use meridian_model::Format;
use meridian_replication::reads::catalog::Served;
use serde_json::json;

use self::metrics::Sender;
use super::Protocol;
use crate::auth::{self, Credential, Holder, Reason};
use crate::http::routes::{Methods, Route, Waits};
use crate::http::{Call, NO_SUCH_PATH, Refusal, authenticate};
use crate::reads::access::Reader;
use crate::reads::visible::Visible;

mod context;
mod delta;
mod features;
mod frontend;
mod metrics;
mod position;
mod refresh;
mod render;
mod stream;
mod tokens;

pub(super) const PROTOCOL: Protocol = Protocol {
    grpc: None,
    http: &[
        Route {
            path: "/api/client/features",
            methods: Methods::Get,
            waits: Waits::Never,
            name: "unleash_features",
            answer: |call, _| Box::pin(features::all(call)),
        },
        Route {
            path: "/api/client/features/{name}",
            methods: Methods::Get,
            waits: Waits::Never,
            name: "unleash_feature",
            answer: |call, _| Box::pin(features::one(call)),
        },
        Route {
            path: "/api/client/delta",
            methods: Methods::Get,
            waits: Waits::Never,
            name: "unleash_delta",
            answer: |call, _| Box::pin(features::delta(call)),
        },
        Route {
            path: "/api/client/streaming",
            methods: Methods::Get,
            waits: Waits::Always,
            name: "unleash_streaming",
            answer: |call, _| Box::pin(stream::answer(call)),
        },
        Route {
            path: "/api/client/register",
            methods: Methods::Post,
            waits: Waits::Never,
            name: "unleash_register",
            answer: |call, body| Box::pin(metrics::register(call, body)),
        },
        Route {
            path: "/api/client/metrics",
            methods: Methods::Post,
            waits: Waits::Never,
            name: "unleash_metrics",
            answer: |call, body| Box::pin(metrics::report(call, Sender::Server, body)),
        },
        Route {
            path: "/api/client/metrics/bulk",
            methods: Methods::Post,
            waits: Waits::Never,
            name: "unleash_bulk_metrics",
            answer: |call, body| Box::pin(metrics::report(call, Sender::UnleashEdge, body)),
        },
        Route {
            path: "/edge/validate",
            methods: Methods::Post,
            waits: Waits::Never,
            name: "unleash_validate",
            answer: |call, body| Box::pin(tokens::validate(call, body)),
        },
        frontend::toggles_at("/api/frontend"),
        frontend::toggle_at("/api/frontend/features/{name}"),
        frontend::register_at("/api/frontend/client/register"),
        frontend::metrics_at("/api/frontend/client/metrics"),
        // The paths of Unleash's first proxy, which its successor serves too.
        frontend::toggles_at("/api/proxy"),
        frontend::toggle_at("/api/proxy/features/{name}"),
        frontend::register_at("/api/proxy/client/register"),
        frontend::metrics_at("/api/proxy/client/metrics"),
    ],
    unserved,
};

/// The first segments of the paths of Unleash and its proxies. An SDK asks for `/client` if its address lacks `/api`.
const ROOTS: [&str; 6] = ["api", "client", "edge", "health", "internal-backstage", "proxy"];

fn unserved(path: &str) -> Option<Refusal> {
    let root = path.split('/').nth(1)?;
    let hint = match root {
        "client" => r#"end the SDK's address with /api, or see "What differs" in `meridian help unleash`"#,
        _ => r#"see "What differs" in `meridian help unleash`"#,
    };
    ROOTS.contains(&root).then(|| not_found(NO_SUCH_PATH, hint))
}

fn no_such_feature() -> Refusal {
    not_found("this key reads no such feature", "`meridian flag list` shows the features of an environment")
}

/// Has the members of Unleash's errors and those of all other routes.
fn not_found(text: &str, hint: &str) -> Refusal {
    let message = format!("{text}: {hint}");
    let body = json!({
        "name": "NotFoundError", "message": message, "details": [{"message": message}],
        "error": text, "hint": hint,
    });
    Refusal::with_body(StatusCode::NOT_FOUND, message, body)
}

async fn identify(call: &Call<'_>) -> Result<Reader, Refusal> {
    const SEND_A_KEY: &str =
        "send an sdk key as `authorization: …`; `meridian key create` makes or imports one";
    let headers = &call.head.headers;
    let key = auth::bearer(headers).or_else(|| headers.get(AUTHORIZATION)?.to_str().ok());
    let key =
        key.filter(|key| !key.is_empty()).ok_or_else(|| Refusal::no_credential("no sdk key", SEND_A_KEY))?;
    match authenticate(&call.context.access, call.entry, key).await.inspect_err(|_| call.count_denial(key))? {
        Credential::Key(hash, environment) => Ok(Reader::new(environment, Holder::Key(hash))),
        Credential::Operator(_) => {
            let text = "this is an operator's token, which names no environment";
            Err(Refusal::new(StatusCode::FORBIDDEN, text, SEND_A_KEY).counted_as(Reason::Scope))
        }
    }
}

fn served<'a>(visible: &'a Visible<'_>) -> Result<&'a Arc<Served>, Refusal> {
    let at = visible.environment();
    let text = match visible.served() {
        Some(served) if served.release.format == Format::Unleash => return Ok(served),
        Some(served) => format!("{at} has the format {}, not unleash", served.release.format),
        None => format!("{at} has no published version"),
    };
    let hint = "use the key of another environment, or publish with `meridian publish … --format unleash`";
    Err(Refusal::new(StatusCode::BAD_REQUEST, text, hint))
}
