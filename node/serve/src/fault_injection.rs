//! Lets a generated test run a real node with little room, or with a planted bug that the test must notice.
//!
//! The faults apply to one thread. A build without debug assertions ignores them.

use std::cell::Cell;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    RoomGoesInOrderOfArrival,
    LobbyGoesInOrderOfArrival,
}

/// Leaves 128 KiB for the events of client-side SDKs.
const ROOM_DIVISOR: usize = 256;

const MIN_ROOM: usize = 32;

thread_local! {
    static HAS_BEGUN: Cell<bool> = const { Cell::new(false) };
    static PLANTED: Cell<Option<Bug>> = const { Cell::new(None) };
}

/// Rooms that this thread creates from now on are small.
pub fn begin(bug: Option<Bug>) {
    HAS_BEGUN.set(true);
    PLANTED.set(bug);
}

pub(crate) fn capacity(usual: usize) -> usize {
    match cfg!(debug_assertions) && HAS_BEGUN.get() {
        true => (usual / ROOM_DIVISOR).max(MIN_ROOM).min(usual),
        false => usual,
    }
}

pub(crate) fn has(bug: Bug) -> bool {
    cfg!(debug_assertions) && PLANTED.get() == Some(bug)
}
