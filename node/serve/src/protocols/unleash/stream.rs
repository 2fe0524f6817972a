//! `GET /api/client/streaming`: server-sent events with what has changed, or with all features if the SDK's base is unknown.
//!
//! A stream ends without an event, because the Node SDK counts one named `end` as a second failure, and polls for
//! good after five in a minute.

use std::time::Duration;

use axum::response::Response;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use meridian_model::Format;
use meridian_ratelimit::request::Purpose;
use tokio::time::Instant;

use super::position::{Position, Scope};
use super::refresh::Refresh;
use super::render::{Base, Form, Shape};
use super::{identify, served};
use crate::adoption::ClientId;
use crate::http::event_stream::{self, Event};
use crate::http::negotiation::Accepted;
use crate::http::{Call, Refusal};
use crate::reads::access::{Access, AccessError};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::payloads::Held;
use crate::reads::visible::Visible;
use crate::reads::watch::{Feed, Update, Watch};
use crate::render::coding::Coding;
use crate::render::streamed::Streamed;

/// The Python SDK hangs up after 30 s of silence.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(20);

const COMMENT: &str = ":\n\n";

pub(super) async fn answer(call: &Call<'_>) -> Result<Response, Refusal> {
    let reader = identify(call).await?;
    call.charge(&reader, Purpose::Read).await?;
    let access = &call.context.access;
    access.health.service().ready().map_err(AccessError::NotServing)?;
    let open = access.open_stream(&reader, call.from)?;
    served(&access.look_now(&reader, 0).await?.0)?;
    access.events.connected(&reader.environment, call.from);

    let shape = Shape::new(Form::Event, &call.head.uri);
    let scope = Scope::new(&reader, &shape);
    let held = Position::read(scope, call.head.headers.get("last-event-id"));
    let coding = Accepted::from_headers(&call.head.headers).choose_for_stream();
    let feed = Events {
        shape,
        scope,
        held,
        next: Next::Nothing,
        refresh: Refresh::default(),
        has_begun: false,
        coding,
    };
    let watch = Watch::new(access.clone(), reader, call.from, open, &Consistency::default(), feed)
        .tracked(call.from, ClientId::of_session(&call.head.headers));
    let updates = stream::unfold(watch, |mut watch| async { Some((watch.next().await.ok()?, watch)) });
    let events =
        updates.map(|Update { message, document, permit }| Event { fields: message, data: document, permit });
    Ok(event_stream::coded(events, coding))
}

struct Events {
    shape: Shape,
    scope: Scope,
    held: Option<Position>,
    next: Next,
    refresh: Refresh,
    has_begun: bool,
    coding: Coding,
}

/// What the prepared view has for the SDK.
enum Next {
    Nothing,
    Changes {
        base: Base,
        size_bytes: u64,
    },
    AllFeatures,
    /// All features of the release that it names.
    Refresh,
}

impl Events {
    async fn choose(&self, visible: &Visible<'_>, access: &Access) -> Result<Next, Refusal> {
        // A release of another format is no update.
        let Ok(served) = served(visible) else { return Ok(Next::Nothing) };
        let Some(held) = self.held else { return Ok(Next::AllFeatures) };
        let is_due = self.refresh.is_due(Instant::now());
        if held.is_current(visible, &served.release) {
            // A lagging node must not take the SDK back.
            return Ok(if is_due && held.has_content_of(&served.release) {
                Next::Refresh
            } else {
                Next::Nothing
            });
        }
        if is_due {
            return Ok(Next::AllFeatures);
        }
        let Some(base) = held.base(visible, access.replica.catalog()) else {
            return Ok(Next::AllFeatures);
        };
        let text = self.shape.cached_changes(&access.renderings, &base, served, Coding::Identity).await?;
        Ok(if text.is_empty() {
            Next::AllFeatures
        } else {
            Next::Changes { base, size_bytes: text.len() as u64 }
        })
    }
}

impl Feed for Events {
    /// The fields before an event's data, or a comment.
    type Message = Bytes;
    type Document = Streamed;
    type Error = Refusal;

    const FORMAT: Option<Format> = Some(Format::Unleash);

    async fn prepare(&mut self, visible: &Visible<'_>, access: &Access) -> Result<(), Refusal> {
        self.next = self.choose(visible, access).await?;
        Ok(())
    }

    fn held(&self) -> Option<Held> {
        self.held.map(Position::time)
    }

    fn weigh(&self, visible: &Visible<'_>) -> u64 {
        match self.next {
            Next::Nothing => 0,
            Next::Changes { size_bytes, .. } => size_bytes,
            Next::AllFeatures | Next::Refresh => {
                visible.served().map_or(0, |served| served.release.size_bytes)
            }
        }
    }

    async fn next(
        &mut self,
        visible: &Visible<'_>,
        _: &Stamp,
        access: &Access,
    ) -> Result<Option<(Bytes, Streamed)>, Refusal> {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        let now = Instant::now();
        // An idle stream must not keep old releases alive.
        let next = std::mem::replace(&mut self.next, Next::Nothing);
        if matches!(next, Next::Nothing) {
            // A refresh that this node cannot give has taken the place of a heartbeat.
            let needs_comment = is_first || self.refresh.is_due(now);
            if needs_comment {
                self.refresh.done();
                self.refresh.schedule(now);
            }
            return Ok(needs_comment.then(|| (COMMENT.into(), Streamed::default())));
        }
        let is_refresh = matches!(next, Next::Refresh);
        if !matches!(next, Next::Changes { .. }) {
            self.refresh.done();
        }
        if self.held.is_some() && !is_refresh {
            self.refresh.schedule(now);
        }
        let served = served(visible)?;
        let position = match self.held {
            Some(held) if is_refresh => held,
            _ => Position::new(self.scope, &served.release),
        };
        // The Python SDK is ready only after the first of these names.
        let name =
            if self.held.replace(position).is_none() { "unleash-connected" } else { "unleash-updated" };
        let renderings = &access.renderings;
        let data = match next {
            Next::Changes { base, .. } => {
                let render = |coding| self.shape.cached_changes(renderings, &base, served, coding);
                Streamed::render(renderings, self.coding, render).await?
            }
            Next::Nothing | Next::AllFeatures | Next::Refresh => {
                Streamed::render(renderings, self.coding, |coding| {
                    self.shape.cached(renderings, served, coding)
                })
                .await?
            }
        };
        Ok(Some((format!("event: {name}\nid: {}\n", position.written()).into(), data)))
    }

    fn repeats(&self) -> bool {
        matches!(self.next, Next::Refresh)
    }

    fn heartbeat_interval(&self) -> Option<Duration> {
        Some(HEARTBEAT_INTERVAL)
    }

    /// Without a heartbeat, the watch looks at the view again.
    fn heartbeat(&self, _: &Stamp) -> Option<Bytes> {
        (!self.refresh.is_due(Instant::now())).then(|| COMMENT.into())
    }
}
