//! An HTTP server in the place of a vendor. It gives the same answer on every path that it has, except for the index of its
//! ID lists.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use flate2::Compression;
use flate2::read::GzEncoder;

#[derive(Clone, Default)]
pub(crate) struct StandIn {
    response: Arc<Mutex<Vec<u8>>>,
    /// Other paths give 404.
    pub(crate) path_prefix: Arc<Mutex<&'static str>>,
    lists: Arc<Mutex<Option<String>>>,
    /// The heads of all requests, in lower case.
    pub(crate) requests: Arc<Mutex<Vec<String>>>,
    pub(crate) bodies: Arc<Mutex<Vec<String>>>,
}

impl StandIn {
    pub(crate) fn serve(&self, body: impl ToString) {
        let body = body.to_string();
        self.respond(&format!("200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len()));
    }

    pub(crate) fn serve_gzip(&self, body: &str) {
        self.respond("200 OK\r\nconnection: close\r\ncontent-encoding: gzip\r\n\r\n");
        GzEncoder::new(body.as_bytes(), Compression::fast())
            .read_to_end(&mut self.response.lock().unwrap())
            .unwrap();
    }

    pub(crate) fn serve_lists(&self, index: impl ToString) {
        *self.lists.lock().unwrap() = Some(index.to_string());
    }

    /// `response` begins with the status.
    pub(crate) fn respond(&self, response: &str) {
        *self.response.lock().unwrap() = format!("HTTP/1.1 {response}").into();
    }

    /// Returns a URL at which each answer is as old as `delay`.
    #[expect(clippy::disallowed_methods, reason = "the delay is what the test is about")]
    pub(crate) fn listen(&self, delay: Duration) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let Self { response, path_prefix, lists, requests, bodies } = self.clone();
        std::thread::spawn(move || {
            for mut socket in listener.incoming().flatten() {
                let mut reader = BufReader::new(&socket);
                let mut head = String::new();
                while reader.read_line(&mut head).is_ok_and(|bytes| bytes > 2) {}
                let length =
                    head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                bodies.lock().unwrap().extend(std::io::read_to_string(reader.take(length.unwrap_or(0))));
                let has_path = head.contains(&format!(" {}", path_prefix.lock().unwrap()));
                let response = if head.contains("get_id_lists") {
                    let index = lists.lock().unwrap().clone();
                    let status = if index.is_some() { "200 OK" } else { "404 Not Found" };
                    let index = index.unwrap_or_default();
                    format!(
                        "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{index}",
                        index.len()
                    )
                    .into()
                } else if has_path {
                    response.lock().unwrap().clone()
                } else {
                    b"HTTP/1.1 404 Not Found\r\nconnection: close\r\n\r\n".into()
                };
                requests.lock().unwrap().push(head.to_lowercase());
                std::thread::sleep(delay);
                let _ = socket.write_all(&response);
            }
        });
        url
    }
}
