//! The console on the admin listener: authorization and connection bounds.

use meridian_proto::admin::{RevokeOperatorRequest, Role};
use meridian_proto::config::Format;
use meridian_testing::DEADLINE;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;

use crate::client::*;
use crate::daemon::{Cluster, Daemon, ask, get, until};
use crate::node::{KEY, OPERATOR, operator};

const ALICE: &str = "token-of-alice-the-reader";

/// A console page's event stream, or its error response.
struct Page {
    status: String,
    lines: Lines<BufReader<TcpStream>>,
}

impl Page {
    async fn open(node: &Daemon, path: &str, token: Option<&str>, host: &str) -> Self {
        let mut socket = TcpStream::connect(node.listen.admin).await.unwrap();
        let bearer = token.map_or_else(String::new, |token| format!("authorization: Bearer {token}\r\n"));
        // Without chunks a body can be read line by line.
        let request = format!("GET /console/events{path} HTTP/1.0\r\nhost: {host}\r\n{bearer}\r\n");
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut lines = BufReader::new(socket).lines();
        let status = lines.next_line().await.unwrap().unwrap();
        Self { status: status.split(' ').nth(1).unwrap().to_owned(), lines }
    }

    /// The next event of this type.
    async fn hear(&mut self, about: &str) -> Value {
        let wanted = format!("event: {about}");
        let heard = async {
            while self.lines.next_line().await.unwrap().expect("the page stays open") != wanted {}
            self.lines.next_line().await.unwrap().unwrap()
        };
        let heard = tokio::time::timeout(DEADLINE, heard).await.expect("it is told in time");
        serde_json::from_str(heard.strip_prefix("data: ").unwrap()).unwrap()
    }
}

#[tokio::test]
async fn console_assets_are_public_and_data_needs_token() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let node = &cluster.nodes[0];
    let page = node.probe("/console/").await;
    assert_eq!((page.status, page.header("connection")), (200, Some("close")));
    assert!(
        page.header("content-security-policy").unwrap().starts_with("default-src 'none'; script-src 'self'")
    );
    for file in page.body.split('"').filter(|text| text.ends_with(".js") || text.ends_with(".css")) {
        let path = format!("/console/{file}");
        let plain = node.probe(&path).await;
        assert_eq!((plain.status, plain.header("cache-control")), (200, Some("max-age=31536000, immutable")));
        let again = get(node.listen.admin, &path, &[("if-none-match", plain.header("etag").unwrap())]).await;
        assert_eq!((again.status, again.body.as_str()), (304, ""), "{file}");
        let packed =
            ask(node.listen.admin, &format!("HEAD {path}"), &[("accept-encoding", "gzip")], &[]).await;
        assert_eq!(packed.header("content-encoding"), Some("gzip"), "{file}");
        assert!(packed.header("content-length").unwrap().parse::<usize>().unwrap() < plain.body.len() / 2);
    }
    // A browser must not keep this version's file under the name of another version's.
    for path in ["/console/", "/console/html.js", "/console/files/0123/html.js"] {
        let answer = node.probe(path).await;
        assert_eq!((answer.status, answer.header("cache-control")), (200, Some("no-cache")), "{path}");
    }
    assert_eq!(node.probe("/console/files/0123/files.rs").await.status, 404);
    let index = get(node.listen.admin, "/", &[("accept", "text/html")]).await;
    assert_eq!((index.status, index.header("location")), (303, Some("console/")));
    assert!(node.probe("/").await.body.starts_with("/console/ "));

    for (token, status) in
        [(None, "401"), (Some("token-of-nobody"), "401"), (Some(KEY), "401"), (Some(OPERATOR), "200")]
    {
        assert_eq!(Page::open(node, "", token, "127.0.0.1").await.status, status, "{token:?}");
    }
    assert_eq!(Page::open(node, "/nowhere", Some(OPERATOR), "127.0.0.1").await.status, "404");
    cluster.stop().await;
}

#[tokio::test]
async fn console_shows_only_operators_projects() {
    let cluster = Cluster::start(&["a", "b", "c"], &[]).await;
    let leader = cluster.leader_node().await;
    leader.add_project("blog").await;
    let alice = leader.add_operator(ALICE, Role::Reader, &["shop"]).await;
    let node = &cluster.nodes[2];
    until("alice is known everywhere", async || {
        Page::open(node, "", Some(ALICE), "127.0.0.1").await.status == "200"
    })
    .await;
    assert_eq!(Page::open(node, "/blog", Some(ALICE), "127.0.0.1").await.status, "403");

    let mut page = Page::open(node, "", Some(ALICE), "127.0.0.1").await;
    let told = page.hear("cluster").await;
    assert_eq!(told["status"]["cluster_id"], "test");
    assert_eq!(page.hear("project").await["name"], "shop");
    assert_eq!(told["freshness"]["stale"], false);

    // The console shows each node's served version.
    cluster.publish(Format::Json, "1").await;
    let everywhere = json!({ "1": { "live": 1 }, "2": { "live": 1 }, "3": { "live": 1 } });
    while page.hear("events").await["events"][0]["name"] != "publish" {}
    // Another page, because the wait for one type of event skips the others.
    let mut page = Page::open(node, "", Some(ALICE), "127.0.0.1").await;
    while page.hear("project").await["served"] != everywhere {}

    let revoked = RevokeOperatorRequest { id: alice.id, ..Default::default() };
    leader.admin().revoke_operator(operator(revoked)).await.unwrap();
    assert_eq!(page.hear("end").await["status"], 403);
    cluster.stop().await;
}

#[tokio::test]
async fn console_pages_block_neither_probes_nor_shutdown() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let node = &cluster.nodes[0];
    let mut pages = Vec::new();
    loop {
        let page = Page::open(node, "", Some(OPERATOR), "127.0.0.1").await;
        if page.status != "200" {
            assert_eq!(page.status, "503");
            break;
        }
        pages.push(page);
    }
    assert_eq!(pages.len(), 16);
    assert_eq!(node.probe("/livez").await.status, 200);
    // Closing a page frees its slot.
    pages.pop();
    until("there is a place again", async || {
        Page::open(node, "", Some(OPERATOR), "127.0.0.1").await.status == "200"
    })
    .await;
    let began = tokio::time::Instant::now();
    cluster.stop().await;
    assert!(
        began.elapsed() < std::time::Duration::from_secs(5),
        "pages held it up for {:?}",
        began.elapsed()
    );
}

#[tokio::test]
async fn open_console_accepts_only_localhost() {
    let cluster = Cluster::start(&["a"], &[("console.open", "true")]).await;
    let node = &cluster.nodes[0];
    let mut page = Page::open(node, "", None, "localhost:7403").await;
    assert_eq!(page.hear("project").await["name"], "shop");
    // DNS rebinding.
    assert_eq!(Page::open(node, "", None, "rebound.example").await.status, "401");
    assert_eq!(Page::open(node, "", Some("token-of-nobody"), "localhost").await.status, "401");
    cluster.stop().await;
}
