//! Lets a generated test run a real node with little capacity, or with a planted bug that the test must notice.
//!
//! The faults apply to one thread. A build without debug assertions ignores them.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    RoomGoesInOrderOfArrival,
    LobbyGoesInOrderOfArrival,
}

/// Leaves 128 KiB for the events of client-side SDKs.
const CAPACITY_DIVISOR: usize = 256;

const MIN_CAPACITY: usize = 32;

thread_local! {
    static HAS_BEGUN: Cell<bool> = const { Cell::new(false) };
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Capacity pools that this thread creates from now on are small.
pub fn begin(bug: Option<Bug>) {
    HAS_BEGUN.set(true);
    PLANTED.set(bug);
}

pub(crate) fn capacity(usual: usize) -> usize {
    if cfg!(debug_assertions) && HAS_BEGUN.get() {
        (usual / CAPACITY_DIVISOR).max(MIN_CAPACITY).min(usual)
    } else {
        usual
    }
}

pub(crate) fn has(bug: Bug) -> bool {
    cfg!(debug_assertions) && PLANTED.get() == Some(bug)
}
