//! Transfers over slow and broken links, against a stand-in for a store.

#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use object_store::ClientOptions;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::{Instant, sleep};

use super::*;

const SILENCE: Duration = Duration::from_secs(1);

/// One request to the stand-in, of which only the head has been read.
struct Exchange {
    /// Counts from 0.
    number: usize,
    head: String,
    link: BufReader<TcpStream>,
}

impl Exchange {
    fn header(&self, prefix: &str) -> Option<usize> {
        let value = self.head.lines().find_map(|line| line.strip_prefix(prefix))?;
        value.split('-').next()?.parse().ok()
    }

    async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        // The client may have given up.
        let _ = self.link.write_all(bytes.as_ref()).await;
    }

    /// Announces the requested range of an object, and returns its start.
    async fn begin_download(&mut self, size: usize, tag: usize) -> usize {
        let range = self.header("range: bytes=");
        let start = range.unwrap_or(0);
        let status = range.map_or("200 OK", |_| "206 Partial Content");
        let head = format!(
            "HTTP/1.1 {status}\r\ncontent-length: {}\r\ncontent-range: bytes {start}-{}/{size}\r\netag: \"{tag}\"\r\n\
             last-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\nconnection: close\r\n\r\n",
            size - start,
            size - 1
        );
        self.send(head).await;
        start
    }

    async fn accept_upload(&mut self, pause: Duration) {
        let mut left = self.header("content-length: ").unwrap();
        while left > 0 {
            left -= self.link.read_exact(&mut vec![0; left.min(64 << 10)]).await.unwrap();
            sleep(pause).await;
        }
        self.send("HTTP/1.1 200 OK\r\netag: \"1\"\r\ncontent-length: 0\r\n\r\n").await;
    }
}

/// An object in a store on loopback that answers by `script`, and the number of requests so far.
fn stand_in<F>(script: impl Fn(Exchange) -> F + Send + 'static) -> (Target, Arc<AtomicUsize>)
where
    F: Future<Output = ()> + Send + 'static,
{
    meridian_testing::skip_stalls();
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let listener = socket.listen(16).unwrap();
    let settings = AmazonS3Builder::new()
        .with_endpoint(format!("http://{}", listener.local_addr().unwrap()))
        .with_access_key_id("test")
        .with_secret_access_key("test")
        // The total timeout stands for the library's default, which must have no effect.
        .with_client_options(ClientOptions::new().with_timeout(SILENCE).with_read_timeout(SILENCE))
        .with_allow_http(true);
    let requests = Arc::new(AtomicUsize::new(0));
    let counter = requests.clone();
    tokio::spawn(async move {
        while let Ok((link, _)) = listener.accept().await {
            let mut link = BufReader::new(link);
            let mut head = String::new();
            while link.read_line(&mut head).await.unwrap() > 2 {}
            tokio::spawn(script(Exchange { number: counter.fetch_add(1, Ordering::Relaxed), head, link }));
        }
    });
    (Target::bucket("s3://bucket/one", settings).unwrap(), requests)
}

fn file_of(bytes: usize) -> tempfile::NamedTempFile {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, vec![7; bytes]).unwrap();
    file
}

/// A bucket in `eu-west-1` with one byte in each object. Like S3, it redirects a request for another region.
async fn bucket_in_europe(mut exchange: Exchange) {
    if !exchange.head.contains("/eu-west-1/s3/") {
        let head = "HTTP/1.1 301 Moved Permanently\r\nx-amz-bucket-region: eu-west-1\r\ncontent-length: 0";
        exchange.send(format!("{head}\r\nconnection: close\r\n\r\n")).await;
    } else if exchange.head.starts_with("PUT") {
        exchange.accept_upload(Duration::ZERO).await;
    } else if exchange.head.contains("list-type") {
        exchange.send("HTTP/1.1 200 OK\r\nconnection: close\r\n\r\n<ListBucketResult/>").await;
    } else {
        exchange.begin_download(1, 1).await;
        exchange.send("x").await;
    }
}

#[tokio::test]
async fn first_request_finds_the_region_of_the_bucket() {
    let progress = &Progress::default();
    assert!(stand_in(bucket_in_europe).0.exists().await.unwrap());
    assert_eq!(stand_in(bucket_in_europe).0.digest(progress).await.unwrap(), *Sha256::digest("x"));

    let (place, requests) = stand_in(bucket_in_europe);
    assert!(place.names().await.unwrap().is_empty());
    place.child("new").unwrap().put(file_of(1).path(), progress).await.unwrap();
    assert_eq!(requests.load(Ordering::Relaxed), 3);
}

#[tokio::test]
async fn upload_that_moves_outlasts_every_timeout() {
    let (target, requests) =
        stand_in(|mut exchange| async move { exchange.accept_upload(SILENCE / 20).await });
    let began = Instant::now();
    target.put(file_of(PART_BYTES - 1).path(), &Progress::default()).await.unwrap();
    assert!(began.elapsed() > 6 * SILENCE);
    assert_eq!(requests.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn upload_without_answer_begins_again() {
    let (target, requests) = stand_in(|mut exchange| async move {
        match exchange.number {
            0 => std::future::pending().await,
            _ => exchange.accept_upload(Duration::ZERO).await,
        }
    });
    target.put(file_of(1_000).path(), &Progress::default()).await.unwrap();
    assert_eq!(requests.load(Ordering::Relaxed), 2);
}

#[tokio::test]
async fn download_that_moves_outlasts_every_timeout() {
    let (target, requests) = stand_in(|mut exchange| async move {
        for _ in exchange.begin_download(50, 1).await..50 {
            sleep(SILENCE / 20).await;
            exchange.send("x").await;
        }
    });
    assert_eq!(
        target.digest(&Progress::default()).await.unwrap(),
        <[u8; 32]>::from(Sha256::digest("x".repeat(50)))
    );
    assert_eq!(requests.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn download_resumes_after_a_stall_and_more_breaks_than_retries() {
    const CONTENT: &[u8] = b"abcdefgh";
    let (target, _) = stand_in(|mut exchange| async move {
        let start = exchange.begin_download(CONTENT.len(), 1).await;
        exchange.send([CONTENT[start]]).await;
        if exchange.number == 0 {
            std::future::pending::<()>().await;
        }
    });
    let file = file_of(0);
    target.fetch(file.path(), &Progress::default()).await.unwrap();
    assert_eq!(std::fs::read(file).unwrap(), CONTENT);
}

#[tokio::test]
async fn download_never_joins_two_objects() {
    let (target, _) = stand_in(|mut exchange| async move {
        exchange.begin_download(2, exchange.number.min(1)).await;
        exchange.send("x").await;
    });
    let error = format!("{:#}", target.digest(&Progress::default()).await.unwrap_err());
    assert!(error.contains("was replaced while it was read"), "{error}");
}
