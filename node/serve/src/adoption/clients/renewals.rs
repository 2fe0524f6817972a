//! Lets the next stream of a client continue the count of one that has reached its own deadline.
//!
//! flagd's providers end their stream after ten minutes, and open a new one at once. They send no id, so only the key, the
//! address and the time show that it is the same process. Counted apart, no stream would ever outlast a bake time.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::{Clients, TrackedStream};
use crate::millis;

/// How long after the deadline a client may take to open its next stream.
const GRACE_MS: u64 = 5_000;

/// What two streams must share to be taken for the same process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Renewer {
    pub(crate) key: u64,
    pub(crate) address: IpAddr,
    pub(crate) client_id: u64,
}

/// The streams that are about to end, or have just ended, by client, expiry and serial number.
///
/// Each stays in the count while it is here. Dropping one locks its ledger, so none is dropped under this lock.
pub(super) type Renewals = Mutex<BTreeMap<(Renewer, u64, u64), Arc<TrackedStream>>>;

/// How long before its deadline a stream is offered, because the next one may arrive before this node has noticed the end.
///
/// The client's timer started before the call arrived, and gRPC rounds a timeout up by as much as 1 %.
pub(crate) fn renewal_margin(timeout: Duration) -> Duration {
    timeout / 100 + Duration::from_secs(1).min(timeout / 10)
}

impl Clients {
    /// Keeps a stream in the count until the client's next one continues it, or until a few seconds after its deadline.
    pub(crate) fn offer_renewal(&self, renewer: Renewer, stream: Arc<TrackedStream>, time_left: Duration) {
        let expiry = self.uptime_ms() + millis(time_left) + GRACE_MS;
        self.renewals.lock().insert((renewer, expiry, self.next_serial()), stream);
    }

    /// Takes the offered stream of this client that ends first.
    pub(crate) fn renew(&self, renewer: Renewer) -> Option<Arc<TrackedStream>> {
        let mut renewals = self.renewals.lock();
        let unexpired = (renewer, self.uptime_ms(), 0)..=(renewer, u64::MAX, u64::MAX);
        let first = *renewals.range(unexpired).next()?.0;
        renewals.remove(&first)
    }

    /// Ends the streams that no other has continued in time.
    pub(crate) fn expire_renewals(&self) {
        let now = self.uptime_ms();
        let expired: Vec<_> =
            self.renewals.lock().extract_if(.., |(_, expiry, _), _| *expiry < now).collect();
        drop(expired);
    }
}
