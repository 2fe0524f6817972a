//! The task of one connection. It runs TLS, HTTP and all HTTP/2 streams of the connection.

use std::error::Error;
use std::future::poll_fn;
use std::net::{IpAddr, SocketAddr};
use std::panic::AssertUnwindSafe;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::{io, mem};

use futures::future::{Either, select};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use hyper::rt::Executor;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::server::conn::auto::Builder;
use meridian_link::{HYPER_PING_TIMEOUT, Link, Meter, Pings};
use meridian_ratelimit::min_throughput::TooSlowError;
use meridian_replication::platform::TcpStream;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::coop::{cooperative, has_budget_remaining};
use tokio::task::yield_now;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;

use super::connection_limits::{TICKET, Ticket};
use super::connection_state::ConnectionState;
use super::metrics::Reason;
use super::proxy_protocol::{self, HeaderError};
use super::request::handle;
use super::socket::{CoalescingWriter, GuardedSocket, SocketGuard};
use super::supervision::{first_request_timeout, supervise};
use super::turns::{Part, Turns};
use super::{Handler, Options, Origin, Protocol, admit, canonical};
use crate::when_woken::WhenWoken;

/// Shared by all connections of a listener.
pub(super) struct ConnectionContext<S> {
    pub(super) service: S,
    pub(super) options: Options,
    /// Starts the graceful shutdown of connections.
    pub(super) stopping: CancellationToken,
    /// Aborts them.
    pub(super) abort: CancellationToken,
}

/// Bytes of one response that HTTP/2 may buffer, in addition to the current slice.
const SEND_BUFFER_BYTES: usize = 64 << 10;

/// Unread bytes per connection. A publish of 4 MB takes a second or two at a round trip of 80 ms.
const RECEIVE_WINDOW_BYTES: u32 = 256 << 10;

/// The least limit of resets, as on the peer port. A client resets each call that times out while the node
/// stalls, and may open another in its place.
const MIN_RESETS: usize = 1_024;

impl<S: Handler> ConnectionContext<S> {
    pub(super) async fn serve(
        self: Arc<Self>,
        mut socket: TcpStream,
        address: SocketAddr,
        has_proxy_header: bool,
        ticket: Arc<Ticket>,
    ) {
        let _open = self.options.counts.opened();
        let mut origin =
            Origin { address, is_local: address.ip().is_loopback(), certified: false, is_forwarded: false };
        let served = async {
            if has_proxy_header && !self.find_client(&mut socket, &mut origin.address, &ticket).await? {
                return Ok(());
            }
            // Fails only on a broken socket, whose connection ends anyway.
            let _ = socket.set_nodelay(true);
            let (socket, guard) = GuardedSocket::new(socket);
            let served = pin!(self.handshake(socket, origin, guard.clone(), &ticket));
            let served = pin!(TICKET.scope(ticket.clone(), served));
            let evicted = pin!(self.evicted(origin.address.ip(), &ticket));
            // The connection comes first, so that its streams see that the node ends them.
            let (Either::Left((served, _)) | Either::Right((served, _))) =
                select(served, WhenWoken::new(evicted)).await;
            if guard.has_seen_proxy_header() { Err(Reason::ProxyUnknown) } else { served }
        };
        let served = served.await;
        match (ticket.shortage(), served) {
            (Some(shortage), _) => self.options.counts.count_shortage(shortage, origin.address.ip()),
            (None, Err(reason)) => self.options.counts.rejected_from(reason, origin.address.ip()),
            (None, Ok(())) => {}
        }
    }

    /// Resolves when the connection is evicted, or a reload denies its address.
    async fn evicted(&self, address: IpAddr, ticket: &Ticket) -> Result<(), Reason> {
        let denied = async {
            loop {
                let reloaded = self.options.ip_filter.reloaded();
                if admit(&self.options, address).is_none() {
                    return;
                }
                reloaded.await;
            }
        };
        if ticket.signals.evicted.run_until_cancelled(denied).await.is_none() {
            ticket.mark_lost();
            // Unless the door has recorded a shortage, the cause is an answer that the client has not read.
            return Err(Reason::TooSlow);
        }
        send_away(ticket).await;
        Err(Reason::Denied)
    }

    /// Reads the PROXY header, and checks its client as if that had connected. Returns whether the connection
    /// goes on.
    async fn find_client(
        &self,
        socket: &mut TcpStream,
        address: &mut SocketAddr,
        ticket: &Ticket,
    ) -> Result<bool, Reason> {
        let header = timeout(self.options.handshake_timeout, proxy_protocol::read(socket));
        let header = ticket.signals.evicted.run_until_cancelled(header);
        match self.stopping.run_until_cancelled(header).await.flatten() {
            None | Some(Ok(Err(HeaderError::Closed))) => return Ok(false),
            Some(Err(_) | Ok(Err(HeaderError::Invalid))) => return Err(Reason::ProxyHeader),
            Some(Ok(Ok(client))) => *address = client.map_or(*address, canonical),
        }
        let client = admit(&self.options, address.ip()).ok_or(Reason::Denied)?;
        ticket.reassign(client).map_err(|_| Reason::Peer)?;
        Ok(true)
    }

    async fn handshake(
        &self,
        socket: GuardedSocket<TcpStream>,
        origin: Origin,
        guard: SocketGuard,
        ticket: &Ticket,
    ) -> Result<(), Reason> {
        const HUNG_UP: [io::ErrorKind; 3] =
            [io::ErrorKind::UnexpectedEof, io::ErrorKind::ConnectionReset, io::ErrorKind::BrokenPipe];
        let meter = Meter::default();
        let Some(tls) = &self.options.tls else {
            return self.serve_http(meter.attach(socket), meter, origin, guard, ticket).await;
        };
        let config = tls.current();
        // Boxed, so that the connection does not keep the memory of its handshake.
        let handshake = Box::pin(TlsAcceptor::from(config.clone()).accept(meter.attach(socket)));
        let handshake = timeout(self.options.handshake_timeout, handshake);
        // A shutdown does not wait for handshakes.
        let Some(handshake) = self.stopping.run_until_cancelled(handshake).await else { return Ok(()) };
        let stream = match handshake.map_err(|_| Reason::HandshakeLate)? {
            Ok(stream) => stream,
            // The other voters and the health checks of balancers only connect, and a command does not wait for a distant
            // node if a nearer one has answered.
            Err(error) if HUNG_UP.contains(&error.kind()) => return Ok(()),
            Err(error) => {
                tracing::debug!(%error, "a tls handshake failed");
                return Err(Reason::HandshakeFailed);
            }
        };
        self.options.counts.handshake_completed();
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let origin = Origin { certified: !chain.is_empty(), ..origin };
        let distrusted = pin!(tls.distrusts(chain, config).then(|()| send_away(ticket)));
        let served = pin!(self.serve_http(stream, meter, origin, guard, ticket));
        match select(WhenWoken::new(distrusted), served).await {
            Either::Left(_) => Err(Reason::HandshakeFailed),
            Either::Right((served, _)) => served,
        }
    }

    async fn serve_http<T>(
        &self,
        stream: T,
        meter: Meter,
        origin: Origin,
        guard: SocketGuard,
        ticket: &Ticket,
    ) -> Result<(), Reason>
    where
        T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let Options { protocol, floor, .. } = &self.options;
        let began = Instant::now();
        let state = Arc::new(ConnectionState::new(&self.options, origin, guard, ticket.signals.clone()));
        if state.forwarding.is_some() {
            ticket.proxied_clients.get_or_init(|| self.options.ip_filter.clone());
        }
        let answering = state.clone();
        let service = service_fn(|request| handle(answering.clone(), &self.service, request));
        let builder = builder(protocol, InlineExecutor(state.clone()));
        let stream = CoalescingWriter::new(stream);
        let pings = Pings { interval: protocol.ping_interval, timeout: protocol.ping_timeout };
        // Boxed, so that it does not enlarge each future that it passes through.
        let link = Box::new(Link::server(stream.clone(), meter, pings));
        let connection = builder.serve_connection(TokioIo::new(link), service);
        let mut connection = pin!(floor.watch(connection));
        let supervision = pin!(supervise(self, &state, ticket));
        let mut supervision = WhenWoken::new(supervision);
        let turns = Turns::new().await;
        let mut waiting = PendingStreams::new(state.clone());
        let mut is_last_round = false;
        let mut round = || {
            loop {
                // Polled first, so that their output is sent in this round.
                if let Some(mut context) = turns.take(Part::Streams) {
                    waiting.poll(&mut context);
                }
                let Some(context) = &mut turns.take(Part::Connection) else { return Poll::Pending };
                match connection.as_mut().poll(context) {
                    Poll::Ready(Ok(ended)) => return Poll::Ready(Ok(ended)),
                    Poll::Ready(Err(TooSlowError)) => return Poll::Ready(Err(Some(Reason::TooSlow))),
                    Poll::Pending => {}
                }
                if waiting.take_opened() {
                    turns.wake(Part::Streams);
                    turns.wake(Part::Connection);
                    continue;
                }
                if let Poll::Ready(Err(error)) = stream.end_turn(context) {
                    return Poll::Ready(Ok(Err(error.into())));
                }
                if let Poll::Ready(reason) = supervision.poll_unpin(context) {
                    return Poll::Ready(Err(reason));
                }
                if !state.is_closing() || mem::replace(&mut is_last_round, true) {
                    return Poll::Pending;
                }
                connection.as_mut().sender().graceful_shutdown();
                turns.wake(Part::Connection);
            }
        };
        let ended = poll_fn(|context| turns.poll(context, &mut round)).await;
        match &ended {
            Ok(Ok(())) => {}
            Ok(Err(error)) if !is_silence(&**error) => {}
            Ok(Err(_)) | Err(_) => ticket.mark_lost(),
        }
        let ended = match ended {
            Ok(ended) => ended,
            Err(reason) => return reason.map_or(Ok(()), Err),
        };
        let is_late =
            !state.has_requests() && began.elapsed() >= first_request_timeout(&self.options, &state);
        match ended {
            Ok(()) if is_late => Err(Reason::RequestLate),
            Ok(()) => Ok(()),
            Err(error) => {
                tracing::debug!(error, "a connection ended early");
                if is_late {
                    Err(Reason::RequestLate)
                } else if state.guard.is_flooded() || is_abuse(&*error) {
                    Err(Reason::Protocol)
                } else {
                    Ok(())
                }
            }
        }
    }
}

/// Gives the streams a turn to end before the node closes their connection. Otherwise the count would take their
/// clients as having left, and a rollout as crashed.
async fn send_away(ticket: &Ticket) {
    // Covers a stream that cannot end in that turn, because its client does not read.
    ticket.mark_lost();
    ticket.signals.displaced.cancel();
    yield_now().await;
}

fn builder(protocol: &Protocol, streams: InlineExecutor) -> Builder<InlineExecutor> {
    let Protocol { http1, header_bytes, streams_per_connection, ping_interval, .. } = *protocol;
    // Limits both the streams that are reset before the node sees them (rapid reset), and the resets for
    // protocol errors. Every open stream may meet either at once.
    let resets = MIN_RESETS.max(streams_per_connection as usize);
    let mut builder = Builder::new(streams);
    builder
        .http1()
        // hyper would make a timer for each request.
        .header_read_timeout(None)
        .max_buf_size(header_bytes as usize)
        .http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(RECEIVE_WINDOW_BYTES)
        .initial_connection_window_size(RECEIVE_WINDOW_BYTES)
        .max_header_list_size(header_bytes)
        .max_concurrent_streams(streams_per_connection)
        .max_send_buf_size(SEND_BUFFER_BYTES)
        .max_pending_accept_reset_streams(resets)
        .max_local_error_reset_streams(resets)
        .keep_alive_interval(ping_interval)
        .keep_alive_timeout(HYPER_PING_TIMEOUT);
    if http1 { builder } else { builder.http2_only() }
}

/// Whether the client has stopped answering. A reset does not count, because the end of a process causes one.
fn is_silence(error: &(dyn Error + 'static)) -> bool {
    use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    let causes = std::iter::successors(Some(error), |error| (*error).source());
    let mut kinds = causes.filter_map(|error| Some(error.downcast_ref::<io::Error>()?.kind()));
    kinds.any(|kind| matches!(kind, TimedOut | HostUnreachable | NetworkUnreachable))
}

/// Whether the client violated the protocol. Network errors, disconnects and idle timeouts do not count.
fn is_abuse(error: &(dyn Error + 'static)) -> bool {
    let Some(known) = error.downcast_ref::<hyper::Error>() else { return false };
    let mut causes = std::iter::successors(Some(error), |error| (*error).source());
    let is_broken = causes.any(|error| error.is::<io::Error>());
    let is_innocent =
        known.is_timeout() || known.is_incomplete_message() || known.is_user() || known.is_canceled();
    !is_broken && !is_innocent
}

pub(super) type StreamTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Polls each new HTTP/2 stream inline, and leaves a pending one to the connection task.
///
/// Dropping a stream resets it. A slow reader or a panic therefore ends one stream, not the connection.
#[derive(Clone)]
struct InlineExecutor(Arc<ConnectionState>);

impl<F> Executor<F> for InlineExecutor
where
    F: Future + Send + 'static,
{
    fn execute(&self, stream: F) {
        let open = OpenStream::new(&self.0);
        let sent = AssertUnwindSafe(self.0.floor.watch(stream)).catch_unwind();
        let ended = sent.map(move |sent| open.end(matches!(sent, Ok(Err(TooSlowError)))));
        // Uses the task's budget, so that a client with thousands of requests cannot keep the thread.
        let mut stream: StreamTask = Box::pin(cooperative(ended));
        if stream.as_mut().now_or_never().is_none() {
            self.0.wait_for(stream);
        }
    }
}

/// The pending streams of a connection. Its own task polls them, so that a publish wakes no second task.
struct PendingStreams {
    streams: FuturesUnordered<StreamTask>,
    state: Arc<ConnectionState>,
}

impl PendingStreams {
    fn new(state: Arc<ConnectionState>) -> Self {
        Self { streams: FuturesUnordered::new(), state }
    }

    /// Polls woken streams while the task has budget.
    fn poll(&mut self, context: &mut Context<'_>) {
        if self.streams.is_empty() {
            return;
        }
        while has_budget_remaining() {
            if !matches!(self.streams.poll_next_unpin(context), Poll::Ready(Some(()))) {
                return;
            }
        }
        // The remaining streams are not woken again.
        context.waker().wake_by_ref();
    }

    /// Adopts the streams opened in this turn. Returns whether there are any: they need a poll to register
    /// the task's waker.
    fn take_opened(&mut self) -> bool {
        if !self.state.is_http2() {
            return false;
        }
        let opened = self.state.take_opened();
        let any = !opened.is_empty();
        self.streams.extend(opened);
        any
    }
}

impl Drop for PendingStreams {
    /// Breaks the reference cycle between the state and streams opened in the connection's last turn.
    fn drop(&mut self) {
        drop(self.state.take_opened());
    }
}

/// Counts a stream as open until dropped, including by a panic.
struct OpenStream {
    state: Arc<ConnectionState>,
    was_too_slow: bool,
}

impl OpenStream {
    fn new(state: &Arc<ConnectionState>) -> Self {
        state.stream_opened();
        Self { state: state.clone(), was_too_slow: false }
    }

    fn end(mut self, was_too_slow: bool) {
        self.was_too_slow = was_too_slow;
    }
}

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.state.stream_ended(self.was_too_slow);
    }
}

#[cfg(test)]
mod tests;
