//! An HTTP server in the place of a vendor. It gives the same answer on every path, except for the index of its ID lists.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

#[derive(Clone, Default)]
pub(crate) struct StandIn {
    response: Arc<Mutex<String>>,
    lists: Arc<Mutex<Option<String>>>,
    /// The heads of all requests, in lower case.
    pub(super) requests: Arc<Mutex<Vec<String>>>,
}

impl StandIn {
    pub(crate) fn serve(&self, body: impl ToString) {
        let body = body.to_string();
        self.respond(&format!("200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len()));
    }

    pub(super) fn serve_lists(&self, index: impl ToString) {
        *self.lists.lock().unwrap() = Some(index.to_string());
    }

    /// `response` begins with the status.
    pub(super) fn respond(&self, response: &str) {
        *self.response.lock().unwrap() = format!("HTTP/1.1 {response}");
    }

    /// Returns a URL at which each answer is as old as `delay`.
    #[expect(clippy::disallowed_methods, reason = "the delay is what the test is about")]
    pub(crate) fn listen(&self, delay: Duration) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let Self { response, lists, requests } = self.clone();
        std::thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let mut reader = BufReader::new(&socket);
                let mut head = String::new();
                while reader.read_line(&mut head).is_ok_and(|bytes| bytes > 2) {}
                let response = match head.contains("get_id_lists") {
                    true => {
                        let index = lists.lock().unwrap().clone();
                        let status = if index.is_some() { "200 OK" } else { "404 Not Found" };
                        let index = index.unwrap_or_default();
                        format!(
                            "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{index}",
                            index.len()
                        )
                    }
                    false => response.lock().unwrap().clone(),
                };
                requests.lock().unwrap().push(head.to_lowercase());
                std::thread::sleep(delay);
                let _ = socket.write_all(response.as_bytes());
                // Closing with an unread body would reset the connection.
                let _ = socket.shutdown(std::net::Shutdown::Write);
                let _ = std::io::copy(&mut socket, &mut std::io::sink());
            }
        });
        url
    }
}
