//! Nodes and clients on the network in memory.

use std::net::SocketAddr;
use std::time::Duration;

use meridian_client::{Client, Endpoint, Options};
use tokio::io::AsyncReadExt as _;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;

pub(crate) use super::network::listen;
use super::network::listen_at;
pub(crate) use super::script::*;

impl Node {
    pub(crate) fn start(act: Act) -> Self {
        Self::start_at(listen().1, act)
    }

    pub(crate) fn start_at(address: SocketAddr, act: Act) -> Self {
        Self::serve(address, UnboundedReceiverStream::new(listen_at(address)).map(Ok), act)
    }
}

/// An address without a listener.
pub(crate) fn closed_port() -> Endpoint {
    listen().1.into()
}

/// A node that takes a request and drops the connection, as one that is killed does.
pub(crate) fn dying() -> Endpoint {
    let (mut listener, address) = listen();
    tokio::spawn(async move {
        while let Some(mut socket) = listener.recv().await {
            // More than the preface and the settings of HTTP/2, so the beginning of a request has arrived.
            let _ = socket.read_exact(&mut [0; 128]).await;
        }
    });
    address.into()
}

/// A client with short timeouts.
pub(crate) fn client(endpoints: impl IntoIterator<Item = Endpoint>) -> Client {
    Client::new(Options {
        token: Some("operator-token".into()),
        deadline: Duration::from_millis(1_500),
        attempt_timeout: Duration::from_millis(300),
        ..Options::new(endpoints)
    })
    .unwrap()
}

pub(crate) async fn eventually(what: &str, mut happened: impl FnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + Duration::from_secs(20);
    while !happened() {
        assert!(tokio::time::Instant::now() < deadline, "it never happened: {what}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
