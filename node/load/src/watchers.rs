//! Many open streams of one environment, and how long a publish takes to reach each of them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use crate::Error;
use crate::call::{self, Caller, Method, OpenStream, Outcome, Request};
use crate::connection::{self, Target, Windows};

/// A node leaves streams waiting without a response when their connection already has the maximum.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Stays well below the accept backlog of a server.
const MAX_CONCURRENT_CONNECTS: usize = 128;

/// Streams that have received the current config. Dropping this closes them.
pub struct Watchers {
    shared: Arc<Shared>,
    _close: oneshot::Sender<()>,
}

#[derive(Default)]
struct Shared {
    streams: usize,
    state: Mutex<State>,
    complete: Notify,
}

#[derive(Default)]
struct State {
    arrivals: Vec<Instant>,
    ended: usize,
    last_end: Option<Outcome>,
}

impl Watchers {
    /// Opens one connection to each target and spreads the streams evenly. Fails if a stream is refused.
    pub async fn open(targets: Vec<Target>, streams: usize, request: Request) -> Result<Self, Error> {
        let (close, closed) = oneshot::channel();
        let (done, opened) = oneshot::channel();
        let shared = Arc::new(Shared { streams, ..Shared::default() });
        let watchers = Self { shared: shared.clone(), _close: close };
        // A separate runtime, so that the caller's publish does not queue behind thousands of stream tasks.
        let runtime = tokio::runtime::Runtime::new()?;
        std::thread::Builder::new().name("watchers".to_owned()).spawn(move || {
            let _ = done.send(runtime.block_on(shared.open(&targets, &request)));
            let _ = closed.blocking_recv();
        })?;
        opened.await.map_err(|_| Error::Aborted)??;
        Ok(watchers)
    }

    /// Forgets all arrivals so far. Call it before each publish.
    pub fn reset(&self) {
        self.shared.state.lock().arrivals.clear();
    }

    /// Waits at most `max_wait` for each stream to receive a message or end. Returns the arrival times.
    pub async fn arrivals(&self, max_wait: Duration) -> Vec<Instant> {
        let complete = async {
            while !self.shared.is_complete() {
                self.shared.complete.notified().await;
            }
        };
        let _ = timeout(max_wait, complete).await;
        std::mem::take(&mut self.shared.state.lock().arrivals)
    }

    /// Returns how many streams have ended, and how the last of them did.
    pub fn ended(&self) -> (usize, Option<Outcome>) {
        let state = self.shared.state.lock();
        (state.ended, state.last_end.clone())
    }
}

impl Shared {
    async fn open(self: &Arc<Self>, targets: &[Target], request: &Request) -> Result<(), Error> {
        if targets.is_empty() {
            return Err(Error::NoTarget);
        }
        let opening = targets.iter().enumerate().map(|(index, target)| async move {
            let caller = Caller::new(Method::WATCH, target)?;
            let connection = connection::open(target, Windows::LARGE).await?;
            for _ in (index..self.streams).step_by(targets.len()) {
                let mut sender = connection.clone().ready().await.map_err(Error::Lost)?;
                let response = caller.send(&mut sender, request).map_err(Error::Lost)?;
                let response = timeout(RESPONSE_TIMEOUT, call::receive(Method::WATCH, response)).await;
                let response = response.map_err(|_| Error::Unanswered)?;
                tokio::spawn(self.clone().follow(response.open.ok_or(Error::Refused(response.outcome))?));
            }
            Ok(())
        });
        stream::iter(opening).buffer_unordered(MAX_CONCURRENT_CONNECTS).try_collect().await
    }

    async fn follow(self: Arc<Self>, mut stream: OpenStream) {
        let end = loop {
            match stream.next().await {
                Ok(()) => self.state.lock().arrivals.push(Instant::now()),
                Err(end) => break end,
            }
            if self.is_complete() {
                self.complete.notify_one();
            }
        };
        let mut state = self.state.lock();
        state.ended += 1;
        state.last_end = Some(end);
        self.complete.notify_one();
    }

    fn is_complete(&self) -> bool {
        let state = self.state.lock();
        state.arrivals.len() + state.ended >= self.streams
    }
}
