//! A round closes each kind of connection that is older than it.

use tokio::time::timeout;

use super::*;

/// No test outlasts it, so only a response can close a connection.
const LONG_WINDOW: Duration = Duration::from_secs(3_600);

async fn start_with_service() -> (Served, ServingState) {
    let service = ServingState::default();
    (start(|options| options.service = service.clone()).await, service)
}

/// Returns the response up to its first data.
async fn ask(socket: &mut TcpStream, path: &str) -> String {
    socket.write_all(format!("GET {path} HTTP/1.1\r\nhost: a\r\n\r\n").as_bytes()).await.unwrap();
    let mut response = Vec::new();
    while !String::from_utf8_lossy(&response).contains("here") {
        assert_ne!(socket.read_buf(&mut response).await.unwrap(), 0);
    }
    String::from_utf8(response).unwrap()
}

async fn after_request(served: &Served, path: &str) -> TcpStream {
    let mut socket = TcpStream::connect(served.address).await.unwrap();
    assert!(!ask(&mut socket, path).await.contains("connection: close"));
    socket
}

async fn rest_of(mut socket: TcpStream) -> String {
    let mut rest = String::new();
    timeout(HEADER_TIMEOUT, socket.read_to_string(&mut rest)).await.unwrap().unwrap();
    rest
}

#[tokio::test]
async fn http1_connection_closes_after_its_response_or_stream() {
    let (served, service) = start_with_service().await;
    let mut poller = after_request(&served, "/").await;
    let stream = after_request(&served, "/stream").await;
    service.let_go(LONG_WINDOW);
    assert!(ask(&mut poller, "/").await.contains("connection: close"));
    assert!(rest_of(stream).await.ends_with("0\r\n\r\n"), "the stream ends in order");
    after_request(&served, "/").await;
}

#[tokio::test]
async fn idle_connection_closes_at_the_end_of_the_round() {
    let (served, service) = start_with_service().await;
    let idle = after_request(&served, "/").await;
    service.let_go(Duration::from_millis(10));
    let mut returned = after_request(&served, "/").await;
    assert_eq!(rest_of(idle).await, "");
    assert!(!ask(&mut returned, "/").await.contains("connection: close"));
}

#[tokio::test]
async fn http2_connection_takes_no_new_stream_although_another_stays_open() {
    let (served, service) = start_with_service().await;
    let socket = TcpStream::connect(served.address).await.unwrap();
    let (client, connection) = h2::client::handshake(socket).await.unwrap();
    tokio::spawn(connection);
    let open = async |path: &str| {
        let request = Request::get(format!("http://node{path}")).body(()).unwrap();
        client.clone().ready().await?.send_request(request, true)?.0.await
    };
    let _streams = (open("/endless").await.unwrap(), open("/stream").await.unwrap());
    service.let_go(LONG_WINDOW);
    let refused = timeout(HEADER_TIMEOUT, async {
        loop {
            if let Err(refused) = open("/").await {
                return refused;
            }
        }
    });
    assert!(refused.await.unwrap().is_go_away());
}
