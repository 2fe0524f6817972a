//! Sends HTTP requests to a node, and connects the gRPC clients of vendors.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint};

use crate::cluster::Cluster;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the whole response, with its head.
pub(crate) async fn get(cluster: &Cluster, address: SocketAddr, path: &str) -> anyhow::Result<String> {
    let request = format!("GET {path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    let ask = async {
        let stream = TcpStream::connect(address).await?;
        let Some(certificates) = &cluster.certificates else { return exchange(stream, &request).await };
        let connector = TlsConnector::from(Arc::new(certificates.trust().rustls()?));
        exchange(connector.connect(address.ip().into(), stream).await?, &request).await
    };
    let answer = timeout(REQUEST_TIMEOUT, ask).await;
    let answer = answer.with_context(|| format!("{address} did not answer within {REQUEST_TIMEOUT:?}"))?;
    answer.with_context(|| format!("cannot ask {address}"))
}

pub(crate) async fn grpc_channel(cluster: &Cluster, address: SocketAddr) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::try_from(format!("http://{address}"))?.connect_timeout(REQUEST_TIMEOUT);
    let Some(certificates) = &cluster.certificates else { return Ok(endpoint.connect().await?) };
    let mut config = certificates.trust().rustls()?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    let connector = TlsConnector::from(Arc::new(config));
    let dial = tower::service_fn(move |_| {
        let connector = connector.clone();
        async move {
            connector.connect(address.ip().into(), TcpStream::connect(address).await?).await.map(TokioIo::new)
        }
    });
    Ok(endpoint.connect_with_connector(dial).await?)
}

async fn exchange(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> anyhow::Result<String> {
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await?;
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

/// Requests `/livez` and returns the node's clock, to the second. Any status but 200 is an error.
pub(crate) async fn live_at(cluster: &Cluster, address: SocketAddr) -> anyhow::Result<SystemTime> {
    let answer = get(cluster, address, "/livez").await?;
    let status = answer.lines().next().unwrap_or_default();
    ensure!(status.starts_with("HTTP/1.1 200"), "{address} answers {status:?}");
    date(&answer).context("the response has no valid date")
}

fn date(response: &str) -> Option<SystemTime> {
    let mut headers = response.lines().filter_map(|line| line.split_once(": "));
    httpdate::parse_http_date(headers.find(|(name, _)| name.eq_ignore_ascii_case("date"))?.1).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn date_comes_from_header() {
        let head = "HTTP/1.1 200 OK\r\ncontent-length: 0\r\nDate: Thu, 01 Jan 1970 01:00:00 GMT";
        assert_eq!(date(head), Some(SystemTime::UNIX_EPOCH + Duration::from_secs(3_600)));
        assert_eq!(date("HTTP/1.1 200 OK"), None);
    }
}
