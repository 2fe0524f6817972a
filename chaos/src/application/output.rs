//! Reads what an application prints, and passes each line to its observer or its log.

use std::pin::pin;
use std::time::Duration;

use futures::future::{Either, join, select};
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, BufReader};
use tokio::time::timeout;

use super::{Log, Looks, Observer, Tallies};

/// A longer line is read in pieces.
const MAX_LINE_BYTES: u64 = 64 << 10;

/// A process that has left the application's group may keep the pipes open.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Output {
    pub(super) log: Log,
    pub(super) observer: Option<Observer>,
    pub(super) looks: Option<Looks>,
    pub(super) tallies: Option<Tallies>,
}

impl Output {
    /// Returns after `ended`, with the rest of the output read.
    pub(super) async fn read(
        &mut self,
        stdout: impl AsyncRead + Unpin,
        stderr: impl AsyncRead + Unpin,
        ended: impl Future<Output = ()>,
    ) {
        let (log, observer) = (Mutex::new(&mut self.log), &mut self.observer);
        let (looks, tallies) = (&mut self.looks, &mut self.tallies);
        let stdout = each_line(stdout, |line| {
            let is_observation = observer.as_mut().is_some_and(|observer| observer.take(line));
            let is_look = looks.as_mut().is_some_and(|looks| looks.take(line));
            let is_tally = tallies.as_mut().is_some_and(|tallies| tallies.take(line));
            if !is_observation && !is_look && !is_tally {
                log.lock().write(line);
            }
        });
        let stderr = each_line(stderr, |line| log.lock().write(line));
        let (reading, ended) = (pin!(join(stdout, stderr)), pin!(ended));
        match select(ended, reading).await {
            Either::Left(((), reading)) => _ = timeout(DRAIN_TIMEOUT, reading).await,
            Either::Right((_, ended)) => ended.await,
        }
    }
}

async fn each_line(pipe: impl AsyncRead + Unpin, mut take: impl FnMut(&[u8])) {
    let mut pipe = BufReader::new(pipe);
    let mut line = Vec::new();
    while (&mut pipe).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await.is_ok_and(|read| read > 0) {
        take(&line);
        line.clear();
        // A flood of lines must not delay the faults.
        tokio::task::coop::consume_budget().await;
    }
}
