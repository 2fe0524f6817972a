//! Bytes or places that clients hold, shared by the rule of [`meridian_ratelimit::slots`] (ADR 0057).
//!
//! A pool has no queue, so a client that stalls keeps no other one waiting. When the pool is full, a claim displaces
//! those of a heavier tenant, or is refused. The holder of a displaced claim must let go of what it holds.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body::Body;
use http_body_util::BodyExt as _;
use meridian_model::Name;
use meridian_ratelimit::slots::{Slot, Slots};
use meridian_ratelimit::{Limit, LimitError, Peer, RetryAfter};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::claimant::{Claimant, Tenant};
use crate::fault_injection::{self, Bug};

/// What a request holds besides its body. It bounds the number of small uploads.
const REQUEST_BYTES: usize = 8 << 10;

/// Retry delays are guesses, because capacity can become free at any time.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(3);

/// Cheap to clone.
#[derive(Clone, Debug)]
pub struct CapacityPool {
    /// Each slot has the token that displaces its claim.
    slots: Arc<Mutex<Slots<Tenant, CancellationToken>>>,
    capacity: usize,
}

/// The tenants for which a claim counts.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Client {
    path: Vec<Tenant>,
    is_public: bool,
}

/// Gives its amount back when dropped.
#[derive(Debug)]
pub struct Claim {
    pool: CapacityPool,
    client: Client,
    /// `None` while it holds nothing.
    slot: Option<Slot>,
    displaced: CancellationToken,
}

/// A claim is refused or displaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("this node is at capacity: send fewer concurrent requests, or try another node")]
pub struct Crowded;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReadError {
    #[error("the body is too large")]
    TooLarge,
    #[error("the body broke off")]
    BrokeOff,
    #[error(transparent)]
    Crowded(#[from] Crowded),
}

impl Client {
    /// A client without a credential.
    pub fn stranger(from: Option<SocketAddr>) -> Self {
        Self { path: vec![address(from)], is_public: true }
    }

    pub(crate) fn new(claimant: Claimant<'_>, from: Option<SocketAddr>) -> Self {
        Self { path: claimant.path(peer(from)), is_public: claimant.is_public() }
    }

    /// One of the connections of an address, whose credential is not known yet.
    pub(crate) fn connection(from: SocketAddr) -> Self {
        Self { path: vec![address(Some(from)), Tenant::Port(from.port())], is_public: true }
    }

    /// For work that serves all clients of a project.
    pub(crate) fn project(name: &Name) -> Self {
        Self { path: vec![Tenant::Project(name.clone()), address(None)], is_public: false }
    }
}

fn peer(from: Option<SocketAddr>) -> Peer {
    from.map_or(Peer::Unknown, |from| from.ip().into())
}

fn address(from: Option<SocketAddr>) -> Tenant {
    Tenant::Address(peer(from))
}

impl CapacityPool {
    pub fn new(capacity: usize) -> Self {
        Self { slots: Arc::default(), capacity: fault_injection::capacity(capacity) }
    }

    /// A claim of one place.
    pub fn enter(&self, client: Client) -> Result<Claim, Crowded> {
        let mut claim = self.claim(client, CancellationToken::new());
        claim.grow(1)?;
        Ok(claim)
    }

    /// A claim that holds nothing yet. Its displacement cancels the token.
    pub(crate) fn claim(&self, client: Client, displaced: CancellationToken) -> Claim {
        Claim { pool: self.clone(), client, slot: None, displaced }
    }

    pub(crate) fn held_by(&self, client: &Client) -> usize {
        self.slots.lock().held(&client.path)
    }
}

impl Claim {
    pub fn client(&self) -> &Client {
        &self.client
    }

    pub fn grow(&mut self, amount: usize) -> Result<(), Crowded> {
        self.grow_before(amount, 0)
    }

    /// Every wait of a holder goes through here.
    pub async fn unless_displaced<F: Future>(&self, wait: F) -> Result<F::Output, Crowded> {
        self.displaced.run_until_cancelled(wait).await.ok_or(Crowded)
    }

    /// Reads an upload, and charges its bytes as they arrive.
    pub(crate) async fn read(
        &mut self,
        mut body: impl Body<Data = Bytes> + Unpin,
        max_bytes: usize,
    ) -> Result<Bytes, ReadError> {
        let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
        if announced > max_bytes {
            return Err(ReadError::TooLarge);
        }
        self.grow_before(REQUEST_BYTES, announced)?;
        // A copy, because a frame of one byte can keep a whole buffer of its connection alive.
        let mut bytes = Vec::new();
        while let Some(frame) = self.unless_displaced(body.frame()).await? {
            let data = frame.map_err(|_| ReadError::BrokeOff)?.into_data().unwrap_or_default();
            let length = bytes.len() + data.len();
            if length > max_bytes {
                return Err(ReadError::TooLarge);
            }
            self.grow_before(data.len(), announced.saturating_sub(length))?;
            bytes.extend_from_slice(&data);
        }
        Ok(bytes.into())
    }

    /// The amount that is still `to_come` takes no capacity, but counts against rivals. Equal uploads would otherwise
    /// displace the one that is nearest to its end, and none would arrive.
    fn grow_before(&mut self, amount: usize, to_come: usize) -> Result<(), Crowded> {
        let Client { path, is_public } = &self.client;
        let mut slots = self.pool.slots.lock();
        if self.displaced.is_cancelled() {
            return Err(Crowded);
        }
        while slots.held(&[]) + amount > self.pool.capacity {
            if fault_injection::has(Bug::RoomGoesInOrderOfArrival) {
                return Err(Crowded);
            }
            let rival = slots.rival_for(amount + to_come, path, *is_public, 0);
            rival.and_then(|rival| slots.remove(rival)).ok_or(Crowded)?.cancel();
        }
        match self.slot {
            Some(slot) => slots.grow(slot, amount),
            None if amount == 0 => {}
            None => {
                let slot = slots.insert(path, *is_public, self.displaced.clone());
                slots.grow(slot, amount - 1);
                self.slot = Some(slot);
            }
        }
        Ok(())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if let Some(slot) = self.slot {
            self.pool.slots.lock().remove(slot);
        }
    }
}

impl From<Crowded> for LimitError {
    fn from(_: Crowded) -> Self {
        Self::new(Limit::Deliveries, RetryAfter::default().between(MIN_RETRY_DELAY, MAX_RETRY_DELAY), None)
    }
}

impl From<ReadError> for tonic::Status {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::TooLarge => Self::invalid_argument(format!("{error}: send fewer concurrent requests")),
            ReadError::BrokeOff => Self::unavailable(error.to_string()),
            ReadError::Crowded(crowded) => LimitError::from(crowded).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::convert::Infallible;

    use futures::{FutureExt as _, StreamExt as _, stream};
    use http_body::Frame;
    use http_body_util::{Full, StreamBody};

    use super::*;

    const KB: usize = 1 << 10;

    fn claim(pool: &CapacityPool, host: u8) -> Claim {
        pool.claim(Client::stranger(Some(([192, 0, 2, host], 1).into())), CancellationToken::new())
    }

    /// An upload that stalls after these bytes.
    async fn stall(pool: &CapacityPool, host: u8, bytes: usize) -> Result<Bytes, ReadError> {
        let sent = stream::iter([Ok::<_, Infallible>(Frame::data(Bytes::from(vec![0; bytes])))]);
        claim(pool, host).read(StreamBody::new(sent.chain(stream::pending())), 100 * KB).await
    }

    fn upload(pool: &CapacityPool, host: u8, bytes: usize) -> Result<usize, ReadError> {
        let body = Full::new(Bytes::from(vec![0; bytes]));
        claim(pool, host).read(body, 100 * KB).now_or_never().unwrap().map(|body| body.len())
    }

    #[test]
    fn stalled_upload_holds_what_it_sent_until_a_lighter_client_needs_it() {
        let pool = CapacityPool::new(100 * KB);
        let mut stalled = [1, 80 * KB].map(|bytes| Box::pin(stall(&pool, 1, bytes)));
        assert_eq!(stalled.each_mut().map(|upload| upload.now_or_never()), [None, None]);
        assert_eq!(pool.slots.lock().held(&[]), 2 * REQUEST_BYTES + 80 * KB + 1);
        assert_eq!(upload(&pool, 1, KB), Err(Crowded.into()));
        assert_eq!(upload(&pool, 2, KB), Ok(KB));
        assert_eq!(stalled.each_mut().map(|upload| upload.now_or_never()), [Some(Err(Crowded.into())), None]);
        drop(stalled);
        assert_eq!(pool.slots.lock().held(&[]), 0);
    }

    #[test]
    fn upload_does_not_displace_an_equal_one_that_is_further() {
        let pool = CapacityPool::new(100 * KB);
        let mut first = Box::pin(stall(&pool, 1, 89 * KB));
        assert_eq!(first.as_mut().now_or_never(), None);
        assert_eq!(upload(&pool, 2, 90 * KB), Err(Crowded.into()));
        assert_eq!(first.now_or_never(), None);
    }

    #[test]
    fn oversized_upload_is_refused_with_or_without_a_length() {
        let pool = CapacityPool::new(1_000 * KB);
        assert_eq!(upload(&pool, 1, 100 * KB), Ok(100 * KB));
        assert_eq!(upload(&pool, 1, 100 * KB + 1), Err(ReadError::TooLarge));
        assert_eq!(stall(&pool, 1, 100 * KB + 1).now_or_never(), Some(Err(ReadError::TooLarge)));
    }
}
