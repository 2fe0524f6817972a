//! Config streams: what each of them has in common, whatever protocol it speaks.
//!
//! There is no queue. A stream remembers what its client holds, and when the client is ready for more, it takes the
//! newest view: a slow reader skips, and never costs more than one message. It subscribes before it first looks, so
//! a change in between is not lost. It ends when its key is revoked, when its node leaves service, when what it demands
//! can be proved no longer, and when it has reached its age. All it waits for are timers and two shared notices, so that
//! thousands of silent streams cost nothing; and, once it has a document to send, the bytes that it may have under way.
//!
//! A protocol says who asks, how many may ([`Open`]) and what its messages are ([`Feed`]); [`Watch`] does the rest.

use std::future::Future;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::FutureExt as _;
use meridian_replication::Cause;
use meridian_replication::reads::catalog::{Subscription, View};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::admission::Held;
use crate::lifecycle::serving_state::{Away, Departure};
use crate::reads::access::{Access, Ended, Reader};
use crate::reads::consistency::Demand;
use crate::reads::freshness::Stamp;
use crate::reads::streams::Open;

mod position;

pub(crate) use position::{Position, Step};

/// What a stream may demand of its whole life at least: proof comes about twice a second.
const MAX_STALENESS_MIN: Duration = Duration::from_secs(1);

/// What goes behind a message, and is not copied into it.
pub(crate) trait Payload: Default + Send + 'static {
    /// Nothing belongs to the message.
    fn is_empty(&self) -> bool;
}

impl Payload for Bytes {
    fn is_empty(&self) -> bool {
        self.is_empty()
    }
}

/// A message and its document, if there is something to say.
type Next<M, D, E> = Result<Option<(M, D)>, E>;

/// What one protocol sends.
pub(crate) trait Feed: Send + 'static {
    /// One message.
    type Message: Send + 'static;

    /// The document of one, in the form in which it goes.
    type Document: Payload;

    /// Why there is none.
    type Error: From<Ended> + Send + 'static;

    /// Finds out in which form the client would get its document from this view, where there is a choice. On streams only.
    fn prepare(&mut self, _: &View, _: &Access) -> impl Future<Output = Result<(), Self::Error>> + Send {
        std::future::ready(Ok(()))
    }

    /// Bytes that the client would get from this view, which was prepared; 0 for none.
    fn weigh(&self, view: &View) -> u64;

    /// What the client gets from this view; nothing if it holds that already. The first call is the beginning of
    /// the stream. The document is apart, and missing in the message.
    fn next(
        &mut self,
        view: &View,
        stamp: &Stamp,
    ) -> impl Future<Output = Next<Self::Message, Self::Document, Self::Error>> + Send;

    /// Silence after which it says that there is nothing new, if it does.
    fn silence(&self) -> Option<Duration> {
        None
    }

    /// What it says then, if it can.
    fn nothing_new(&self, _: &Stamp) -> Option<Self::Message> {
        None
    }
}

/// One message on its way.
pub(crate) struct Sent<F: Feed> {
    pub(crate) message: F::Message,
    /// Empty if none belongs to it.
    pub(crate) document: F::Document,
    /// What the document holds until it has gone.
    pub(crate) held: Held,
}

/// One stream. It holds its place among the open ones until it is dropped.
pub(crate) struct Watch<F> {
    access: Arc<Access>,
    changes: Subscription,
    departure: Departure,
    reader: Reader,
    feed: F,
    proof: Option<Proof>,
    spoke: Instant,
    ends: Instant,
    /// For whatever is due first. It may ring too early: to set it anew for each message would cost more.
    alarm: Pin<Box<Sleep>>,
    /// It has sent its first message, which says nothing about how soon releases come.
    has_begun: bool,
    /// Counts the stream for as long as it lives.
    open: Open,
}

/// That nothing is missing which is older than this, while the stream lives.
struct Proof {
    max_staleness: Duration,
    until: Instant,
}

/// What ends a wait.
enum Woken {
    /// By this, if that is followed.
    Changed(Option<Cause>),
    Silence,
    Away(Away),
    ProofIsDue,
    Aged,
}

/// A demand that no stream can keep up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "max staleness of a stream is {} ms: at least {} ms can be proved all the time",
    .0.as_millis(), MAX_STALENESS_MIN.as_millis()
)]
pub(crate) struct TooStrict(Duration);

/// Refuses what no stream can keep up.
pub(crate) fn check(demand: &Demand) -> Result<(), TooStrict> {
    match demand.max_staleness {
        Some(most) if most < MAX_STALENESS_MIN => Err(TooStrict(most)),
        _ => Ok(()),
    }
}

impl<F: Feed> Watch<F> {
    /// What is demanded of the beginning must have been proved.
    pub(crate) fn new(
        access: Arc<Access>,
        reader: Reader,
        from: Option<SocketAddr>,
        open: Open,
        demand: &Demand,
        feed: F,
    ) -> Self {
        let spoke = Instant::now();
        let ends = spoke + access.admission.stream_age();
        Self {
            changes: access.replica.catalog().subscribe(&reader.environment, from),
            departure: access.health.service().departure(),
            proof: demand.max_staleness.map(|max_staleness| Proof { max_staleness, until: spoke }),
            ends,
            alarm: Box::pin(sleep_until(ends)),
            access,
            reader,
            feed,
            spoke,
            has_begun: false,
            open,
        }
    }

    /// Waits until there is something to say to the client. Ends with an error only.
    pub(crate) async fn next(&mut self) -> Result<Sent<F>, F::Error> {
        let sent = self.newest().await?;
        self.spoke = Instant::now();
        Ok(sent)
    }

    async fn newest(&mut self) -> Result<Sent<F>, F::Error> {
        // A stream that always has something to say must go too.
        if self.access.health.service().ready().is_err()
            && let Some(away) = self.departure.due().now_or_never()
        {
            return Err(Ended::Away(away).into());
        }
        if self.ends <= Instant::now() {
            return Err(Ended::Aged.into());
        }
        let mut held = Held::default();
        let mut woken_by: Option<(Cause, SystemTime)> = None;
        loop {
            let (view, stamp) = self.access.stamper.look();
            self.access.may_go_on(&self.reader, &view.directory)?;
            // Boxed, as all that a stream does while it has news: it would hold on to the room for that while it is silent.
            Box::pin(self.feed.prepare(&view, &self.access)).await?;
            let bytes = self.feed.weigh(&view);
            if !held.covers(bytes) {
                drop(std::mem::take(&mut held));
                let project = &self.reader.environment.project;
                match self.access.admission.deliver(project, bytes).now_or_never() {
                    Some(at_once) => held = at_once.map_err(Ended::from)?,
                    None => {
                        // A view holds on to documents that are no longer served.
                        drop((view, stamp));
                        // Boxed: it is rare, and would otherwise be a part of every stream.
                        held = Box::pin(self.stand_in_line(bytes)).await?;
                        continue;
                    }
                }
            }
            if let Some((message, document)) = Box::pin(self.feed.next(&view, &stamp)).await? {
                if let Some((cause, at)) = woken_by {
                    cause.led_to("push", &self.reader.environment, at);
                }
                if std::mem::replace(&mut self.has_begun, true) && !document.is_empty() {
                    self.note_push(&view);
                }
                return Ok(Sent { message, document, held });
            }
            drop((view, std::mem::take(&mut held)));
            match self.woken().await {
                Woken::Changed(cause) => woken_by = cause.map(|cause| (cause, SystemTime::now())),
                Woken::Silence => match self.feed.nothing_new(&self.access.stamper.look().1) {
                    Some(message) => {
                        return Ok(Sent { message, document: F::Document::default(), held: Held::default() });
                    }
                    None => self.spoke = Instant::now(),
                },
                Woken::Away(away) => return Err(Ended::Away(away).into()),
                Woken::ProofIsDue => self.prove().await?,
                Woken::Aged => return Err(Ended::Aged.into()),
            }
        }
    }

    fn note_push(&self, view: &View) {
        let published_ms = view.served(&self.reader.environment).map(|served| served.release.time_ms);
        let clock = self.access.replica.leader_clock();
        let after = clock.zip(published_ms).and_then(|(clock, at_ms)| clock.since(at_ms, Instant::now()));
        after.into_iter().for_each(|after| self.open.pushed(after));
    }

    /// Waits for so many bytes. A stream that has to end does not do so behind all who came before it.
    async fn stand_in_line(&mut self, bytes: u64) -> Result<Held, Ended> {
        let (admission, project) = (self.access.admission.clone(), self.reader.environment.project.clone());
        let mut delivery = pin!(admission.deliver(&project, bytes));
        loop {
            let woken = tokio::select! {
                held = &mut delivery => return Ok(held?),
                woken = self.woken() => woken,
            };
            match woken {
                Woken::Changed(_) => {
                    self.access.may_go_on(&self.reader, &self.access.stamper.look().0.directory)?
                }
                // It has something to say, and will.
                Woken::Silence => self.spoke = Instant::now(),
                Woken::Away(away) => return Err(Ended::Away(away)),
                Woken::ProofIsDue => self.prove().await?,
                Woken::Aged => return Err(Ended::Aged),
            }
        }
    }

    async fn woken(&mut self) -> Woken {
        loop {
            let (due, why) = self.due();
            if due <= Instant::now() {
                return why;
            }
            if due < self.alarm.deadline() || self.alarm.is_elapsed() {
                self.alarm.as_mut().reset(due);
            }
            tokio::select! {
                cause = self.changes.changed() => return Woken::Changed(cause),
                away = self.departure.due() => return Woken::Away(away),
                () = &mut self.alarm => {}
            }
        }
    }

    /// What comes first by itself.
    fn due(&self) -> (Instant, Woken) {
        let silence = self.feed.silence().map(|silence| (self.spoke + silence, Woken::Silence));
        let proof = self.proof.as_ref().map(|proof| (proof.until, Woken::ProofIsDue));
        let all = [silence, proof].into_iter().flatten();
        all.fold((self.ends, Woken::Aged), |first, one| if one.0 < first.0 { one } else { first })
    }

    async fn prove(&mut self) -> Result<(), Ended> {
        let Some(proof) = &mut self.proof else { return Ok(()) };
        let proved = self.access.prover.max_staleness(proof.max_staleness, &self.reader.environment).await;
        proof.until = proved?;
        Ok(())
    }
}
