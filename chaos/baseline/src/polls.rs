//! An HTTP/1 server that gives every request the same response: the cost of hyper and the kernel alone.

use std::convert::Infallible;
use std::future::ready;
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use anyhow::Context as _;
use bytes::Bytes;
use http::{HeaderName, Response, StatusCode};
use http_body_util::Full;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;

/// Print a listening address, and give this response to each request there
#[derive(clap::Args)]
pub(crate) struct Args {
    status: StatusCode,
    body_file: PathBuf,
    /// NAME: VALUE
    headers: Vec<String>,
}

pub(crate) async fn run(Args { status, body_file, headers }: Args) -> anyhow::Result<()> {
    let mut response = Response::new(Full::new(Bytes::from(std::fs::read(body_file)?)));
    *response.status_mut() = status;
    for header in headers {
        let (name, value) = header.split_once(": ").context("a header lacks its colon")?;
        response.headers_mut().append(name.parse::<HeaderName>()?, value.parse()?);
    }
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    writeln!(std::io::stdout(), "{}", listener.local_addr()?)?;
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        let response = response.clone();
        let service = service_fn(move |_| ready(Ok::<_, Infallible>(response.clone())));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(socket), service));
    }
}
