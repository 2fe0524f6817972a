//! One connection, from its place to its end.

use std::error::Error;
use std::future::{pending, poll_fn};
use std::io;
use std::mem;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use meridian_ratelimit::min_throughput::TooSlowError;
use meridian_replication::platform::TcpStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::answer::answer;
use super::connection_limits::Place;
use super::gathered::Gathered;
use super::handshake;
use super::metrics::Reason;
use super::state::State;
use super::streams::{InPlace, Waiting};
use super::turns::Turns;
use super::wire::{Watched, Wire};
use super::{Answers, Options, Origin, Protocol};

/// What all connections of a listener have in common.
pub(super) struct Hall<S> {
    pub(super) service: S,
    pub(super) options: Options,
    /// Cancelled when connections shall say goodbye.
    pub(super) stopping: CancellationToken,
    /// Cancelled when they shall be gone.
    pub(super) time_is_up: CancellationToken,
}

/// Of one answer, what may wait in HTTP/2 for its reader, beside the slice that is being handed over.
const SEND_BUFFER_BYTES: usize = 64 << 10;

/// Of one connection, what may have come and not been looked at. A publish of four megabytes takes a second or two over
/// 80 ms with it.
const RECEIVE_WINDOW_BYTES: u32 = 256 << 10;

/// Requests that were reset before they were looked at; past them the connection is closed. Clients that cancel in
/// earnest have looked at their answers.
const RESETS_PENDING: usize = 20;

/// Resets that a client provokes by breaking the rules; past them the connection is closed.
const RESETS_PROVOKED: usize = 128;

/// How long a client that asked for nothing may take to hear that it must go.
const GOODBYE: Duration = Duration::from_secs(1);

impl<S: Answers> Hall<S> {
    /// Serves it to its end, whoever brings that about.
    pub(super) async fn serve(&self, socket: TcpStream, address: SocketAddr, place: &Place) {
        let _open = self.options.counts.opened();
        if let Err(reason) = self.welcome(socket, address, place).await {
            self.options.counts.turned_away(reason);
        }
    }

    async fn welcome(&self, socket: TcpStream, address: SocketAddr, place: &Place) -> Result<(), Reason> {
        // Only fails on a socket that is already broken, and then the connection ends by itself.
        let _ = socket.set_nodelay(true);
        let (socket, wire) = Watched::new(socket);
        let Some(source) = &self.options.tls else {
            return self.converse(socket, Origin { address, certified: false }, wire).await;
        };
        let timeout = self.options.handshake_timeout;
        let shaken = handshake::shake(socket, source, place, timeout);
        // Nothing was promised to whoever is still in the door.
        let Some(shaken) = self.stopping.run_until_cancelled(shaken).await else { return Ok(()) };
        let stream = shaken?;
        self.options.counts.shaken_hands();
        let certified = handshake::is_certified(&stream);
        self.converse(stream, Origin { address, certified }, wire).await
    }

    /// HTTP, until one side has enough.
    async fn converse<T>(&self, stream: T, origin: Origin, wire: Wire) -> Result<(), Reason>
    where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let Options { protocol, header_timeout, floor, .. } = &self.options;
        let began = Instant::now();
        let state = Arc::new(State::new(&self.options, origin, wire));
        let answering = state.clone();
        let service = service_fn(|request| answer(answering.clone(), &self.service, request));
        let builder = builder(protocol, *header_timeout, InPlace(state.clone()));
        let stream = Gathered::new(stream);
        let connection = builder.serve_connection(TokioIo::new(stream.clone()), service);
        let mut connection = pin!(floor.watch(connection));
        // Polled when it was woken, and not with each request.
        let mut supervision = FuturesUnordered::from_iter([self.supervise(&state)]);
        let (mut turns, mut waiting, mut is_last_round) =
            (Turns::default(), Waiting::new(state.clone()), false);
        let mut work = |context: &mut Context<'_>| {
            loop {
                // First, so that what they send goes out with this turn.
                waiting.poll(context);
                match connection.as_mut().poll(context) {
                    Poll::Ready(Ok(ended)) => return Poll::Ready(Ok(ended)),
                    Poll::Ready(Err(TooSlowError)) => return Poll::Ready(Err(Some(Reason::TooSlow))),
                    Poll::Pending => {}
                }
                if waiting.take_opened() {
                    continue;
                }
                if let Poll::Ready(Err(error)) = stream.end_turn(context) {
                    return Poll::Ready(Ok(Err(error.into())));
                }
                if let Poll::Ready(Some(reason)) = supervision.poll_next_unpin(context) {
                    return Poll::Ready(Err(reason));
                }
                if !state.is_closing() || mem::replace(&mut is_last_round, true) {
                    return Poll::Pending;
                }
                connection.as_mut().sender().graceful_shutdown();
            }
        };
        let ended = match poll_fn(|context| turns.poll(context, &mut work)).await {
            Ok(ended) => ended,
            Err(reason) => return reason.map_or(Ok(()), Err),
        };
        let has_come_late = !state.has_asked() && began.elapsed() >= *header_timeout;
        match ended {
            Ok(()) if has_come_late => Err(Reason::RequestLate),
            Ok(()) => Ok(()),
            Err(error) => {
                tracing::debug!(error, "a connection ended early");
                let timed_out = error.downcast_ref().is_some_and(hyper::Error::is_timeout);
                match has_come_late || (timed_out && !state.has_asked()) {
                    true => Err(Reason::RequestLate),
                    false if state.wire.has_had_enough() || is_abuse(&*error) => Err(Reason::Protocol),
                    false => Ok(()),
                }
            }
        }
    }

    /// Ends when the connection must, with the reason if that is the client's. Before that it may tell it to close.
    async fn supervise(&self, state: &State) -> Option<Reason> {
        let no_request = async {
            // hyper's own timeouts begin only once it knows which protocol is spoken, and HTTP/2 has none.
            sleep(state.header_timeout).await;
            if !state.has_asked() {
                state.close();
                sleep(GOODBYE).await;
            }
            if state.has_asked() {
                pending().await
            }
        };
        let stopped = async {
            self.stopping.cancelled().await;
            state.close();
            self.time_is_up.cancelled().await;
        };
        tokio::select! {
            () = no_request => Some(Reason::RequestLate),
            () = stopped => None,
            () = state.nobody_reads() => Some(Reason::TooSlow),
            () = state.close_in_a_pause() => None,
            () = state.wire.overdue(&state.floor) => Some(Reason::TooSlow),
        }
    }
}

fn builder(protocol: &Protocol, header_timeout: Duration, streams: InPlace) -> Builder<InPlace> {
    let Protocol { http1, header_bytes, streams_per_connection, ping_interval, ping_timeout } = *protocol;
    let mut builder = Builder::new(streams);
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(header_timeout)
        .max_buf_size(header_bytes as usize)
        .http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(RECEIVE_WINDOW_BYTES)
        .initial_connection_window_size(RECEIVE_WINDOW_BYTES)
        .max_header_list_size(header_bytes)
        .max_concurrent_streams(streams_per_connection)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_pending_accept_reset_streams(RESETS_PENDING)
        .max_local_error_reset_streams(RESETS_PROVOKED)
        .keep_alive_interval(ping_interval)
        .keep_alive_timeout(ping_timeout);
    if http1 { builder } else { builder.http2_only() }
}

/// Whether the client broke the rules. Networks fail, clients go away, and some idle: that is nobody's fault.
fn is_abuse(error: &(dyn Error + 'static)) -> bool {
    let Some(known) = error.downcast_ref::<hyper::Error>() else { return false };
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    let is_broken = causes.any(|error| error.is::<io::Error>());
    let is_innocent =
        known.is_timeout() || known.is_incomplete_message() || known.is_user() || known.is_canceled();
    !is_broken && !is_innocent
}
