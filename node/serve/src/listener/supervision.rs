//! Ends a connection that is silent, idle, stalled, displaced, let go, or still open when its listener stops.
//!
//! A request sets no timer and does not poll this code. One timer for the connection samples its counters.

use std::future::pending;
use std::time::Duration;

use tokio::time::sleep;

use super::Options;
use super::connection::ConnectionContext;
use super::connection_limits::Ticket;
use super::connection_state::ConnectionState;
use super::metrics::Reason;

/// Time for a client without any request to receive the GOAWAY.
const GOAWAY_TIMEOUT: Duration = Duration::from_secs(1);

/// Resolves when the connection must be aborted, with a reason if the client is at fault. May start a
/// graceful shutdown before that.
pub(super) async fn supervise<S>(
    context: &ConnectionContext<S>,
    state: &ConnectionState,
    ticket: &Ticket,
) -> Option<Reason> {
    let silent = async {
        sleep(first_request_timeout(&context.options, state)).await;
        if !state.has_requests() {
            state.close();
            sleep(GOAWAY_TIMEOUT).await;
        }
        if state.has_requests() {
            close_idle_http1(&context.options, state, ticket).await;
            pending().await
        }
    };
    let stopped = async {
        context.stopping.cancelled().await;
        state.close();
        context.abort.cancelled().await;
    };
    let displaced = async {
        ticket.signals.displaced.cancelled().await;
        state.close();
        pending().await
    };
    tokio::select! {
        () = displaced => None,
        () = silent => Some(Reason::RequestLate),
        () = stopped => None,
        () = state.stalled() => Some(Reason::TooSlow),
        () = state.close_when_idle() => None,
        () = state.close_after_round() => None,
        () = state.guard.overdue(&state.floor) => Some(Reason::TooSlow),
    }
}

/// A proxy may open a connection long before it has a request for it.
pub(super) fn first_request_timeout(options: &Options, state: &ConnectionState) -> Duration {
    match state.forwarding {
        Some(_) => options.idle_timeout.max(options.header_timeout),
        None => options.header_timeout,
    }
}

/// Closes an HTTP/1 connection that has had no request under way for the idle timeout, or for the header
/// timeout while slots are scarce. Returns at once for HTTP/2, whose pings find a vanished client.
///
/// A header that trickles in counts as idle time, because it holds no more than an idle connection does.
async fn close_idle_http1(options: &Options, state: &ConnectionState, ticket: &Ticket) {
    let interval = options.header_timeout.min(options.idle_timeout) / 2;
    // Adds up intervals instead of reading the clock, so that a stall of the node does not count.
    let mut idle = Duration::ZERO;
    while !state.is_http2() {
        let before = state.idle_after();
        sleep(interval).await;
        let has_rested = before.is_some() && before == state.idle_after();
        idle = if has_rested { idle + interval } else { Duration::ZERO };
        if idle >= options.idle_timeout || (idle >= options.header_timeout && ticket.is_scarce()) {
            return state.close();
        }
    }
}
