//! Statsig's "download config specs" over HTTP, for polling SDKs.

use meridian_proto::config::Format;
use meridian_proto::statsig::ConfigSpecRequest;
use meridian_serve::protocols::statsig::render::{EMPTY, NO_UPDATES};
use meridian_testing::DEADLINE;
use reqwest::Client;
use reqwest::header::{ACCEPT_ENCODING, CONTENT_ENCODING, VARY};

use crate::client::*;
use crate::daemon::{Cluster, Daemon, ask, get, post, until};
use crate::http::unpacked;
use crate::node::KEY;
use crate::statsig::PROJECT;

const PATH: &str = "/v2/download_config_specs";

/// Polls in the three ways that SDKs use, and checks that the responses are equal.
async fn poll(node: &Daemon, since_time: u64) -> (String, Option<u64>, bool) {
    let (address, key) = (node.listen.http, [("statsig-api-key", KEY)]);
    let in_path = format!("{PATH}/{KEY}.json?supports_proto=true&sinceTime={since_time}&checksum=a%2Fb");
    let body = format!(r#"{{"sinceTime":{since_time},"statsigMetadata":{{"sdkType":"python"}}}}"#);
    let answers = [
        get(address, &in_path, &[]).await,
        get(address, &format!("{PATH}?sinceTime={since_time}"), &key).await,
        post(address, PATH, &key, body.as_bytes()).await,
    ];
    let told = answers.map(|answer| {
        assert_eq!(
            (answer.status, answer.header("content-type")),
            (200, Some("application/json")),
            "{answer:?}"
        );
        assert_eq!(answer.header("meridian-node"), Some("1"));
        let time = answer.header("x-since-time").map(|time| time.parse().unwrap());
        (answer.body.clone(), time, answer.header("x-cache-hit") == Some("true"))
    });
    assert!(told.iter().all(|other| *other == told[0]), "{told:?}");
    told[0].clone()
}

#[tokio::test]
async fn statsig_poll_returns_each_project_once() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let node = &cluster.nodes[0];
    assert_eq!(poll(node, 0).await, (EMPTY.to_owned(), Some(1), false));
    assert_eq!(poll(node, 1).await, (NO_UPDATES.to_owned(), Some(1), true));

    let first = cluster.publish(Format::Statsig, PROJECT).await.time_ms;
    let rendered =
        |time_ms| meridian_serve::protocols::statsig::render::render(PROJECT.as_bytes(), time_ms).unwrap();
    for (since_time, expected) in [
        (0, (rendered(first), Some(first), false)),
        (first - 1, (rendered(first), Some(first), false)),
        (first, (NO_UPDATES.to_owned(), Some(first), true)),
        (u64::MAX, (NO_UPDATES.to_owned(), Some(first), true)),
    ] {
        assert_eq!(poll(node, since_time).await, expected, "since {since_time}");
    }
    let second = cluster.publish(Format::Statsig, &format!("{PROJECT}\n")).await.time_ms;
    let (project, time_ms, is_held) = poll(node, first).await;
    assert!(project.contains(&second.to_string()) && time_ms == Some(second) && !is_held, "{project}");
    // An SDK keeps its project when the format changes.
    cluster.publish(Format::Json, "{}").await;
    assert_eq!(poll(node, second).await.0, NO_UPDATES);
    // The empty project would turn every gate off in an application that starts now.
    for (version, since_time) in [(1, 0), (2, 0), (2, 1)] {
        let path = format!("/v{version}/download_config_specs/{KEY}.json?sinceTime={since_time}");
        let refused = get(node.listen.http, &path, &[]).await;
        assert_eq!(refused.status, 400);
        assert!(refused.body.contains("--format statsig"), "{refused:?}");
    }

    for answer in [
        post(node.listen.http, "/v1/get_id_lists", &[("statsig-api-key", KEY)], b"").await,
        get(node.listen.http, &format!("/v1/get_id_lists/{KEY}.json"), &[]).await,
    ] {
        assert_eq!((answer.status, answer.body.as_str()), (200, "{}"));
    }
    cluster.stop().await;
}

#[tokio::test]
async fn statsig_poll_negotiates_coding() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let large = gates(200);
    let time_ms = cluster.publish(Format::Statsig, &large).await.time_ms;
    let expected = meridian_serve::protocols::statsig::render::render(large.as_bytes(), time_ms).unwrap();
    let url = format!("http://{}{PATH}", cluster.nodes[0].listen.http);
    let ask = async |accepts: &str, since_time: u64| {
        let by_get =
            Client::new().get(format!("{url}/{KEY}.json?supports_proto=true&sinceTime={since_time}"));
        let by_post = Client::new().post(&url).header("statsig-api-key", KEY);
        let by_post = by_post.body(format!(r#"{{"sinceTime":{since_time}}}"#));
        let mut answers = Vec::new();
        for request in [by_get, by_post] {
            let answer = request.header(ACCEPT_ENCODING, accepts).timeout(DEADLINE).send().await.unwrap();
            let coding = answer.headers().get(CONTENT_ENCODING).map_or("", |coding| coding.to_str().unwrap());
            let (status, coding) = (answer.status().as_u16(), coding.to_owned());
            assert!(status != 200 || answer.headers()[VARY] == "accept-encoding, statsig-api-key");
            answers.push((status, coding, answer.bytes().await.unwrap()));
        }
        assert_eq!(answers[0], answers[1], "{accepts}");
        answers.remove(0)
    };
    for (accepts, coding) in [
        // Statsig's server SDKs send this. `statsig-br` is their own document encoding.
        ("statsig-br, gzip, deflate, br", "gzip"),
        ("gzip, deflate, br, zstd", "zstd"),
        ("gzip", "gzip"),
        ("br", ""),
        ("", ""),
    ] {
        let (status, sent, body) = ask(accepts, 0).await;
        assert_eq!((status, sent.as_str()), (200, coding), "{accepts}");
        assert!(unpacked(coding, &body) == expected.as_bytes(), "{accepts}");
        assert!(coding.is_empty() || body.len() * 5 < expected.len(), "{} bytes", body.len());
        let up_to_date = ask(accepts, time_ms).await;
        assert_eq!(up_to_date, (200, String::new(), NO_UPDATES.into()), "{accepts}");
    }
    assert_eq!(ask("br, *;q=0", 0).await.0, 406);
    cluster.stop().await;
}

#[tokio::test]
async fn statsig_version_1_is_served_within_its_bounds() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let node = &cluster.nodes[0];
    let path = format!("/v1/download_config_specs/{KEY}.json");
    let by_grpc = async |version| {
        node.statsig().get_config_spec(ConfigSpecRequest { version, ..spec_request(KEY, None) }).await
    };
    assert!(get(node.listen.http, &path, &[]).await.body.contains(r#""feature_gates":[]"#));

    let time_ms = cluster.publish(Format::Statsig, &gates(1)).await.time_ms;
    assert!(poll(node, 0).await.0.contains("condition_map"));
    let served = get(node.listen.http, &path, &[]).await.body;
    let project: serde_json::Value = serde_json::from_str(&served).unwrap();
    assert_eq!(project["time"], time_ms);
    assert_eq!(project["feature_gates"][0]["rules"][0]["conditions"][0]["type"], "public");
    for version in [None, Some(0), Some(1)] {
        assert_eq!(by_grpc(version).await.unwrap().into_inner().spec, served);
    }

    // Each gate gets its own copy of this condition.
    let large = format!(r#""public","targetValue":"{}""#, "x".repeat(1 << 20));
    cluster.publish(Format::Statsig, &gates(5).replace(r#""public""#, &large)).await;
    assert_refused(&by_grpc(None).await.unwrap_err(), tonic::Code::OutOfRange, "poll over http");
    assert!(get(node.listen.http, &path, &[]).await.body.len() > 5 << 20);
    cluster.publish(Format::Statsig, &gates(33).replace(r#""public""#, &large)).await;
    let refused = get(node.listen.http, &path, &[("accept-encoding", "gzip")]).await;
    assert!(refused.status == 400 && refused.body.contains("into segments"), "{refused:?}");
    assert!(by_grpc(Some(2)).await.is_ok());
    cluster.stop().await;
}

/// A project with `count` gates that pass all users.
pub(crate) fn gates(count: usize) -> String {
    let rule = r#"{"name":"all","id":"all","salt":"all","passPercentage":100,"returnValue":true,"conditions":["everyone"],"idType":"userID"}"#;
    let gate = |n| {
        format!(
            r#""gate_{n}":{{"type":"feature_gate","entity":"feature_gate","salt":"{n}","enabled":true,"defaultValue":false,"idType":"userID","rules":[{rule}]}}"#
        )
    };
    let gates: Vec<String> = (0..count).map(gate).collect();
    let everyone = r#""condition_map":{"everyone":{"type":"public","idType":"userID"}}"#;
    PROJECT
        .replace(r#""feature_gates":{}"#, &format!(r#""feature_gates":{{{}}}"#, gates.join(",")))
        .replace(r#""condition_map":{}"#, everyone)
}

#[tokio::test]
async fn invalid_statsig_poll_is_refused_with_reason() {
    let cluster = Cluster::start(&["a"], &[]).await;
    let address = cluster.nodes[0].listen.http;
    let with_key = format!("{PATH}/{KEY}.json");
    let huge = format!(r#"{{"sinceTime":1,"more":"{}"}}"#, "x".repeat(20_000));
    for (what, body, status, told) in [
        (format!("GET {PATH}/secret-nobody-knows.json"), "", 403, "403: this credential is not known"),
        (format!("GET {PATH}/%ff.json"), "", 403, "not known"),
        (format!("GET {PATH}/.json"), "", 401, "statsig-api-key"),
        (format!("GET {PATH}"), "", 401, "401: no sdk key"),
        ("POST /v1/get_id_lists/secret-nobody-knows.json".to_owned(), "", 403, "meridian key create"),
        (format!("DELETE {with_key}"), "", 405, "use GET or POST"),
        (format!("GET {with_key}?sinceTime=-1"), "", 400, "sinceTime"),
        (format!("GET {with_key}?sinceTime=yesterday"), "", 400, "sinceTime"),
        (format!("GET {with_key}?sinceTime=99999999999999999999999"), "", 400, "sinceTime"),
        (format!("POST {with_key}"), r#"{"sinceTime":1e99}"#, 400, "sinceTime"),
        (format!("POST {with_key}"), "sinceTime=1", 400, "sinceTime"),
        (format!("POST {with_key}"), &huge, 413, "16384 bytes"),
    ] {
        let length = body.len().to_string();
        let answer = ask(address, &what, &[("content-length", &length)], body.as_bytes()).await;
        assert_eq!(answer.status, status, "{what}: {answer:?}");
        assert!(answer.body.contains(told), "{what}: {answer:?}");
        assert!(!answer.body.contains(KEY) && !answer.body.contains("nobody"), "{what}: {answer:?}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn statsig_poll_past_quota_gets_retry_after() {
    let quota = [("limits.key_per_s", "1"), ("limits.key_burst", "1")];
    let cluster = Cluster::start(&["a"], &quota).await;
    let path = format!("{PATH}/{KEY}.json");
    let mut answer = get(cluster.nodes[0].listen.http, &path, &[]).await;
    assert_eq!(answer.status, 200);
    until("it is refused", async || {
        answer = get(cluster.nodes[0].listen.http, &path, &[]).await;
        answer.status != 200
    })
    .await;
    assert_eq!(answer.status, 429);
    assert!(answer.header("retry-after").is_some(), "{answer:?}");
    cluster.stop().await;
}
