//! No secret appears in a log at any level, in a metric, or in a response.

use std::io::Read as _;
use std::net::TcpListener;

use axum::http::Request as HttpRequest;
use http_body_util::BodyExt as _;
use meridian_proto::admin::*;
use meridian_proto::config::GetConfigRequest;
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::flagd::FetchAllFlagsRequest;
use meridian_proto::flagd::flag_sync_service_client::FlagSyncServiceClient;
use meridian_proto::statsig::ConfigSpecRequest;
use meridian_proto::statsig::config_spec_request::ApiVersion;
use tonic::transport::Endpoint;
use tonic::{Request, Status};
use tower::ServiceExt as _;

use crate::support::{
    JOIN_TOKEN, ManualCluster, OPERATOR_TOKEN, admin, bearer, http_get_with, http_post_with, statsig,
};

const TRACE: (&str, &str) = ("MERIDIAN_LOG__LEVEL", "trace");

const SECRETS: [&str; 16] = [
    OPERATOR_TOKEN,
    JOIN_TOKEN,
    KEY,
    KEY_AGAIN,
    KEY_UNKNOWN,
    KEY_WITH_A_SPACE,
    KEY_TOO_SHORT,
    KEY_IN_THE_WRONG_PLACE,
    ALICE,
    ALICE_AGAIN,
    ALICE_TOO_SHORT,
    TOKEN_UNKNOWN,
    TOKEN_OF_BASIC,
    TOKEN_IN_THE_WRONG_PLACE,
    JOIN_TOKEN_UNKNOWN,
    SINK_TOKEN,
];
const KEY: &str = "sdk-key-that-is-known-1";
const KEY_AGAIN: &str = "sdk-key-that-is-known-2";
const KEY_UNKNOWN: &str = "sdk-key-that-is-unknown";
const KEY_WITH_A_SPACE: &str = "sdk-key-with a-space-in-it";
const KEY_TOO_SHORT: &str = "sdk-key-short";
const KEY_IN_THE_WRONG_PLACE: &str = "sdk-key-given-as-an-id";
const ALICE: &str = "token-of-alice-the-first";
const ALICE_AGAIN: &str = "token-of-alice-the-second";
const ALICE_TOO_SHORT: &str = "token-of-alice";
const TOKEN_UNKNOWN: &str = "token-that-is-unknown";
const TOKEN_OF_BASIC: &str = "token-behind-another-scheme";
const TOKEN_IN_THE_WRONG_PLACE: &str = "token-given-as-an-id";
const JOIN_TOKEN_UNKNOWN: &str = "join-token-that-is-unknown";
const SINK_TOKEN: &str = "token-that-the-sink-is-shown";

#[tokio::test(flavor = "multi_thread")]
async fn secrets_never_appear_in_output() {
    let sink = TcpListener::bind("127.0.0.1:0").unwrap();
    let sink_url = format!("http://{}/", sink.local_addr().unwrap());
    let events = [("MERIDIAN_EVENTS__SINK_URL", &*sink_url), ("MERIDIAN_EVENTS__SINK_TOKEN", SINK_TOKEN)];
    let mut cluster = ManualCluster::new(1).start_with(&[&[TRACE], &events[..]].concat());
    let mut said = every_secret_everywhere(&cluster).await;
    let mut shown = [0; 1_024];
    let length = sink.accept().unwrap().0.read(&mut shown).unwrap();
    assert!(String::from_utf8_lossy(&shown[..length]).contains(SINK_TOKEN), "the sink is shown its token");

    let mut let_in = cluster.joiner(0, "r2", "learner", JOIN_TOKEN);
    let_in.start_with(&[TRACE]);
    let_in.wait_ready();
    let mut left_out = cluster.joiner(1, "r3", "learner", JOIN_TOKEN_UNKNOWN);
    left_out.start_with(&[TRACE]);
    said.push(("a node that is not let in", left_out.end().1));

    let (status, metrics) = cluster.nodes[0].http("/metrics").unwrap();
    assert_eq!(status, 200);
    assert!(metrics.contains("meridian_auth_denied_total"), "{metrics}");
    said.push(("the metrics", metrics));
    said.push(("a node that was let in", let_in.kill_and_read()));
    let log = cluster.nodes[0].kill_and_read();
    assert!(log.contains("TRACE") && log.contains("denied"), "it logs all there is");
    said.push(("the node's log", log));

    for (whose, text) in said {
        for secret in SECRETS {
            // As text, as hex, and as a `Debug` byte list.
            let numbers = format!("{:?}", secret.as_bytes());
            let forms = [secret.to_owned(), hex::encode(secret), numbers.trim_matches(['[', ']']).to_owned()];
            for form in forms {
                let place = text.find(&form);
                let around = place.map(|at| text[..at + form.len()].lines().last().unwrap_or_default());
                assert_eq!(around, None, "{whose} repeats {secret:?}");
            }
        }
    }
}

/// Sends each credential to each endpoint that takes one, and collects the responses.
async fn every_secret_everywhere(cluster: &ManualCluster) -> Vec<(&'static str, String)> {
    let listen = cluster.nodes[0].listen;
    let (grpc, http) = (listen.grpc.to_string(), listen.http.to_string());
    let mut said = Vec::new();
    let mut admin = admin(&grpc).await;
    cluster.seed_release("{}");

    let new_key = |secret: &str| CreateKeyRequest {
        project: "shop".to_owned(),
        environment: "live".to_owned(),
        secret: secret.to_owned(),
        ..Default::default()
    };
    let key = admin.create_key(bearer(OPERATOR_TOKEN, new_key(KEY))).await.unwrap().into_inner().key.unwrap();
    let relabelled = CreateKeyRequest { label: "other".to_owned(), ..new_key(KEY) };
    for bad in [relabelled, new_key(KEY_WITH_A_SPACE), new_key(KEY_TOO_SHORT)] {
        said.push(refused(admin.create_key(bearer(OPERATOR_TOKEN, bad)).await));
    }
    let rotate = |id: &str, secret: &str| RotateKeyRequest {
        id: id.to_owned(),
        secret: secret.to_owned(),
        overlap_ms: 60_000,
        ..Default::default()
    };
    admin.rotate_key(bearer(OPERATOR_TOKEN, rotate(&key.id, KEY_AGAIN))).await.unwrap();
    for (id, secret) in [(key.id.as_str(), KEY_TOO_SHORT), (KEY_IN_THE_WRONG_PLACE, KEY_AGAIN)] {
        said.push(refused(admin.rotate_key(bearer(OPERATOR_TOKEN, rotate(id, secret))).await));
    }

    let new_operator = |token: &str| CreateOperatorRequest {
        name: "alice".to_owned(),
        role: Role::Reader.into(),
        projects: vec!["shop".to_owned()],
        token: token.to_owned(),
        ..Default::default()
    };
    admin.create_operator(bearer(OPERATOR_TOKEN, new_operator(ALICE))).await.unwrap();
    for bad in [ALICE, ALICE_TOO_SHORT, OPERATOR_TOKEN] {
        said.push(refused(admin.create_operator(bearer(OPERATOR_TOKEN, new_operator(bad))).await));
    }
    let again =
        RotateOperatorRequest { token: ALICE_AGAIN.to_owned(), overlap_ms: 60_000, ..Default::default() };
    admin.rotate_operator(bearer(ALICE, again)).await.unwrap();
    let misplaced = RevokeOperatorRequest { id: TOKEN_IN_THE_WRONG_PLACE.to_owned(), ..Default::default() };
    said.push(refused(admin.revoke_operator(bearer(OPERATOR_TOKEN, misplaced)).await));
    let misplaced = RevokeKeyRequest { id: KEY_IN_THE_WRONG_PLACE.to_owned(), ..Default::default() };
    said.push(refused(admin.revoke_key(bearer(ALICE_AGAIN, misplaced)).await));
    for token in [TOKEN_UNKNOWN, KEY] {
        said.push(refused(admin.list_projects(bearer(token, ListProjectsRequest {})).await));
    }
    let listed = admin.list_operators(bearer(OPERATOR_TOKEN, ListOperatorsRequest {})).await.unwrap();
    said.push(("a list of operators", format!("{listed:?}")));
    let listed = admin.list_audit(bearer(OPERATOR_TOKEN, ListAuditRequest::default())).await.unwrap();
    said.push(("the audit", format!("{listed:?}")));

    let channel = Endpoint::from_shared(format!("http://{grpc}")).unwrap().connect().await.unwrap();
    let mut configs = ConfigServiceClient::new(channel.clone());
    let mut flagd = FlagSyncServiceClient::new(channel);
    let mut facade = statsig(&grpc).await;
    for (credential, is_known) in [
        (KEY, true),
        (KEY_AGAIN, true),
        (ALICE, true),
        (ALICE_AGAIN, true),
        (OPERATOR_TOKEN, true),
        (KEY_UNKNOWN, false),
        (TOKEN_UNKNOWN, false),
    ] {
        let request = GetConfigRequest {
            project: "shop".to_owned(),
            environment: "live".to_owned(),
            ..Default::default()
        };
        let answer = configs.get_config(bearer(credential, request)).await;
        assert_eq!(answer.is_ok(), is_known, "{credential}");
        said.push(("a config", format!("{answer:?}")));
        let request = ConfigSpecRequest {
            sdk_key: credential.to_owned(),
            version: Some(ApiVersion::V2.into()),
            ..Default::default()
        };
        said.push(("statsig", format!("{:?}", facade.get_config_spec(request.clone()).await)));
        said.push(("statsig", format!("{:?}", facade.stream_config_spec(request).await.map(drop))));
        let mut request = Request::new(FetchAllFlagsRequest::default());
        request.metadata_mut().insert("flagd-selector", credential.parse().unwrap());
        said.push(("flagd", format!("{:?}", flagd.fetch_all_flags(request).await)));
        let authorization = format!("Authorization: Bearer {credential}");
        let path = "/v1/projects/shop/environments/live/config";
        let (status, body) = http_get_with(&http, path, &[&authorization]).unwrap();
        assert_eq!(status == 200, is_known, "{credential}: {status} {body}");
        said.push(("http", body));
        for path in ["/v2/download_config_specs", "/v1/download_config_specs", "/v1/get_id_lists", "/nowhere"]
        {
            let path = format!("{path}/{credential}.json");
            said.push(("a path with a key", http_get_with(&http, &path, &[]).unwrap().1));
            said.push(("a path with a key", http_post_with(&http, &path, &[], "{}").unwrap().1));
            said.push(("a path with a key, over HTTP/2", http2_get(&http, &path).await));
        }
        let api_key = format!("Statsig-Api-Key: {credential}");
        let batch = r#"{"events":[{"eventName":"bought"}]}"#;
        said.push(("events", http_post_with(&http, "/v1/log_event", &[&api_key], batch).unwrap().1));
    }
    for secret in [KEY, TOKEN_UNKNOWN] {
        let bearer = format!("Authorization: Bearer {secret}");
        let refused = http_get_with(&listen.admin.to_string(), "/console/events", &[&bearer]).unwrap();
        assert_eq!(refused.0, 401);
        said.push(("the console", refused.1));
    }
    let basic = format!("Authorization: Basic {TOKEN_OF_BASIC}");
    said.push((
        "http",
        http_get_with(&http, "/v1/projects/shop/environments/live/config", &[&basic]).unwrap().1,
    ));
    said
}

/// Returns the headers and body of a GET over HTTP/2 with prior knowledge.
async fn http2_get(address: &str, path: &str) -> String {
    let base = format!("http://{address}");
    let request = HttpRequest::get(format!("{base}{path}")).body(tonic::body::Body::empty()).unwrap();
    let answer = Endpoint::from_shared(base).unwrap().connect_lazy().oneshot(request).await.unwrap();
    let (head, body) = answer.into_parts();
    format!("{head:?} {:?}", body.collect().await.unwrap().to_bytes())
}

fn refused<T: std::fmt::Debug>(answer: Result<T, Status>) -> (&'static str, String) {
    ("a refusal", format!("{:?}", answer.unwrap_err()))
}
