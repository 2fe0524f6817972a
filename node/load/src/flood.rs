//! Sends requests on a schedule and counts their outcomes.
//!
//! At a fixed rate, latency counts from the moment a request was due, which avoids coordinated omission. The
//! report also says how late requests were sent, and how many could not be sent.

use std::io;
use std::iter::{Peekable, repeat_n};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{Sleep, sleep, timeout};

use crate::Error;
use crate::call::{self, Method, Outcome, Request, Response};
use crate::connection::{Target, Windows};
use crate::pool::Pool;
use crate::recorder::Recorder;
use crate::report::Report;
use crate::ticker::{TickRate, Ticker};

/// A request that is later than this is dropped, because a real client would have given up.
const MAX_SEND_DELAY: Duration = Duration::from_secs(1);

/// Bounds the wait for outstanding responses at the end.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

const MIN_BACKOFF: Duration = Duration::from_millis(500);
const MAX_BACKOFF: Duration = Duration::from_secs(30);

pub type Requests = Box<dyn Iterator<Item = Request> + Send>;

/// A load. It ends with its requests or its duration.
pub struct Flood {
    /// One connection to each, used in turn.
    pub targets: Vec<Target>,
    pub method: Method,
    pub requests: Requests,
    pub schedule: Schedule,
    /// Bounds unanswered requests and open streams together.
    pub in_flight: usize,
    pub duration: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Schedule {
    /// Open loop. A request that is due while `in_flight` is reached counts as unsent.
    PerSecond(u32),
    /// Closed loop: each response triggers the next request.
    Closed,
    /// Thundering herd: `in_flight` streams are due at once and retry as SDKs do, until all are open.
    Herd,
}

/// A load on a thread of its own. Dropping this stops it.
pub struct Running {
    commands: mpsc::Sender<Command>,
    ended: oneshot::Receiver<Result<Report, Error>>,
}

enum Command {
    Lap(oneshot::Sender<Report>),
    Stop,
}

impl Running {
    /// Reports the time since the previous lap. Requests in flight count towards the next one.
    pub async fn lap(&self) -> Result<Report, Error> {
        let (sender, report) = oneshot::channel();
        self.commands.send(Command::Lap(sender)).await.map_err(|_| Error::Aborted)?;
        report.await.map_err(|_| Error::Aborted)
    }

    /// Stops sending, unless the load has ended already.
    pub async fn stop(&self) {
        let _ = self.commands.send(Command::Stop).await;
    }

    /// Waits for the end and reports the last lap.
    pub async fn report(&mut self) -> Result<Report, Error> {
        (&mut self.ended).await.unwrap_or(Err(Error::Aborted))
    }
}

impl Flood {
    /// Returns at once. If no target accepts a connection, [`Running::report`] returns the error.
    pub fn start(self) -> io::Result<Running> {
        let (commands, received) = mpsc::channel(1);
        let (end, ended) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let run = move || drop(end.send(runtime.block_on(self.run(received))));
        std::thread::Builder::new().name("load".to_owned()).spawn(run)?;
        Ok(Running { commands, ended })
    }

    async fn run(self, commands: mpsc::Receiver<Command>) -> Result<Report, Error> {
        let (tick_rate, windows) = match self.schedule {
            Schedule::PerSecond(rate) => (Some(TickRate::new(rate)), Windows::LARGE),
            Schedule::Closed => (None, Windows::LARGE),
            Schedule::Herd => (None, Windows::SMALL),
        };
        let load = Load {
            pool: Pool::open(self.targets, windows, self.method).await?,
            method: self.method,
            requests: self.requests.peekable(),
            tick_rate,
            herd_began: (self.schedule == Schedule::Herd).then(Instant::now),
            max_in_flight: self.in_flight,
            unanswered: FuturesUnordered::new(),
            open: FuturesUnordered::new(),
            backing_off: FuturesUnordered::new(),
            recorder: Recorder::new(Instant::now()),
        };
        load.run(self.duration, commands).await
    }
}

struct Load {
    pool: Pool,
    method: Method,
    requests: Peekable<Requests>,
    tick_rate: Option<TickRate>,
    herd_began: Option<Instant>,
    max_in_flight: usize,
    /// Each with the time when it was due.
    unanswered: FuturesUnordered<BoxFuture<'static, (Instant, Response)>>,
    open: FuturesUnordered<BoxFuture<'static, Outcome>>,
    backing_off: FuturesUnordered<Sleep>,
    recorder: Recorder,
}

impl Load {
    async fn run(mut self, time: Duration, mut commands: mpsc::Receiver<Command>) -> Result<Report, Error> {
        let mut over = std::pin::pin!(sleep(time));
        let mut ticker = Ticker::start()?;
        let mut due = Vec::new();
        while !self.is_done() {
            tokio::select! {
                biased;
                command = commands.recv() => match command {
                    Some(Command::Lap(report)) => drop(report.send(self.lap(Instant::now()))),
                    Some(Command::Stop) | None => break,
                },
                () = &mut over => break,
                ticks = ticker.ticks() => match &mut self.tick_rate {
                    Some(tick_rate) => due.extend(ticks?.flat_map(|tick| repeat_n(tick, tick_rate.tick()))),
                    None => due.resize(self.free_slots(), Instant::now()),
                },
                Some(()) = self.backing_off.next() => {}
                Some((at, response)) = self.unanswered.next() => {
                    let now = Instant::now();
                    // After a failure the next tick sends, because an immediate retry could be a busy loop.
                    if self.tick_rate.is_none() && !matches!(response.outcome, Outcome::Failed(_)) {
                        due.push(now);
                    }
                    self.answered(at, response, now);
                }
                Some(outcome) = self.open.next() => {
                    self.back_off(&outcome);
                    self.recorder.ended(&outcome);
                }
                () = self.pool.reconnected() => self.recorder.reconnected(),
            }
            if !due.is_empty() {
                due.drain(..).for_each(|at| self.send(at));
                // Lets the connection tasks write the requests.
                yield_now().await;
            }
        }
        let ended = Instant::now();
        let drain = async {
            while let Some((at, response)) = self.unanswered.next().await {
                self.answered(at, response, Instant::now());
            }
        };
        if timeout(DRAIN_TIMEOUT, drain).await.is_err() {
            self.recorder.failed("no answer", self.unanswered.len() as u64);
        }
        Ok(self.lap(ended))
    }

    fn is_done(&mut self) -> bool {
        let is_herd_served = self.herd_began.is_some() && self.open.len() == self.max_in_flight;
        is_herd_served || self.unanswered.is_empty() && self.requests.peek().is_none()
    }

    fn free_slots(&self) -> usize {
        self.max_in_flight - self.unanswered.len() - self.open.len() - self.backing_off.len()
    }

    fn lap(&mut self, now: Instant) -> Report {
        Report {
            asked_per_s: self.tick_rate.map(|tick_rate| tick_rate.per_second),
            open: self.open.len() as u64,
            closed: self.pool.closed().count() as u64,
            ..std::mem::replace(&mut self.recorder, Recorder::new(now)).report(now)
        }
    }

    fn answered(&mut self, due: Instant, response: Response, now: Instant) {
        self.recorder.answered(&response.outcome, response.bytes, self.herd_began.unwrap_or(due), now);
        match response.open {
            Some(stream) => self.open.push(stream.end().boxed()),
            None => self.back_off(&response.outcome),
        }
    }

    /// In a herd, keeps the slot of a stream occupied until its retry.
    fn back_off(&mut self, outcome: &Outcome) {
        let Some(began) = self.herd_began else { return };
        self.backing_off.push(sleep(match outcome {
            Outcome::Refused { retry_after: Some(pause), .. } => *pause,
            // A pause as long as the whole wait so far is an exponential back-off.
            _ => began.elapsed().clamp(MIN_BACKOFF, MAX_BACKOFF).mul_f64(0.5 + fastrand::f64()),
        }));
    }

    fn send(&mut self, due: Instant) {
        let now = Instant::now();
        let may_send = self.free_slots() > 0 && now - due < MAX_SEND_DELAY;
        let Some(request) = self.requests.peek() else { return };
        if may_send && let Some(response) = self.pool.send(request) {
            self.recorder.sent(due, now);
            let response = call::receive(self.method, response);
            self.unanswered.push(response.map(move |response| (due, response)).boxed());
        } else if self.tick_rate.is_some() {
            self.recorder.unsent(now);
        } else {
            // Without a rate, the request waits for the next tick.
            return;
        }
        self.requests.next();
    }
}
