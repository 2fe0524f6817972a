//! What a stream learns about the end of its connection.

use tokio::sync::mpsc;

use super::*;

/// Tells at its end whether the connection is lost.
struct Witness(mpsc::Sender<bool>);

impl Drop for Witness {
    fn drop(&mut self) {
        self.0.try_send(is_lost()).unwrap();
    }
}

#[tokio::test]
async fn stream_is_lost_if_its_client_falls_silent_and_not_if_that_closes() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let (sender, mut ends) = mpsc::channel(1);
    let stream = move || {
        let witness = Witness(sender.clone());
        std::future::ready(body_ending_with(async move {
            let _witness = witness;
            std::future::pending::<()>().await;
        }))
    };
    tokio::spawn(serve(listener, Router::new().route("/", get(stream)), options(), CancellationToken::new()));

    for falls_silent in [false, true] {
        let (client, mut connection) =
            h2::client::handshake(TcpStream::connect(address).await.unwrap()).await.unwrap();
        let mut client = client.ready().await.unwrap();
        let (response, _) =
            client.send_request(Request::get("http://node/").body(()).unwrap(), true).unwrap();
        let _response = tokio::select! {
            response = response => response.unwrap(),
            ended = &mut connection => panic!("{ended:?}"),
        };
        if falls_silent {
            tokio::time::pause();
        } else {
            drop(connection);
        }
        assert_eq!(ends.recv().await, Some(falls_silent));
    }
}
