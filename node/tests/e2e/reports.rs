//! Reports that reach another node than their stream. `node/tests/balancers` has the real proxies.

use std::io::Write as _;
use std::net::TcpStream;

use crate::support::{ManualCluster, http_post_with, until};

const PATH: &str = "/v1/projects/shop/environments/live";

#[test]
fn report_counts_at_any_member_for_a_stream_of_the_same_key() {
    let cluster = ManualCluster::seeded(2, "1");
    let key =
        || format!("authorization: Bearer {}", cluster.meridian(&["key", "create", "shop/live"]).ok().trim());
    let other_key = key();
    let own_key = key();
    let mut stream = TcpStream::connect(cluster.nodes[0].listen.http).unwrap();
    write!(stream, "GET {PATH}/config/stream HTTP/1.0\r\n{own_key}\r\nmeridian-client-id: 7\r\n\r\n")
        .unwrap();
    let report = |headers: &[&str], body: &str| {
        let headers = [headers, &["meridian-client-id: 7"]].concat();
        let elsewhere = cluster.nodes[1].listen.http.to_string();
        http_post_with(&elsewhere, &format!("{PATH}/report"), &headers, body).unwrap().0
    };
    let wait = || {
        let line = "rollout wait shop/live --version 1 --until clients:100% --wait-for 1s";
        let waited = cluster.meridian(&line.split(' ').collect::<Vec<_>>());
        waited.stdout + &waited.stderr
    };

    until("the rejection counts", || {
        let rejected = report(&[&own_key], r#"{"version":1,"rejected":"no port"}"#);
        // As a confirmation that the rejection has overtaken.
        let applied = report(&[&own_key], r#"{"version":1}"#);
        [rejected, applied] == [204; 2] && wait().contains("no port")
    });
    let recovered = |key: &str| report(&[key, "meridian-recovered: true"], r#"{"version":1}"#);
    assert_eq!(recovered(&other_key), 409);
    until("the recovery counts", || recovered(&own_key) == 204 && wait().contains("1 of 1"));
    drop(stream);
    until("the stream has ended", || recovered(&own_key) == 409);
}
