//! Reports over HTTP: the request for one, its effect on a rollout, and its refusals.

use meridian_proto::admin::{RolloutPolicy, SetRolloutPolicyRequest, rollout_policy::Stage};
use meridian_proto::config::Format;
use meridian_testing::DEADLINE;
use reqwest::{Client, Response};

use crate::client::*;
use crate::daemon::until;
use crate::http::{get, hear};
use crate::node::{KEY, Node, OPERATOR, operator};

async fn stream(node: &Node, client_id: &str, since: u64) -> Response {
    let request = get(node, &format!("config/stream?since={since}"));
    request.header("meridian-client-id", client_id).send().await.unwrap()
}

/// The status and the body of the answer.
async fn report(node: &Node, credential: &str, client_id: &str, body: &str) -> (u16, String) {
    let url = format!("http://{}/v1/projects/shop/environments/live/report", node.http);
    let request = Client::new().post(url).bearer_auth(credential).header("meridian-client-id", client_id);
    let answer = request.body(body.to_owned()).timeout(DEADLINE).send().await.unwrap();
    (answer.status().as_u16(), answer.text().await.unwrap())
}

#[tokio::test]
async fn rollout_asks_for_report_and_rejection_reverts_it() {
    const ASKED: &str = "event: report\ndata: {\"within_ms\":";
    let node = Node::serving("[1]").await;
    let policy = Some(RolloutPolicy {
        name: "default".to_owned(),
        stages: vec![Stage { regions: vec!["here".to_owned()] }],
        bake_ms: 600_000,
        ..Default::default()
    });
    let request = SetRolloutPolicyRequest { policy, force: true, ..Default::default() };
    node.admin().set_rollout_policy(operator(request)).await.unwrap();
    let mut first = stream(&node, "7", 0).await;
    assert!(hear(&mut first, "}\n\n").await.ends_with(&format!("id: 1\ndata: [1]\n\n{ASKED}10}}\n\n")));

    node.publish(Format::Json, "[2]").await;
    assert_eq!(hear(&mut first, "}\n\n").await, format!("id: 2\ndata: [2]\n\n{ASKED}10}}\n\n"));
    assert_eq!(report(&node, KEY, "7", r#"{"version":2,"rejected":"too large"}"#).await.0, 204);
    until("the version is reverted", async || node.version().await == 3).await;
    assert_eq!(hear(&mut first, "}\n\n").await, format!("id: 3\ndata: [1]\n\n{ASKED}10}}\n\n"));

    // A resumed stream is asked too, and a stream without an id is not.
    node.publish(Format::Json, "[4]").await;
    let said = hear(&mut stream(&node, "8", 4).await, ASKED).await;
    assert!(said.contains(": nothing is newer\n\n"), "{said}");
    let mut plain = get(&node, "config/stream").send().await.unwrap();
    let mut said = hear(&mut plain, "data: [4]\n\n").await;
    node.revoke(KEY).await;
    said += &hear(&mut plain, "event: end").await;
    assert!(!said.contains("report"), "{said}");
    node.stop().await;
}

#[tokio::test]
async fn report_is_taken_or_refused_with_its_cause() {
    const APPLIED: &str = r#"{"version":1}"#;
    let node = Node::serving("[1]").await;
    let mut open = stream(&node, "7", 0).await;
    hear(&mut open, "\n\n").await;
    let long = format!(r#"{{"version":1,"rejected":"{}"}}"#, "x".repeat(20_000));
    for (credential, client_id, body, status, says) in [
        (KEY, "7", APPLIED, 204, ""),
        (KEY, "7", "\u{feff}{\"version\":1,\"rejected\":null}\r\n", 204, ""),
        (OPERATOR, "8", APPLIED, 204, ""),
        (KEY, "8", APPLIED, 409, "finds no stream of client 8"),
        (KEY, "0", APPLIED, 400, "meridian-client-id"),
        (KEY, "web-1", APPLIED, 400, "meridian-client-id"),
        (KEY, "7", r#"{"version":1,"reject":"why"}"#, 400, "unknown field `reject`"),
        (KEY, "7", r#"{"rejected":"why"}"#, 400, "missing field `version`"),
        (KEY, "7", "[1,null]", 400, "not a report"),
        (KEY, "7", "", 400, "not a report"),
        (KEY, "7", &long, 413, "larger than"),
        ("secret-of-another-cluster", "7", APPLIED, 401, "make a key"),
    ] {
        let (answered, text) = report(&node, credential, client_id, body).await;
        assert!(answered == status && text.contains(says), "{client_id} {body:.50}: {answered} {text}");
    }
    node.stop().await;
}
