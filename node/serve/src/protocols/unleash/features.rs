//! `GET /api/client/features`, which SDKs poll, the route for one feature below it, and `GET /api/client/delta`.

use axum::http::header::{CONTENT_TYPE, IF_NONE_MATCH, VARY};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use meridian_model::Format;
use meridian_ratelimit::request::Purpose;
use meridian_replication::reads::catalog::Served;

use super::position::{Position, Scope};
use super::render::{Form, Shape};
use super::{identify, served};
use crate::http::caching::Lifetime;
use crate::http::heads::Head;
use crate::http::negotiation::{Accepted, Tag};
use crate::http::polling::{self, Content, PollRequest, PollResponse};
use crate::http::{Call, Refusal};
use crate::reads::access::Access;
use crate::reads::consistency::Consistency;
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;
use crate::render::coding::Coding;

static CLIENT_SPEC: HeaderName = HeaderName::from_static("unleash-client-spec");

/// The first version of Unleash's client specification with segments.
const SPEC_WITH_SEGMENTS: [u32; 2] = [4, 2];

/// A response without a body lacks the last of these.
static HEADERS: [(HeaderName, HeaderValue); 2] = [
    (VARY, HeaderValue::from_static("accept-encoding, authorization, unleash-client-spec")),
    (CONTENT_TYPE, HeaderValue::from_static("application/json")),
];

pub(super) async fn all(call: &Call<'_>) -> Result<Response, Refusal> {
    let form = if knows_segments(&call.head.headers) { Form::Document } else { Form::WithoutSegments };
    answer(call, Shape::new(form, &call.head.uri)).await
}

pub(super) async fn one(call: &Call<'_>) -> Result<Response, Refusal> {
    let form = if knows_segments(&call.head.headers) { Form::Feature } else { Form::FeatureWithoutSegments };
    answer(call, Shape::new(form, &call.head.uri).named(call.segment("name").into_owned())).await
}

pub(super) async fn delta(call: &Call<'_>) -> Result<Response, Refusal> {
    answer(call, Shape::new(Form::Delta, &call.head.uri)).await
}

async fn answer(call: &Call<'_>, shape: Shape) -> Result<Response, Refusal> {
    let reader = identify(call).await?;
    call.charge(&reader, Purpose::Read).await?;
    let headers = &call.head.headers;
    let scope = Scope::new(&reader, &shape);
    let held = Position::read(scope, headers.get(IF_NONE_MATCH));
    polling::respond(call, &reader, &Consistency::default(), &FeaturesRequest { headers, shape, scope, held })
        .await
}

fn knows_segments(headers: &HeaderMap) -> bool {
    let spec = headers.get(&CLIENT_SPEC).and_then(|spec| spec.to_str().ok()).unwrap_or_default();
    spec.split('.').map(|number| number.parse::<u32>().unwrap_or(0)).ge(SPEC_WITH_SEGMENTS)
}

struct FeaturesRequest<'a> {
    headers: &'a HeaderMap,
    shape: Shape,
    scope: Scope,
    held: Option<Position>,
}

impl PollRequest for FeaturesRequest<'_> {
    const FORMAT: Option<Format> = Some(Format::Unleash);

    fn held(&self) -> Option<Held> {
        self.held.map(Position::time)
    }

    fn names_version(&self) -> bool {
        self.held.is_some()
    }

    fn answer(&self, visible: &Visible<'_>) -> Result<PollResponse, Refusal> {
        let release = &*served(visible)?.release;
        let size_bytes = release.size_bytes;
        let coding =
            Accepted::from_headers(self.headers).choose(size_bytes).ok_or_else(Refusal::no_coding)?;
        let tag = |position: Position| Some(Tag { digest: position.written(), coding });
        let head = Head {
            status: StatusCode::OK,
            release: Some(release.into()),
            // A cache would hand the changes for one SDK to another one.
            lifetime: if self.shape.is_delta() { Lifetime::NoStore } else { Lifetime::NoCache },
            tag: tag(Position::new(self.scope, release)),
            coding,
            fixed: &HEADERS,
            number: None,
        };
        Ok(match self.held.filter(|held| held.is_current(visible, release)) {
            None => PollResponse { head, content: Content::Document { size_bytes } },
            Some(held) => PollResponse {
                head: Head {
                    status: StatusCode::NOT_MODIFIED,
                    tag: tag(held),
                    coding: Coding::Identity,
                    fixed: &HEADERS[..1],
                    ..head
                },
                content: Content::Short(Bytes::new()),
            },
        })
    }

    async fn render(
        &self,
        access: &Access,
        visible: &Visible<'_>,
        served: &Served,
        coding: Coding,
    ) -> Result<Bytes, Refusal> {
        if self.shape.is_delta()
            && let Some(base) = self.held.and_then(|held| held.base(visible, access.replica.catalog()))
        {
            let changes = self.shape.cached_changes(&access.renderings, &base, served, coding).await?;
            if !changes.is_empty() {
                return Ok(changes);
            }
        }
        self.shape.cached(&access.renderings, served, coding).await
    }
}
