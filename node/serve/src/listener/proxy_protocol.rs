//! Reads the header by which a TCP balancer names its client: HAProxy's PROXY protocol, versions 1 and 2.
//!
//! The header precedes TLS. The reader takes no byte beyond it.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use tokio::io::{AsyncRead, AsyncReadExt as _};

const SIGNATURE_1: &[u8; 6] = b"PROXY ";
const SIGNATURE_2: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";

/// The longest line of version 1, with its line end.
const MAX_LINE_BYTES: usize = 107;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum HeaderError {
    /// The connection ended first, as a TCP health check does.
    Closed,
    Invalid,
}

impl From<io::Error> for HeaderError {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

/// Whether the first bytes of a connection begin a header.
pub(super) fn is_header(bytes: &[u8]) -> bool {
    bytes.starts_with(SIGNATURE_1) || bytes.starts_with(SIGNATURE_2)
}

/// Returns the client. `None` means that the proxy speaks for itself, as in a health check.
pub(super) async fn read(socket: &mut (impl AsyncRead + Unpin)) -> Result<Option<SocketAddr>, HeaderError> {
    // The shortest header is `PROXY UNKNOWN` with its line end.
    let mut start = [0; SIGNATURE_2.len()];
    socket.read_exact(&mut start).await?;
    if &start == SIGNATURE_2 {
        return read_binary(socket).await;
    }
    if !start.starts_with(SIGNATURE_1) {
        return Err(HeaderError::Invalid);
    }
    let mut line = start[SIGNATURE_1.len()..].to_vec();
    while !line.ends_with(b"\r\n") {
        let at = line.len();
        // The line has at least this many bytes left.
        line.resize(at + if line.ends_with(b"\r") { 1 } else { 2 }, 0);
        if SIGNATURE_1.len() + line.len() > MAX_LINE_BYTES {
            return Err(HeaderError::Invalid);
        }
        socket.read_exact(&mut line[at..]).await?;
    }
    let line = str::from_utf8(&line).map_err(|_| HeaderError::Invalid)?;
    match line.split_ascii_whitespace().collect::<Vec<_>>()[..] {
        ["UNKNOWN", ..] => Ok(None),
        ["TCP4" | "TCP6", source, _, port, _] => match (source.parse(), port.parse()) {
            (Ok(source), Ok(port)) => Ok(Some(SocketAddr::new(source, port))),
            _ => Err(HeaderError::Invalid),
        },
        _ => Err(HeaderError::Invalid),
    }
}

async fn read_binary(socket: &mut (impl AsyncRead + Unpin)) -> Result<Option<SocketAddr>, HeaderError> {
    /// The version, 2, and the command.
    const LOCAL: u8 = 0x20;
    const PROXY: u8 = 0x21;
    /// The address family and the transport.
    const TCP_4: u8 = 0x11;
    const TCP_6: u8 = 0x21;

    let mut fields = [0; 4];
    socket.read_exact(&mut fields).await?;
    let [command, family, length @ ..] = fields;
    if !matches!(command, LOCAL | PROXY) {
        return Err(HeaderError::Invalid);
    }
    // Extensions follow the addresses. The node needs none of them.
    let mut block = vec![0; u16::from_be_bytes(length).into()];
    socket.read_exact(&mut block).await?;
    let client = match (command, family) {
        (PROXY, TCP_4) => source::<4, Ipv4Addr>(&block),
        (PROXY, TCP_6) => source::<16, Ipv6Addr>(&block),
        _ => return Ok(None),
    };
    client.map(Some).ok_or(HeaderError::Invalid)
}

/// The block holds the source address, the destination address, and their ports.
fn source<const BYTES: usize, A: From<[u8; BYTES]> + Into<IpAddr>>(block: &[u8]) -> Option<SocketAddr> {
    let address = A::from(*block.first_chunk()?);
    let port = u16::from_be_bytes(*block.get(2 * BYTES..2 * BYTES + 4)?.first_chunk()?);
    Some(SocketAddr::new(address.into(), port))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn binary(command: u8, family: u8, block: &[u8]) -> Vec<u8> {
        let length = u16::try_from(block.len()).unwrap().to_be_bytes();
        [&SIGNATURE_2[..], &[command, family], &length, block].concat()
    }

    #[tokio::test]
    async fn header_names_client_and_leaves_what_follows() {
        let v4 = [192, 0, 2, 7, 10, 0, 0, 1, 0x1f, 0x90, 1, 187];
        let v6 = [&Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 7).octets()[..], &[0; 16], &v4[8..]].concat();
        let longest = format!("PROXY UNKNOWN {0} {0} 65535 65535\r\n", ["ffff"; 8].join(":"));
        assert_eq!(longest.len(), MAX_LINE_BYTES);
        for (header, client) in [
            (b"PROXY TCP4 192.0.2.7 10.0.0.1 8080 443\r\n".to_vec(), Some("192.0.2.7:8080")),
            (b"PROXY TCP4 192.0.2.7 10.0.0.1 8080 7402\r\n".to_vec(), Some("192.0.2.7:8080")),
            (b"PROXY TCP6 2001:db8::7 ::1 8080 443\r\n".to_vec(), Some("[2001:db8::7]:8080")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (longest.into_bytes(), None),
            (binary(0x21, 0x11, &v4), Some("192.0.2.7:8080")),
            (binary(0x21, 0x11, &[&v4[..], &[4, 0, 2, 0, 0]].concat()), Some("192.0.2.7:8080")),
            (binary(0x21, 0x21, &v6), Some("[2001:db8::7]:8080")),
            (binary(0x20, 0, &[]), None),
            (binary(0x20, 0x11, &v4), None),
            // A client on a Unix socket.
            (binary(0x21, 0x31, &[0; 216]), None),
        ] {
            assert!(is_header(&header));
            let sent = [&header[..], b"GET"].concat();
            let mut rest = &sent[..];
            assert_eq!(read(&mut rest).await, Ok(client.map(|it| it.parse().unwrap())), "{header:?}");
            assert_eq!(rest, b"GET");
        }
    }

    #[tokio::test]
    async fn malformed_header_is_refused() {
        for (sent, expected) in [
            (b"".to_vec(), HeaderError::Closed),
            (b"PROXY TCP4 192.0".to_vec(), HeaderError::Closed),
            (b"GET / HTTP/1.1\r\n\r\n".to_vec(), HeaderError::Invalid),
            (b"PROXY TCP4 example.com 10.0.0.1 1 2\r\n".to_vec(), HeaderError::Invalid),
            (b"PROXY TCP4 192.0.2.7 10.0.0.1 65536 2\r\n".to_vec(), HeaderError::Invalid),
            (b"PROXY TCP4 192.0.2.7\r\n".to_vec(), HeaderError::Invalid),
            ([&b"PROXY UNKNOWN "[..], &[b'x'; 200]].concat(), HeaderError::Invalid),
            (binary(0x21, 0x11, &[0; 11]), HeaderError::Invalid),
            (binary(0x21, 0x21, &[0; 12]), HeaderError::Invalid),
            (binary(0x31, 0x11, &[0; 12]), HeaderError::Invalid),
        ] {
            assert_eq!(read(&mut &sent[..]).await, Err(expected), "{sent:?}");
        }
    }
}
