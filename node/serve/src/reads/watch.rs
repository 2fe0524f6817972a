//! The protocol-independent part of a config stream. A protocol supplies the messages as a [`Feed`].
//!
//! A stream has no queue. It stores the version that its client has, and sends the latest one when the client
//! can accept a message. A slow reader therefore skips versions and buffers at most one message. The stream
//! subscribes before its first read, so that no change is lost.
//!
//! A stream ends when its key is revoked, its node leaves service or lets its clients go, its staleness limit is
//! exceeded, it is displaced or it reaches its maximum age. An idle stream waits only on a timer and three notifications.

use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse};
use meridian_model::{Format, Version};
use meridian_replication::Cause;
use meridian_replication::reads::catalog::Subscription;
use tokio::time::{Instant, Sleep, sleep_until};

use crate::admission::BytePermit;
use crate::adoption::{ClientId, TrackedStream};
use crate::listener;
use crate::reads::access::{Access, AccessError, Reader};
use crate::reads::consistency::{Consistency, Stamp};
use crate::reads::counting::{counted_version, delivery};
use crate::reads::payloads::Held;
use crate::reads::streams::StreamPermit;
use crate::reads::visible::Visible;
use crate::render::coding::Coding;
use crate::render::streamed::Streamed;
use crate::when_woken::WhenWoken;

/// The lowest staleness limit of a stream, because the node confirms its freshness about twice a second.
const MIN_STALENESS_LIMIT: Duration = Duration::from_secs(1);

/// A document that is sent after its message without being copied.
pub(crate) trait Attachment: Default + Send + 'static {
    fn is_empty(&self) -> bool;
}

impl Attachment for Bytes {
    fn is_empty(&self) -> bool {
        self.is_empty()
    }
}

impl Attachment for Streamed {
    fn is_empty(&self) -> bool {
        self.plain_bytes() == 0
    }
}

type Next<M, D, E> = Result<Option<(M, D)>, E>;

/// Produces the messages of one protocol.
pub(crate) trait Feed: Send + 'static {
    type Message: Send + 'static;

    type Document: Attachment;

    type Error: From<AccessError> + Send + 'static;

    /// The only format that the protocol carries. `None` if it carries any.
    const FORMAT: Option<Format> = None;

    /// The coding that the client has offered, and in which documents may come.
    fn coding(&self) -> Coding {
        Coding::Identity
    }

    /// Chooses the encoding of the document in this view. Called for streams only.
    fn prepare(
        &mut self,
        _: &Visible<'_>,
        _: &Access,
    ) -> impl Future<Output = Result<(), Self::Error>> + Send {
        std::future::ready(Ok(()))
    }

    /// The bytes that [`Feed::next`] would send from the prepared view.
    fn weigh(&self, visible: &Visible<'_>) -> u64;

    /// The next message and its document, or `None` if the client is up to date. The first call starts the
    /// stream.
    fn next(
        &mut self,
        visible: &Visible<'_>,
        stamp: &Stamp,
        access: &Access,
    ) -> impl Future<Output = Next<Self::Message, Self::Document, Self::Error>> + Send;

    /// The release below which the client takes none, if the protocol names one.
    fn held(&self) -> Option<Held> {
        None
    }

    /// Asks the client to report the version of this message, if the protocol can.
    fn ask_for_report(_: &mut Self::Message, _within_ms: u32) {}

    /// Whether the prepared message repeats a release that the client was sent before.
    fn repeats(&self) -> bool {
        false
    }

    /// The idle time after which a heartbeat is sent.
    fn heartbeat_interval(&self) -> Option<Duration> {
        None
    }

    fn heartbeat(&self, _: &Stamp) -> Option<Self::Message> {
        None
    }
}

pub(crate) struct Update<F: Feed> {
    pub(crate) message: F::Message,
    /// Empty if the message has none.
    pub(crate) document: F::Document,
    pub(crate) permit: BytePermit,
}

pub(crate) struct Watch<F> {
    access: Arc<Access>,
    changes: Subscription,
    /// Resolves when the node ends the stream.
    end: WhenWoken<Fuse<BoxFuture<'static, AccessError>>>,
    reader: Reader,
    feed: F,
    staleness: Option<StalenessCheck>,
    last_sent: Instant,
    expires_at: Instant,
    /// Fires at or before the earliest deadline, because resetting it for each message would cost more.
    timer: Pin<Box<Sleep>>,
    /// The revision of the view behind the last message.
    sent_revision: Option<u64>,
    /// The served version that the stream of a bound key saw last.
    seen_version: Option<Version>,
    at_least_version: Version,
    open: StreamPermit,
    /// `None` for a long poll, and for a reader that does not count.
    tracked: Option<TrackedStream>,
}

impl<F> Drop for Watch<F> {
    fn drop(&mut self) {
        if let Some(tracked) = &mut self.tracked {
            tracked.is_lost = listener::is_lost();
        }
    }
}

/// The staleness limit of a stream, and the time of its next check.
struct StalenessCheck {
    max_staleness: Duration,
    until: Instant,
}

enum Event {
    /// With the cause if the change is sampled.
    Changed(Option<Cause>),
    Heartbeat,
    StalenessCheck,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "max staleness of a stream is {} ms: at least {} ms can be proved all the time",
    .0.as_millis(), MIN_STALENESS_LIMIT.as_millis()
)]
pub(crate) struct StalenessLimitError(Duration);

pub(crate) fn check(consistency: &Consistency) -> Result<(), StalenessLimitError> {
    match consistency.max_staleness {
        Some(limit) if limit < MIN_STALENESS_LIMIT => Err(StalenessLimitError(limit)),
        _ => Ok(()),
    }
}

impl<F: Feed> Watch<F> {
    /// The caller has already checked `consistency` for the first message.
    pub(crate) fn new(
        access: Arc<Access>,
        reader: Reader,
        from: Option<SocketAddr>,
        open: StreamPermit,
        consistency: &Consistency,
        feed: F,
    ) -> Self {
        let last_sent = Instant::now();
        let expires_at = last_sent + access.admission.stream_age();
        let mut stream_deadline = access.health.service().stream_deadline();
        let displaced = open.displaced();
        let end = async move {
            tokio::select! {
                biased;
                end = stream_deadline.due() => end.into(),
                () = displaced => AccessError::Displaced,
            }
        };
        Self {
            changes: access.replica.catalog().subscribe(&reader.environment, from),
            end: WhenWoken::new(end.boxed().fuse()),
            staleness: consistency
                .max_staleness
                .map(|max_staleness| StalenessCheck { max_staleness, until: last_sent }),
            expires_at,
            timer: Box::pin(sleep_until(expires_at)),
            access,
            reader,
            feed,
            last_sent,
            sent_revision: None,
            seen_version: None,
            at_least_version: consistency.at_least_version,
            open,
            tracked: None,
        }
    }

    /// Counts this stream for rollouts.
    pub(crate) fn tracked(mut self, from: Option<SocketAddr>, client: ClientId) -> Self {
        let view = self.access.replica.catalog().view();
        let (reader, clients) = (&self.reader, &self.access.adoption.clients);
        let Some(key) = reader.counted_stream(&view.directory, client) else { return self };
        let client = ClientId { is_cross_region: reader.home.is_some(), ..client };
        self.tracked = Some(clients.open(key, from.map(|from| from.ip()), client));
        self
    }

    /// Waits for the next message. A stream ends only with an error.
    pub(crate) async fn next(&mut self) -> Result<Update<F>, F::Error> {
        // The listener asks for a message when the one before has left its buffers.
        self.tracked.iter().for_each(|tracked| tracked.set_unread(false));
        let sent = self.newest().await;
        self.last_sent = Instant::now();
        if sent.is_err()
            && let Some(tracked) = &mut self.tracked
        {
            tracked.is_ended_by_node = true;
        }
        sent
    }

    async fn newest(&mut self) -> Result<Update<F>, F::Error> {
        // A stream that never waits must end too.
        if (self.access.health.service().ready().is_err() || self.open.is_displaced())
            && let Some(end) = (&mut self.end).now_or_never()
        {
            return Err(end.into());
        }
        if self.expires_at <= Instant::now() {
            return Err(AccessError::Aged.into());
        }
        // Skips the second evaluation of the view that was just pushed. Any later change wakes the stream.
        let mut is_current = self.sent_revision == Some(self.access.replica.catalog().view().revision);
        let mut woken_by: Option<(Cause, SystemTime)> = None;
        loop {
            // Boxed, so that idle streams do not hold the memory for this future.
            if !std::mem::take(&mut is_current)
                && let Some(sent) = Box::pin(self.update()).await?
            {
                if let Some((cause, at)) = woken_by {
                    cause.led_to("push", &self.reader.environment, at);
                }
                return Ok(sent);
            }
            match self.next_event().await? {
                Event::Changed(cause) => woken_by = cause.map(|cause| (cause, SystemTime::now())),
                Event::Heartbeat => match self.feed.heartbeat(&self.access.stamper.look().1) {
                    Some(message) => {
                        return Ok(Update {
                            message,
                            document: F::Document::default(),
                            permit: BytePermit::default(),
                        });
                    }
                    None => self.last_sent = Instant::now(),
                },
                Event::StalenessCheck => self.check_staleness().await?,
            }
        }
    }

    /// The message for the current view, or `None` if the client is up to date.
    async fn update(&mut self) -> Result<Option<Update<F>>, F::Error> {
        let mut permit = BytePermit::default();
        loop {
            let (visible, stamp) = self.access.look_now(&self.reader, self.at_least_version).await?;
            // A token outlives its environment. Its client opens the stream again, and hears why that fails.
            if self.sent_revision.is_some()
                && visible.served().is_none()
                && visible.directory().environment(&self.reader.environment).is_none()
            {
                return Err(AccessError::Aged.into());
            }
            self.feed.prepare(&visible, &self.access).await?;
            let bytes = self.feed.weigh(&visible);
            if !permit.covers(bytes) {
                drop(permit);
                let project = &self.reader.environment.project;
                let Some(at_once) = self.access.admission.deliver(project, bytes).now_or_never() else {
                    // A view keeps outdated documents alive.
                    drop((visible, stamp));
                    permit = Box::pin(self.wait_for_budget(bytes)).await?;
                    continue;
                };
                permit = at_once.map_err(AccessError::from)?;
            }
            let is_repeat = self.feed.repeats();
            let mut next = self.feed.next(&visible, &stamp, &self.access).await?;
            if visible.is_bound() {
                let version = visible.served().map_or(0, |served| served.release.version);
                if self.seen_version.replace(version).is_some_and(|seen| seen < version) {
                    self.access.payloads.count_push(next.is_some());
                }
            }
            self.record_version(&visible, next.as_mut());
            let Some((message, document)) = next else {
                return Ok(None);
            };
            // The first message and a repeat do not count towards the push latency.
            if self.sent_revision.replace(visible.revision()).is_some() && !document.is_empty() && !is_repeat
            {
                self.record_push(&visible);
            }
            return Ok(Some(Update { message, document, permit }));
        }
    }

    fn record_version(&self, visible: &Visible<'_>, next: Option<&mut (F::Message, F::Document)>) {
        let (Some(tracked), Some(served)) = (&self.tracked, visible.served()) else { return };
        let version = counted_version(visible, &served.release, self.feed.held(), F::FORMAT);
        let Some((message, document)) = next else { return tracked.unchanged(version) };
        let has_document = !document.is_empty() || served.release.size_bytes == 0;
        F::ask_for_report(message, tracked.sent(delivery(visible, version), has_document));
        tracked.set_unread(!document.is_empty());
    }

    fn record_push(&self, visible: &Visible<'_>) {
        let published_ms = visible.served().map(|served| served.release.time_ms);
        let clock = self.access.replica.leader_clock();
        let after = clock.zip(published_ms).and_then(|(clock, at_ms)| clock.since(at_ms, Instant::now()));
        after.into_iter().for_each(|after| self.open.pushed(after));
    }

    /// Waits for the byte budget. The stream can still end while it is queued.
    async fn wait_for_budget(&mut self, bytes: u64) -> Result<BytePermit, AccessError> {
        let (admission, project) = (self.access.admission.clone(), self.reader.environment.project.clone());
        let mut delivery = pin!(admission.deliver(&project, bytes));
        loop {
            let next_event = tokio::select! {
                permit = &mut delivery => return Ok(permit?),
                next_event = self.next_event() => next_event?,
            };
            match next_event {
                Event::Changed(_) => {
                    self.access.reauthorize(&self.reader, &self.access.stamper.look().0.directory)?;
                }
                // Skips the heartbeat, because a document is about to follow.
                Event::Heartbeat => self.last_sent = Instant::now(),
                Event::StalenessCheck => self.check_staleness().await?,
            }
        }
    }

    async fn next_event(&mut self) -> Result<Event, AccessError> {
        loop {
            let (due, why) = self.due();
            if due <= Instant::now() {
                return why.ok_or(AccessError::Aged);
            }
            if due < self.timer.deadline() || self.timer.is_elapsed() {
                self.timer.as_mut().reset(due);
            }
            tokio::select! {
                // A push then skips the timer.
                biased;
                cause = self.changes.changed() => return Ok(Event::Changed(cause)),
                end = &mut self.end => return Err(end),
                () = &mut self.timer => {}
            }
        }
    }

    /// The earliest deadline and its event. `None` stands for the maximum age.
    fn due(&self) -> (Instant, Option<Event>) {
        let heartbeat_interval = self
            .feed
            .heartbeat_interval()
            .map(|heartbeat_interval| (self.last_sent + heartbeat_interval, Some(Event::Heartbeat)));
        let staleness =
            self.staleness.as_ref().map(|staleness| (staleness.until, Some(Event::StalenessCheck)));
        let all = [heartbeat_interval, staleness].into_iter().flatten();
        all.fold((self.expires_at, None), |first, one| if one.0 < first.0 { one } else { first })
    }

    async fn check_staleness(&mut self) -> Result<(), AccessError> {
        let Some(staleness) = &mut self.staleness else { return Ok(()) };
        let proved =
            self.access.checker.max_staleness(staleness.max_staleness, &self.reader.environment).await;
        staleness.until = proved?;
        Ok(())
    }
}

/// The version that a stream's client has. It never decreases (invariant I4).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) version: Version,
    pub(crate) begun: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Send,
    /// The stream starts, and the client already has the latest version.
    UpToDate,
    Wait,
}

impl Position {
    pub(crate) fn after(version: Version) -> Self {
        Self { version, begun: false }
    }

    /// Decides what to do when this version is served.
    pub(crate) fn step(&mut self, served: Option<Version>) -> Step {
        let first = !std::mem::replace(&mut self.begun, true);
        match served {
            Some(version) if version > self.version => {
                self.version = version;
                Step::Send
            }
            _ if first => Step::UpToDate,
            _ => Step::Wait,
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn position_starts_with_message_and_never_regresses() {
        use Step::{Send, UpToDate, Wait};
        let check = |since: Version, served: &[Option<Version>], expected: &[Step]| {
            let mut position = Position::after(since);
            let steps: Vec<Step> = served.iter().map(|version| position.step(*version)).collect();
            assert_eq!(steps, expected, "since {since}: {served:?}");
        };
        check(0, &[Some(1), Some(1), Some(2)], &[Send, Wait, Send]);
        check(0, &[None, None, Some(1)], &[UpToDate, Wait, Send]);
        check(3, &[Some(3), Some(7)], &[UpToDate, Send]);
        // A lagging node, or a pointer that was moved back.
        check(5, &[Some(3), Some(4), Some(5), Some(6)], &[UpToDate, Wait, Wait, Send]);
        check(1, &[Some(3), Some(2), Some(4)], &[Send, Wait, Send]);
    }
}
