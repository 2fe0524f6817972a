//! What a listener believes of a proxy, and what it allows one. The tests connect from 127.0.0.1.

use tokio::time::{Instant, sleep, timeout};

use super::*;

const WHO: &str = "GET /who HTTP/1.1\r\nhost: a\r\n";

pub(super) const AS_SERVER: &str = "GET /as/server HTTP/1.1\r\nhost: a\r\n";

async fn behind(proxy_protocol_from: &str, forwarded_from: &str, places: ConnectionLimits) -> Served {
    start(|options| {
        options.places = places;
        options.ip_filter = IpFilter::new(Vec::new(), networks("203.0.113.0/24"))
            .with_proxies(networks(proxy_protocol_from), networks(forwarded_from));
    })
    .await
}

pub(super) fn proxy_header(client: &str) -> String {
    format!("PROXY TCP4 {client} 10.0.0.1 8080 443\r\n")
}

/// Sends a request and reads its short response, which is empty if the node closes the connection.
pub(super) async fn ask(socket: &mut TcpStream, request: &str) -> String {
    let _ = socket.write_all(format!("{request}\r\n").as_bytes()).await;
    let mut answer = Vec::with_capacity(1_000);
    let _ = socket.read_buf(&mut answer).await;
    String::from_utf8(answer).unwrap()
}

impl Served {
    pub(super) async fn connect(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }
}

#[tokio::test]
async fn each_header_is_believed_only_from_its_own_list() {
    const HERE: &str = "127.0.0.1/32";
    let plain = format!("{WHO}x-forwarded-for: 198.51.100.1\r\n");
    let proxied = proxy_header("192.0.2.7") + &plain;
    for (proxy_protocol_from, forwarded_from, request, expected) in [
        ("", "", &plain, Ok("127.0.0.1:")),
        ("10.0.0.0/8", "10.0.0.0/8", &plain, Ok("127.0.0.1:")),
        ("", HERE, &plain, Ok("198.51.100.1:0")),
        (HERE, "", &proxied, Ok("192.0.2.7:8080")),
        (HERE, HERE, &proxied, Ok("192.0.2.7:8080")),
        // A CDN in front of a TCP balancer.
        (HERE, "192.0.2.0/24", &proxied, Ok("198.51.100.1:0")),
        (HERE, "", &format!("PROXY UNKNOWN\r\n{plain}"), Ok("127.0.0.1:")),
        ("", "", &proxied, Err("ProxyUnknown")),
        ("", HERE, &proxied, Err("ProxyUnknown")),
        (HERE, "", &plain, Err("ProxyHeader")),
        (HERE, "", &(proxy_header("192.0.2.7") + &proxied), Err("ProxyUnknown")),
        (HERE, "", &(proxy_header("203.0.113.9") + &plain), Err("Denied")),
    ] {
        let served = behind(proxy_protocol_from, forwarded_from, ConnectionLimits::new(8, 8)).await;
        let answer = ask(&mut served.connect().await, request).await;
        match expected {
            Ok(client) => {
                assert!(answer.contains(&format!("address: {client}")), "{request}: {answer}");
                assert!(answer.contains("is_local: true"), "{request}: {answer}");
            }
            Err(reason) => assert_eq!((answer.as_str(), served.refused(reason)), ("", 1), "{request}"),
        }
    }
}

#[tokio::test]
async fn denied_client_of_http_proxy_loses_only_its_request() {
    let served = behind("", "127.0.0.1/32", ConnectionLimits::new(8, 1)).await;
    // The second connection is over the limit of an ordinary address.
    for mut socket in [served.connect().await, served.connect().await].into_iter().rev() {
        for (client, status) in [("203.0.113.9", "403"), ("192.0.2.7", "200")] {
            let answer = ask(&mut socket, &format!("{WHO}x-forwarded-for: {client}\r\n")).await;
            assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{answer}");
        }
    }
    assert_eq!(served.refused("Denied"), 2);
}

#[tokio::test]
async fn connection_limit_counts_clients_of_tcp_balancer() {
    let served = behind("127.0.0.1/32", "", ConnectionLimits::new(8, 1)).await;
    let mut held = Vec::new();
    for (client, is_served) in [("192.0.2.7", true), ("192.0.2.8", true), ("192.0.2.7", false)] {
        let mut socket = served.connect().await;
        assert_eq!(ask(&mut socket, &(proxy_header(client) + AS_SERVER)).await.contains("200 OK"), is_served);
        held.push(socket);
    }
    assert_eq!(served.refused("Peer"), 1);
}

#[tokio::test]
async fn idle_connection_outlives_balancer_unless_slots_are_scarce() {
    for (all, per_peer, expected_s) in [(8, 8, 620..650), (1, 8, 20..50), (8, 1, 20..50)] {
        let served = start(|options| options.places = ConnectionLimits::new(all, per_peer)).await;
        let mut socket = served.connect().await;
        assert!(ask(&mut socket, WHO).await.contains("200 OK"));
        tokio::time::pause();
        let began = Instant::now();
        // Short steps, because a paused clock would jump past the moment of the close.
        while timeout(Duration::from_secs(1), socket.read(&mut [0])).await.is_err() {
            assert!(began.elapsed().as_secs() < expected_s.end);
        }
        assert!(expected_s.contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
        tokio::time::resume();
    }
}

#[tokio::test]
async fn waiting_request_is_not_idle() {
    let served = start(|_| ()).await;
    let mut socket = served.connect().await;
    assert!(ask(&mut socket, WHO).await.contains("200 OK"));
    socket.write_all(b"GET /wait HTTP/1.1\r\nhost: a\r\n\r\n").await.unwrap();
    tokio::time::pause();
    // Beyond the idle timeout, and below the connection's age.
    sleep(Duration::from_secs(1_000)).await;
    tokio::time::resume();
    served.exchange(b"GET /open HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n").await;
    assert!(socket.read(&mut [0; 1_000]).await.unwrap() > 0);
    assert!(ask(&mut socket, WHO).await.contains("200 OK"));
}

/// The client and the node share one thread, so the node finds all frames at once, as after a stall.
#[tokio::test]
async fn all_streams_of_connection_may_time_out_at_once() {
    let protocol = crate::grpc::PROTOCOL;
    let frame = |kind: u8, flags: u8, stream: u32, payload: &[u8]| {
        let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
        [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
    };
    // `GET http:///` in HPACK, with as many bytes of other fields as a token and a proxy add.
    let head = [&[0x82, 0x86, 0x84][..], &[&[0, 1, b'x', 126][..], &[b'y'; 126]].concat().repeat(4)].concat();
    let mut sent = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, 0, &[])].concat();
    for stream in (0..protocol.streams_per_connection).map(|n| 2 * n + 1) {
        sent.extend(frame(1, 5, stream, &head));
        sent.extend(frame(3, 0, stream, &8_u32.to_be_bytes()));
    }
    sent.extend(frame(6, 0, 0, b"survived"));

    let served = start(|options| options.protocol = protocol).await;
    let mut socket = served.connect().await;
    socket.write_all(&sent).await.unwrap();
    let mut answer = Vec::new();
    while !answer.windows(8).any(|bytes| bytes == b"survived") {
        assert_ne!(socket.read_buf(&mut answer).await.unwrap(), 0, "{}", answer.escape_ascii());
    }
}
