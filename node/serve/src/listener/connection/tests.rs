#![allow(clippy::unwrap_used)]

use super::*;
use crate::listener::door::Signals;
use crate::listener::socket::GuardedSocket;
use crate::listener::tests::{ORIGIN, options};

#[tokio::test]
async fn stream_opened_in_last_turn_is_freed() {
    let (_, guard) = GuardedSocket::new(tokio::io::empty());
    let state = Arc::new(ConnectionState::new(&options(), ORIGIN, guard, Signals::new()));
    let seen = Arc::downgrade(&state);
    InlineExecutor(state.clone()).execute(std::future::pending::<()>());
    drop(PendingStreams::new(state));
    assert!(seen.upgrade().is_none());
}
