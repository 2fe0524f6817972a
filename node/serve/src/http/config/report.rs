//! `POST …/report`: a client says that it has applied or rejected a version, as with gRPC's `ReportConfig`.

use std::fmt::Display;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use meridian_model::Version;
use meridian_proto::config::ReportConfigRequest;
use meridian_proto::text;
use meridian_ratelimit::request::Purpose;
use serde::Deserialize;
use serde_json::Map;

use super::{Call, Refusal, admit, not_found};
use crate::adoption::ClientId;

/// As for a gRPC request.
const MAX_BODY_BYTES: usize = 16 << 10;

const BODY_HINT: &str = r#"send {"version":7}, or {"version":7,"rejected":"why"}"#;

/// Unknown fields are refused, because a misspelt `rejected` would confirm the version.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Report {
    version: Version,
    rejected: Option<String>,
}

pub(super) async fn record(call: &Call<'_>, body: Body) -> Result<Response, Refusal> {
    let (context, headers) = (call.context, &call.head.headers);
    let (reader, _) = admit(call, Purpose::Other).await?;
    let client_id = ClientId::from_headers(headers).id;
    if client_id == 0 {
        let text = "meridian-client-id is missing, or is not a number above 0";
        let hint = "choose a random number at the start, and send it with config/stream and with each report";
        return Err(Refusal::new(StatusCode::BAD_REQUEST, text, hint));
    }
    let Report { version, rejected } = read(body).await?;
    let (visible, _) = context.access.look_now(&reader, 0).await?;
    visible.served().ok_or_else(|| not_found(&visible))?;
    let report = ReportConfigRequest { client_id, version, rejected, ..ReportConfigRequest::default() };
    drop(visible);
    if !context.access.count_report(&reader, report, headers).await {
        let text = format_args!("the report is not counted: this node finds no stream of client {client_id}");
        let hint = "open config/stream with the same key and meridian-client-id, and repeat the report";
        return Err(Refusal::new(StatusCode::CONFLICT, text, hint));
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

/// Takes any content type, because `curl -d` and Python's `urllib` call every body a form.
async fn read(body: Body) -> Result<Report, Refusal> {
    let body = Limited::new(body, MAX_BODY_BYTES).collect().await.map_err(|error| {
        if !error.is::<LengthLimitError>() {
            return malformed(error);
        }
        let text = format_args!("the body is larger than {MAX_BODY_BYTES} bytes");
        Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, text, "shorten `rejected` to one line")
    })?;
    let body = body.to_bytes();
    // A map first, because serde would also take an array for a struct.
    let fields: Map<_, _> =
        serde_json::from_str(&text::decode(&body).map_err(malformed)?).map_err(malformed)?;
    Report::deserialize(fields).map_err(malformed)
}

fn malformed(error: impl Display) -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, format_args!("the body is not a report: {error}"), BODY_HINT)
}
