//! HTTP requests and garbage over plain TCP.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};

use super::SOON;

/// Returns status and body, or `None` if the connection fails.
pub(crate) fn http_get(address: &str, path: &str) -> Option<(u16, String)> {
    http_get_with(address, path, &[])
}

pub(crate) fn http_get_with(address: &str, path: &str, headers: &[&str]) -> Option<(u16, String)> {
    http(address, &format!("GET {path}"), headers, "")
}

pub(crate) fn http_post_with(
    address: &str,
    path: &str,
    headers: &[&str],
    body: &str,
) -> Option<(u16, String)> {
    let length = format!("Content-Length: {}", body.len());
    http(address, &format!("POST {path}"), &[headers, &[&length]].concat(), body)
}

fn http(address: &str, what: &str, headers: &[&str], body: &str) -> Option<(u16, String)> {
    let text = http_exchange(address, what, headers, body)?;
    let status = text.split(' ').nth(1)?.parse().ok()?;
    let body = text.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    Some((status, body.to_owned()))
}

/// Returns the raw response. `what` is the method and the path.
pub(crate) fn http_exchange(address: &str, what: &str, headers: &[&str], body: &str) -> Option<String> {
    let mut stream = connect(address)?;
    let headers: String = headers.iter().map(|line| format!("{line}\r\n")).collect();
    let request = format!("{what} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\n{body}");
    stream.write_all(request.as_bytes()).ok()?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Sends the bytes, and reads until the listener closes or the timeout passes.
pub(crate) fn send_garbage(address: &str, garbage: &[u8]) {
    let mut stream = connect(address).expect("a node listens");
    // The listener may close at any byte.
    let _ = stream.write_all(garbage);
    let _ = stream.shutdown(Shutdown::Write);
    let _ = stream.read_to_end(&mut Vec::new());
}

fn connect(address: &str) -> Option<TcpStream> {
    let stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(SOON)).unwrap();
    stream.set_write_timeout(Some(SOON)).unwrap();
    Some(stream)
}
