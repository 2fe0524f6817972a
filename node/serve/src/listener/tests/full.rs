//! A listener at its limits, and one whose address lists change.

use tokio::time::timeout;

use super::proxies::{AS_SERVER, ask, proxy_header};
use super::*;

const AS_CLIENT_SIDE: &str = "GET /as/visitor HTTP/1.1\r\nhost: a\r\n";

async fn is_closed(socket: &mut TcpStream) -> bool {
    timeout(HEADER_TIMEOUT / 2, socket.read_to_end(&mut Vec::new())).await.is_ok()
}

#[tokio::test]
async fn listeners_share_a_pending_pool_that_evicts_the_silent() {
    let places = ConnectionLimits::new(1, 1);
    let one = start(|options| options.places = places.clone()).await;
    let other = start(|options| options.places = places.clone()).await;
    let mut silent = one.connect().await;
    while places.taken() == 0 {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    // Uses another address, so that only the total limit applies.
    assert!(other.serves_other_address().await);
    assert!(is_closed(&mut silent).await);
    assert_eq!(one.counter(r#"full_total{listener="test"}"#), 1);
}

#[tokio::test]
async fn address_at_its_limit_loses_its_oldest_silent_connection() {
    let served = start(|options| options.places = ConnectionLimits::new(8, 2)).await;
    let [mut oldest, _newer] = [served.connect().await, served.connect().await];
    assert!(served.is_serving().await);
    assert!(is_closed(&mut oldest).await);
    assert_eq!(served.refused("Peer"), 1);
}

#[tokio::test]
async fn client_side_sdk_without_slot_is_answered_and_closed() {
    let served = start(|options| options.places = ConnectionLimits::new(2, 8)).await;
    let [mut first, mut second] = [served.connect().await, served.connect().await];
    for (socket, is_last) in [(&mut first, false), (&mut second, true)] {
        let answer = ask(socket, AS_CLIENT_SIDE).await;
        assert!(answer.contains("200 OK") && answer.contains("connection: close") == is_last, "{answer}");
    }
    assert!(is_closed(&mut second).await);
}

#[tokio::test]
async fn server_displaces_idle_client_side_sdk_on_http2() {
    let served = start(|options| options.places = ConnectionLimits::new(2, 8)).await;
    let (client, connection) = h2::client::handshake(served.connect().await).await.unwrap();
    let connection = tokio::spawn(connection);
    let mut client = client.ready().await.unwrap();
    let request = Request::get("http://node/as/visitor").body(()).unwrap();
    assert!(client.send_request(request, true).unwrap().0.await.unwrap().status().is_success());
    let answer = ask(&mut served.connect().await, AS_SERVER).await;
    assert!(answer.contains("200 OK") && !answer.contains("connection: close"), "{answer}");
    timeout(HEADER_TIMEOUT, connection).await.unwrap().unwrap().expect("a graceful end");
}

#[tokio::test]
async fn server_passes_a_balancer_whose_other_connections_are_silent() {
    let served = start(|options| {
        options.places = ConnectionLimits::new(8, 8);
        options.ip_filter = IpFilter::default().with_proxies(networks("127.0.0.1/32"), Vec::new());
    })
    .await;
    let mut server = served.connect().await;
    assert!(ask(&mut server, &(proxy_header("192.0.2.7") + AS_SERVER)).await.contains("200 OK"));
    let mut silent = Vec::new();
    for n in 0..30 {
        let mut socket = served.connect().await;
        if n % 2 == 0 {
            socket.write_all(proxy_header("192.0.2.7").as_bytes()).await.unwrap();
        }
        silent.push(socket);
    }
    let newcomer = ask(&mut served.connect().await, &(proxy_header("192.0.2.8") + AS_SERVER)).await;
    assert!(newcomer.contains("200 OK"), "{newcomer}");
    assert!(ask(&mut server, AS_SERVER).await.contains("200 OK"));
}

#[tokio::test]
async fn reload_closes_only_the_connections_of_a_denied_address() {
    let lists =
        |deny| IpFilter::new(Vec::new(), networks(deny)).with_proxies(networks("127.0.0.1/32"), Vec::new());
    let ip_filter = lists("");
    let served = start(|options| options.ip_filter = ip_filter.clone()).await;
    let [mut denied, mut other] = [served.connect().await, served.connect().await];
    let endless = proxy_header("192.0.2.7") + "GET /endless HTTP/1.1\r\nhost: a\r\n";
    assert!(ask(&mut denied, &endless).await.contains("200 OK"));
    assert!(ask(&mut other, &(proxy_header("192.0.2.8") + AS_SERVER)).await.contains("200 OK"));
    ip_filter.reload(&lists("192.0.2.7/32"));
    assert!(is_closed(&mut denied).await);
    assert!(ask(&mut other, AS_SERVER).await.contains("200 OK"));
    assert_eq!(served.refused("Denied"), 1);
}
