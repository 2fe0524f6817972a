//! Clients that are told of newer releases over HTTP: by an answer that is kept waiting, or by server-sent events.
//!
//! Both are [`Watch`]es like the streams over gRPC, and share their places. One that waits ends with the first news; events go
//! on, each with its version as `id`, until the node says goodbye with an event `end` and a time to come back at.

use std::convert::Infallible;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::{StreamExt as _, future, stream};
use http_body::Frame;
use http_body_util::{BodyStream, StreamBody};
use meridian_model::{EnvironmentRef, Version};
use meridian_replication::reads::catalog::View;
use serde_json::json;

use super::caching::NEVER;
use super::{Asked, Refusal, Source, wrong_header};
use crate::admission::Carried;
use crate::reads::access::{Ended, Reader};
use crate::reads::consistency::Demand;
use crate::reads::freshness::Stamp;
use crate::reads::streams::Open;
use crate::reads::watch::{self, Feed, Position, Sent, Step, Watch};
use crate::render::cache::Renderings;

/// Proxies take a connection that is silent for a minute for dead.
const KEEP_ALIVE: Duration = Duration::from_secs(25);

/// When a client comes back whose stream broke: each at a moment of its own.
const COMEBACK_MS: std::ops::Range<u64> = 1_000..3_000;

/// Tells nginx to hand events on as they come, and not in pages.
const UNBUFFERED: (HeaderName, HeaderValue) =
    (HeaderName::from_static("x-accel-buffering"), HeaderValue::from_static("no"));

impl Source {
    /// Waits until there is something newer for this client, for as long as it would. What it then gets is looked up anew.
    pub(super) async fn wait(
        &self,
        reader: &Reader,
        demand: &Demand,
        asked: &Asked,
        wait: Duration,
        from: Option<SocketAddr>,
    ) -> Result<(), Refusal> {
        let feed = News { environment: reader.environment.clone(), asked: asked.clone() };
        if feed.is_there(&self.access.look(demand, reader).await?.0) {
            return Ok(());
        }
        let open = self.open(reader, from)?;
        let mut watch = Watch::new(self.access.clone(), reader.clone(), from, open, &Demand::default(), feed);
        match tokio::time::timeout(wait, watch.next()).await {
            // It is answered with what there is: better than a failure.
            Err(_) | Ok(Ok(_)) => Ok(()),
            Ok(Err(refusal)) if refusal.status() == StatusCode::SERVICE_UNAVAILABLE => Ok(()),
            Ok(Err(refusal)) => Err(refusal),
        }
    }

    /// Server-sent events: every newer release than the one that the client holds.
    pub(super) async fn events(
        &self,
        reader: Reader,
        demand: &Demand,
        since: Version,
        from: Option<SocketAddr>,
    ) -> Result<Response, Refusal> {
        watch::check(demand).map_err(wrong_header)?;
        let open = self.open(&reader, from)?;
        let (_, stamp) = self.access.look(demand, &reader).await?;
        self.access.events.connected(&reader.environment, from);
        let feed = Events {
            renderings: self.access.renderings.clone(),
            environment: reader.environment.clone(),
            position: Position::after(since),
            has_begun: false,
        };
        let watch = Watch::new(self.access.clone(), reader, from, open, demand, feed);
        let sent = stream::try_unfold(watch, |mut watch| async {
            let sent = watch.next().await?;
            Ok::<_, Refusal>(Some((sent, watch)))
        });
        let frames = sent.flat_map(|sent| {
            let (text, document) = match sent {
                Ok(Sent { message, document, held }) => (message, Carried::new(document, held)),
                Err(refusal) => (goodbye(&refusal), Carried::default()),
            };
            stream::once(future::ready(Ok::<_, Infallible>(Frame::data(text))))
                .chain(BodyStream::new(document))
        });
        let mut headers = HeaderMap::from_iter([UNBUFFERED, (CACHE_CONTROL, NEVER)]);
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        stamp.write(None, &mut headers);
        Ok((headers, Body::new(StreamBody::new(frames))).into_response())
    }

    /// A place among the streams. A node that leaves service has none.
    fn open(&self, reader: &Reader, from: Option<SocketAddr>) -> Result<Open, Refusal> {
        self.access.health.service().ready().map_err(Ended::Away)?;
        let open = self.access.streams.open(reader.holder);
        let open =
            open.inspect_err(|refused| self.access.events.turned_away(&reader.environment, from, refused));
        Ok(open?)
    }
}

/// Ends the wait of an answer.
struct News {
    environment: EnvironmentRef,
    asked: Asked,
}

impl News {
    fn is_there(&self, view: &View) -> bool {
        view.served(&self.environment).is_some_and(|served| self.asked.is_news(&served.release))
    }
}

impl Feed for News {
    type Message = ();
    type Document = Bytes;
    type Error = Refusal;

    fn weigh(&self, _: &View) -> u64 {
        0
    }

    async fn next(&mut self, view: &View, _: &Stamp) -> Result<Option<((), Bytes)>, Refusal> {
        Ok(self.is_there(view).then(Default::default))
    }
}

/// Each message is what stands before the data of an event; or a comment, which clients pass over.
struct Events {
    renderings: Renderings,
    environment: EnvironmentRef,
    position: Position,
    has_begun: bool,
}

impl Feed for Events {
    type Message = Bytes;
    type Document = Bytes;
    type Error = Refusal;

    fn weigh(&self, view: &View) -> u64 {
        let newer = view.served(&self.environment);
        let newer = newer.filter(|served| served.release.version > self.position.held);
        newer.map_or(0, |served| served.document.size_bytes)
    }

    async fn next(&mut self, view: &View, _: &Stamp) -> Result<Option<(Bytes, Bytes)>, Refusal> {
        let served = view.served(&self.environment);
        let mut text = String::new();
        if !std::mem::replace(&mut self.has_begun, true) {
            writeln!(text, "retry: {}", fastrand::u64(COMEBACK_MS))
                .expect("writing to a string does not fail");
        }
        let data = match (self.position.step(served.map(|served| served.release.version)), served) {
            (Step::Wait, _) => return Ok(None),
            (Step::Send, Some(served)) => {
                writeln!(text, "id: {}", served.release.version).expect("writing to a string does not fail");
                self.renderings.event(served).await?
            }
            (Step::Send | Step::UpToDate, _) => {
                text.push_str(": nothing is newer\n\n");
                Bytes::new()
            }
        };
        Ok(Some((text.into(), data)))
    }

    fn silence(&self) -> Option<Duration> {
        Some(KEEP_ALIVE)
    }

    fn nothing_new(&self, _: &Stamp) -> Option<Bytes> {
        Some(Bytes::from_static(b":\n\n"))
    }
}

/// The last event. Whoever cannot come back hears that when it tries.
fn goodbye(refusal: &Refusal) -> Bytes {
    let why = json!({ "error": refusal.to_string() });
    format!("retry: {}\nevent: end\ndata: {why}\n\n", fastrand::u64(COMEBACK_MS)).into()
}
