//! Reads from many addresses, each of which the limits take as a client of its own.

use std::net::{Ipv4Addr, SocketAddr};

use futures::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpSocket;

use super::Node;

const CONFIG: &str = "/v1/projects/shop/environments/live/config";

/// Fetches `shop/live` at the same time from each address `127.0.0.0` plus `hosts`, and returns how many were served.
pub(crate) fn fetch_from(node: &Node, key: &str, hosts: impl IntoIterator<Item = u32>) -> usize {
    let request = format!(
        "GET {CONFIG} HTTP/1.1\r\nhost: x\r\nconnection: close\r\nauthorization: Bearer {key}\r\n\r\n"
    );
    let is_served = async |host: u32| {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from((Ipv4Addr::from_bits((127 << 24) + host), 0))).unwrap();
        let mut stream = socket.connect(node.listen.http).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).await.unwrap();
        response.starts_with(b"HTTP/1.1 200")
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(join_all(hosts.into_iter().map(is_served))).into_iter().filter(|is| *is).count()
}
