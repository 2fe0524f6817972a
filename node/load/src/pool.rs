//! The connections of a load, used in turn and reopened when they break.

use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{BoxFuture, join_all};
use futures::stream::FuturesUnordered;
use h2::client::ResponseFuture;
use tokio::time::sleep;

use crate::Error;
use crate::call::{Caller, Method, Request};
use crate::connection::{self, Sender, Target, Windows};

const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Pool {
    slots: Vec<Slot>,
    next: usize,
    windows: Windows,
    connecting: FuturesUnordered<BoxFuture<'static, (usize, Sender)>>,
}

struct Slot {
    target: Target,
    caller: Caller,
    /// `None` while reconnecting.
    sender: Option<Sender>,
}

impl Pool {
    /// Tries each target once. Fails with the first error if no target accepts.
    pub(crate) async fn open(targets: Vec<Target>, windows: Windows, method: Method) -> Result<Self, Error> {
        let opened = join_all(targets.iter().map(|target| connection::open(target, windows))).await;
        let mut first_error = None;
        let mut slots = Vec::with_capacity(targets.len());
        for (target, opened) in targets.into_iter().zip(opened) {
            let sender = opened.map_err(|error| first_error.get_or_insert(error)).ok();
            slots.push(Slot { caller: Caller::new(method, &target)?, target, sender });
        }
        if slots.iter().all(|slot| slot.sender.is_none()) {
            return Err(first_error.unwrap_or(Error::NoTarget));
        }
        let pool = Self { slots, next: 0, windows, connecting: FuturesUnordered::new() };
        pool.closed().for_each(|index| pool.reconnect(index));
        Ok(pool)
    }

    pub(crate) fn closed(&self) -> impl Iterator<Item = usize> {
        (0..self.slots.len()).filter(|index| self.slots[*index].sender.is_none())
    }

    /// Sends on the next connection that is ready, if there is one.
    pub(crate) fn send(&mut self, request: &Request) -> Option<ResponseFuture> {
        for _ in 0..self.slots.len() {
            let index = self.next;
            self.next = (index + 1) % self.slots.len();
            let Slot { caller, sender: Some(sender), .. } = &mut self.slots[index] else { continue };
            let mut context = Context::from_waker(Waker::noop());
            let Poll::Ready(ready) = sender.poll_ready(&mut context) else { continue };
            if let Ok(response) = ready.and_then(|()| caller.send(sender, request)) {
                return Some(response);
            }
            self.slots[index].sender = None;
            self.reconnect(index);
        }
        None
    }

    fn reconnect(&self, index: usize) {
        let (target, windows) = (self.slots[index].target.clone(), self.windows);
        self.connecting.push(Box::pin(async move {
            loop {
                sleep(RECONNECT_INTERVAL).await;
                if let Ok(sender) = connection::open(&target, windows).await {
                    return (index, sender);
                }
            }
        }));
    }

    /// Waits until a lost connection is open again. Never returns if all are open.
    pub(crate) async fn reconnected(&mut self) {
        match self.connecting.next().await {
            Some((index, sender)) => self.slots[index].sender = Some(sender),
            None => std::future::pending().await,
        }
    }
}
