//! The life cycle of operator tokens and SDK keys, quota overrides and the audit log.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use meridian_proto::admin::*;
use meridian_proto::config::{Format, GetConfigRequest, WatchConfigRequest, WatchConfigResponse};
use meridian_proto::statsig::ConfigSpecResponse;
use tokio::time::Instant;
use tonic::Code::{
    AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, Unavailable,
};
use tonic::Streaming;

use crate::client::*;
use crate::daemon::{Cluster, get, until};
use crate::node::{KEY, Node, OPERATOR, bearing, next, operator, publish, refusal};

/// A node that has a revocation must end open streams within this time.
const HEARD_WITHIN: Duration = Duration::from_secs(2);

const ALICE: &str = "token-of-alice-the-first";
const ALICE_AGAIN: &str = "token-of-alice-the-second";

async fn watch(node: &impl GrpcServer, credential: &str) -> Streaming<WatchConfigResponse> {
    let mut stream = node.watch(credential).await;
    next(&mut stream).await.unwrap();
    stream
}

async fn watch_statsig(node: &Node, credential: &str) -> Streaming<ConfigSpecResponse> {
    let request = spec_request(credential, Some(2));
    past_first(node.statsig().stream_config_spec(request).await).await
}

/// Expects the stream to end with a revocation.
async fn is_ended<T>(stream: &mut Streaming<T>) {
    let end = next(stream).await.err().expect("nothing more comes");
    assert_refused(&end, PermissionDenied, "revoked");
}

#[tokio::test]
async fn revocation_ends_open_streams() {
    let node = Node::serving("1").await;
    let alice = node.add_operator(ALICE, Role::Reader, &["shop"]).await;
    node.add_key(new_key("secret-of-the-checkout", None)).await;
    let mut by_alice = watch(&node, ALICE).await;
    let mut by_key = watch(&node, "secret-of-the-checkout").await;
    let mut by_statsig = watch_statsig(&node, "secret-of-the-checkout").await;
    let mut by_another = watch(&node, KEY).await;
    let mut by_configured = watch(&node, OPERATOR).await;

    let request = RevokeOperatorRequest { id: alice.id.clone(), ..Default::default() };
    let gone = node.admin().revoke_operator(operator(request.clone())).await.unwrap().into_inner();
    assert_eq!(gone.operator.as_ref(), Some(&alice));
    node.revoke("secret-of-the-checkout").await;
    let began = Instant::now();
    is_ended(&mut by_alice).await;
    is_ended(&mut by_key).await;
    is_ended(&mut by_statsig).await;
    assert!(began.elapsed() < HEARD_WITHIN, "{:?}", began.elapsed());
    for credential in [ALICE, "secret-of-the-checkout"] {
        assert_eq!(node.reads(credential).await, Err(PermissionDenied));
    }
    let again = node.admin().revoke_operator(operator(request)).await.unwrap_err();
    assert_eq!((again.code(), refusal(&again).reason.as_str()), (NotFound, "unknown-operator"));

    // Other streams continue.
    node.publish(Format::Json, "2").await;
    for stream in [&mut by_another, &mut by_configured] {
        assert_eq!(next(stream).await.unwrap().document, "2");
    }
    node.stop().await;
}

#[tokio::test]
async fn revocation_ends_streams_on_every_node() {
    let cluster = Cluster::serving(&["a", "b", "c"], "1").await;
    let leader = cluster.leader_node().await;
    let alice = leader.add_operator(ALICE, Role::Reader, &["shop"]).await;

    let mut streams = Vec::new();
    for (node, credential) in cluster.nodes.iter().flat_map(|node| [(node, ALICE), (node, KEY)]) {
        until("the node knows the token", async || node.reads(ALICE).await.is_ok()).await;
        streams.push(watch(node, credential).await);
    }
    let revoke = RevokeOperatorRequest { id: alice.id, ..Default::default() };
    leader.admin().revoke_operator(operator(revoke)).await.unwrap();
    leader.revoke(KEY).await;
    for node in &cluster.nodes {
        until("the node has the revocation", async || node.reads(KEY).await.is_err()).await;
    }
    let began = Instant::now();
    for stream in &mut streams {
        is_ended(stream).await;
    }
    assert!(began.elapsed() < HEARD_WITHIN, "{:?}", began.elapsed());
    cluster.stop().await;
}

#[tokio::test]
async fn http_read_enforces_operator_scope() {
    let cluster = Cluster::serving(&["here"], "1").await;
    cluster.nodes[0].add_project("blog").await;
    for (token, project) in [(ALICE, "shop"), (ALICE_AGAIN, "blog")] {
        cluster.nodes[0].add_operator(token, Role::Reader, &[project]).await;
    }
    for (credential, status, says) in [
        (Some(ALICE), 200, "1"),
        (Some(OPERATOR), 200, "1"),
        (Some(ALICE_AGAIN), 403, "this takes a reader of project shop"),
        (Some("nobody"), 401, "not known"),
        (None, 401, "no credential"),
    ] {
        let bearer = credential.map(|credential| format!("Bearer {credential}"));
        let headers: Vec<_> = bearer.iter().map(|bearer| ("authorization", bearer.as_str())).collect();
        let path = "/v1/projects/shop/environments/live/config";
        let answer = get(cluster.nodes[0].listen.http, path, &headers).await;
        assert_eq!(answer.status, status, "{credential:?}: {answer:?}");
        assert!(answer.body.contains(says), "{credential:?}: {answer:?}");
    }
    cluster.stop().await;
}

#[tokio::test]
async fn rotated_credential_works_until_overlap_ends() {
    let node = Node::serving("1").await;
    let mut admin = node.admin();

    // The first rotation overlaps for an hour, the second not at all.
    let first = node.add_key(new_key("secret-of-the-first-one", None)).await;
    let rotate = |id: &str, secret: &str, overlap_ms| RotateKeyRequest {
        id: id.to_owned(),
        secret: secret.to_owned(),
        overlap_ms,
        ..Default::default()
    };
    let request = rotate(&first.id, "secret-of-the-second-one", 3_600_000);
    let answer = admin.rotate_key(operator(request)).await.unwrap().into_inner();
    let (second, old) = (answer.key.unwrap(), answer.old.unwrap());
    assert_eq!(
        (&second.project, &second.environment, second.expires_at_ms),
        (&shop(), &old.environment, None)
    );
    let expires_at_ms = Some(second.created_at_ms + 3_600_000);
    assert_eq!((&old.id, old.expires_at_ms), (&first.id, expires_at_ms));
    for secret in ["secret-of-the-first-one", "secret-of-the-second-one"] {
        assert_eq!(node.reads(secret).await, Ok(()));
    }
    let mut by_second = watch(&node, "secret-of-the-second-one").await;
    admin.rotate_key(operator(rotate(&second.id, "secret-of-the-third-one", 0))).await.unwrap();
    is_ended(&mut by_second).await;
    assert_eq!(node.reads("secret-of-the-third-one").await, Ok(()));

    // Every role may rotate its own token.
    node.add_operator(ALICE, Role::Reader, &["shop"]).await;
    let request = RotateOperatorRequest {
        token: ALICE_AGAIN.to_owned(),
        overlap_ms: 3_600_000,
        request_id: "67e55044-10b1-426f-9247-bb680e5fe0c8".to_owned(),
        ..Default::default()
    };
    let answer = admin.rotate_operator(bearing(request.clone(), ALICE)).await.unwrap().into_inner();
    // A retry with the old token, which now has an expiry.
    let again = admin.rotate_operator(bearing(request, ALICE)).await.unwrap().into_inner();
    assert_eq!(again, answer);
    let (alice, old) = (answer.operator.unwrap(), answer.old.unwrap());
    assert_eq!((&alice.name, alice.role, &alice.projects), (&old.name, old.role, &old.projects));
    assert_eq!(old.expires_at_ms, Some(alice.created_at_ms + 3_600_000));
    assert_eq!(node.reads(ALICE_AGAIN).await, Ok(()));

    let mut by_alice = watch(&node, ALICE_AGAIN).await;
    let third = "token-of-alice-the-third";
    let request = RotateOperatorRequest { token: third.to_owned(), overlap_ms: 1_000, ..Default::default() };
    admin.rotate_operator(bearing(request, ALICE_AGAIN)).await.unwrap();
    is_ended(&mut by_alice).await;
    assert_eq!(node.reads(ALICE_AGAIN).await, Err(PermissionDenied));
    assert_eq!(node.reads(third).await, Ok(()));
    node.stop().await;
}

/// Watches with a credential until it expires. `create` makes one with this secret and validity, and returns its expiry.
async fn watch_until_expiry(node: &Node, prefix: &str, create: impl AsyncFn(&str, u64) -> u64) {
    // A credential expires by the wall clock, so a slow machine needs a longer one to open its stream.
    for valid_for_ms in [1_000, 4_000, 16_000, 64_000] {
        let secret = format!("{prefix}-of-a-short-time-{valid_for_ms}");
        let expiry = UNIX_EPOCH + Duration::from_millis(create(&secret, valid_for_ms).await);
        let request = WatchConfigRequest { project: shop(), environment: live(), ..Default::default() };
        match node.config().watch_config(bearing(request, &secret)).await {
            Ok(stream) => {
                assert_refused(&end_of(&mut stream.into_inner()).await, PermissionDenied, "revoked");
                assert!(SystemTime::now() >= expiry, "the stream ends before the credential");
                return assert_eq!(node.reads(&secret).await, Err(PermissionDenied));
            }
            Err(refused) => assert!(SystemTime::now() >= expiry, "{refused}"),
        }
    }
    panic!("each credential expires before its stream opens");
}

#[tokio::test]
async fn expired_credentials_end_streams() {
    let node = Node::serving("1").await;
    let by_key = watch_until_expiry(&node, "secret", async |secret, valid_for_ms| {
        let key = node.add_key(new_key(secret, Some(valid_for_ms))).await;
        assert_eq!(key.expires_at_ms, Some(key.created_at_ms + valid_for_ms));
        key.expires_at_ms()
    });
    let by_token = watch_until_expiry(&node, "token", async |token, valid_for_ms| {
        let mut request = new_operator(token, Role::Reader, &["shop"]);
        request.valid_for_ms = Some(valid_for_ms);
        let made =
            node.admin().create_operator(operator(request)).await.unwrap().into_inner().operator.unwrap();
        assert_eq!(made.expires_at_ms, Some(made.created_at_ms + valid_for_ms));
        made.expires_at_ms()
    });
    tokio::join!(by_key, by_token);
    let operators =
        node.admin().list_operators(operator(ListOperatorsRequest {})).await.unwrap().into_inner();
    assert!(operators.operators.iter().all(|listed| listed.configured), "{operators:?}");
    node.stop().await;
}

#[tokio::test]
async fn operator_cannot_grant_more_than_own_rights() {
    let node = Node::start().await;
    node.add_project("blog").await;
    const DAY_MS: u64 = 24 * 3_600 * 1_000;
    let request =
        CreateOperatorRequest { valid_for_ms: Some(DAY_MS), ..new_operator(ALICE, Role::Admin, &["shop"]) };
    let mut admin = node.admin();
    let alice = admin.create_operator(operator(request)).await.unwrap().into_inner().operator.unwrap();

    let by_alice = |request: CreateOperatorRequest| bearing(request, ALICE);
    for projects in [&["shop", "blog"][..], &["blog"], &[]] {
        let refused =
            admin.create_operator(by_alice(new_operator("token-of-somebody", Role::Reader, projects)));
        assert_refused(&refused.await.unwrap_err(), PermissionDenied, "this takes an admin of");
    }
    let request = new_operator("token-of-somebody", Role::Admin, &["shop"]);
    let longer = CreateOperatorRequest { valid_for_ms: Some(DAY_MS + 1), ..request.clone() };
    let refused = admin.create_operator(by_alice(longer)).await.unwrap_err();
    assert_refused(&refused, PermissionDenied, "a token cannot grant a longer validity than its own");
    let bob = admin.create_operator(by_alice(request)).await.unwrap().into_inner().operator.unwrap();
    assert_eq!(bob.expires_at_ms, alice.expires_at_ms, "it ends with its creator");

    // An operator cannot revoke tokens outside of its scope.
    let of_all = node.add_operator("token-for-everything", Role::Reader, &[]).await;
    let of_both = node.add_operator("token-for-both-of-them", Role::Reader, &["blog", "shop"]).await;
    for (id, text) in [(&of_all.id, "this takes an admin of"), (&of_both.id, "may not read")] {
        let request = RevokeOperatorRequest { id: id.clone(), ..Default::default() };
        let refused = admin.revoke_operator(bearing(request, ALICE)).await.unwrap_err();
        assert_refused(&refused, PermissionDenied, text);
    }
    let unknown = RevokeOperatorRequest { id: "0123456789abcdef".to_owned(), ..Default::default() };
    assert_eq!(admin.revoke_operator(bearing(unknown, ALICE)).await.unwrap_err().code(), NotFound);

    // A listing shows the caller and the operators that it may manage.
    let carol = node.add_operator("token-for-looking", Role::Reader, &["shop"]).await;
    for (token, expected) in [
        (ALICE, vec![&alice.id, &bob.id, &carol.id]),
        ("token-for-looking", vec![&carol.id]),
        ("token-for-everything", vec![&of_all.id]),
    ] {
        let listed = admin.list_operators(bearing(ListOperatorsRequest {}, token)).await.unwrap();
        let listed: BTreeSet<String> =
            listed.into_inner().operators.into_iter().map(|listed| listed.id).collect();
        assert_eq!(listed, expected.into_iter().cloned().collect(), "{token}");
    }
    let request = RevokeOperatorRequest { id: bob.id, ..Default::default() };
    admin.revoke_operator(bearing(request, ALICE)).await.unwrap();
    let me = admin.who_am_i(bearing(WhoAmIRequest {}, ALICE)).await.unwrap().into_inner().operator;
    assert_eq!(me, Some(alice));
    node.stop().await;
}

#[tokio::test]
async fn retried_revocation_succeeds_after_key_is_gone() {
    let node = Node::start().await;
    node.add_operator(ALICE, Role::Admin, &["shop"]).await;
    let key = node.add_key(new_key("secret-of-the-checkout", None)).await;
    let request = || {
        let request_id = "67e55044-10b1-426f-9247-bb680e5fe0c8".to_owned();
        bearing(RevokeKeyRequest { id: key.id.clone(), request_id }, ALICE)
    };
    node.admin().revoke_key(request()).await.unwrap();
    node.admin().revoke_key(request()).await.unwrap();
    let anew = bearing(RevokeKeyRequest { id: key.id.clone(), ..Default::default() }, ALICE);
    assert_eq!(node.admin().revoke_key(anew).await.unwrap_err().code(), NotFound);
    node.stop().await;
}

#[tokio::test]
async fn configured_operator_cannot_be_revoked_or_rotated() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let me = admin.who_am_i(operator(WhoAmIRequest {})).await.unwrap().into_inner().operator.unwrap();
    assert!(me.configured && me.role() == Role::Admin && me.projects.is_empty(), "{me:?}");
    let revoke = RevokeOperatorRequest { id: me.id.clone(), ..Default::default() };
    let rotate = RotateOperatorRequest { token: ALICE.to_owned(), ..Default::default() };
    for refused in [
        admin.revoke_operator(operator(revoke)).await.unwrap_err(),
        admin.rotate_operator(operator(rotate)).await.unwrap_err(),
    ] {
        assert_eq!(refusal(&refused).reason, "configured-operator");
        assert_refused(&refused, FailedPrecondition, "auth.operator_token_sha256");
    }
    // The configured operator keeps access after the last stored one is revoked.
    let alice = node.add_operator(ALICE, Role::Admin, &[]).await;
    let request = RevokeOperatorRequest { id: alice.id, ..Default::default() };
    admin.revoke_operator(bearing(request, ALICE)).await.unwrap();
    let refused = admin.list_projects(bearing(ListProjectsRequest {}, ALICE)).await.unwrap_err();
    assert_refused(&refused, PermissionDenied, "not known");
    admin.list_projects(operator(ListProjectsRequest {})).await.unwrap();
    node.stop().await;
}

#[tokio::test]
async fn invalid_credential_request_is_refused_with_reason() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let good = || new_operator(ALICE, Role::Reader, &["shop"]);
    for (request, code, says) in [
        (CreateOperatorRequest { name: String::new(), ..good() }, InvalidArgument, "name"),
        (CreateOperatorRequest { role: 0, ..good() }, InvalidArgument, "reader, publisher, admin or edge"),
        (CreateOperatorRequest { role: 9, ..good() }, InvalidArgument, "reader, publisher, admin or edge"),
        (CreateOperatorRequest { token: "short".to_owned(), ..good() }, InvalidArgument, "16 to 256"),
        (CreateOperatorRequest { token: "token".repeat(64), ..good() }, InvalidArgument, "16 to 256"),
        (
            CreateOperatorRequest { projects: vec!["No Name".to_owned()], ..good() },
            InvalidArgument,
            "project",
        ),
        (CreateOperatorRequest { projects: vec!["nowhere".to_owned()], ..good() }, NotFound, "nowhere"),
        (CreateOperatorRequest { valid_for_ms: Some(999), ..good() }, InvalidArgument, "valid_for_ms is 999"),
        (CreateOperatorRequest { valid_for_ms: Some(u64::MAX), ..good() }, InvalidArgument, "valid_for_ms"),
    ] {
        assert_refused(&admin.create_operator(operator(request)).await.unwrap_err(), code, says);
    }
    for valid_for_ms in [0, 999, u64::MAX] {
        let refused = admin.create_key(operator(new_key("secret-of-the-checkout", Some(valid_for_ms)))).await;
        assert_refused(&refused.unwrap_err(), InvalidArgument, "valid_for_ms");
    }
    let key = node.add_key(new_key("secret-of-the-checkout", None)).await;
    let rotate = || RotateKeyRequest {
        id: key.id.clone(),
        secret: "secret-of-the-next-one".to_owned(),
        ..Default::default()
    };
    const QUARTER_MS: u64 = 90 * 24 * 3_600 * 1_000;
    for (request, code, says) in [
        (RotateKeyRequest { overlap_ms: QUARTER_MS + 1, ..rotate() }, InvalidArgument, "90 days"),
        (RotateKeyRequest { valid_for_ms: Some(1), ..rotate() }, InvalidArgument, "valid_for_ms is 1"),
        (RotateKeyRequest { secret: KEY.to_owned(), ..rotate() }, AlreadyExists, ""),
        // The operator pasted the secret in place of the id.
        (RotateKeyRequest { id: KEY.to_owned(), ..rotate() }, InvalidArgument, "16 hex digits"),
        (RotateKeyRequest { id: "0123456789abcdef".to_owned(), ..rotate() }, NotFound, "0123456789abcdef"),
    ] {
        let refused = admin.rotate_key(operator(request)).await.unwrap_err();
        assert!(!refused.message().contains(KEY), "{refused}");
        assert_refused(&refused, code, says);
    }
    node.stop().await;
}

#[tokio::test]
async fn quota_is_validated_set_listed_and_cleared() {
    let node = Node::start().await;
    node.add_project("blog").await;
    node.add_operator(ALICE, Role::Admin, &["shop"]).await;
    let mut admin = node.admin();
    let keys = admin.list_keys(operator(ListKeysRequest::default())).await.unwrap().into_inner().keys;
    let (project, key) =
        (set_limit_request::Target::Project, set_limit_request::Target::Key(keys[0].id.clone()));
    let set = |target: &set_limit_request::Target, quota: Option<(f64, u32)>| SetLimitRequest {
        target: Some(target.clone()),
        quota: quota.map(|(requests_per_second, burst)| Quota { requests_per_second, burst }),
        request_id: String::new(),
    };
    for (rate, burst) in [
        (-1.0, 10),
        (0.0, 10),
        (f64::NAN, 10),
        (f64::INFINITY, 10),
        (f64::NEG_INFINITY, 10),
        (1e300, 10),
        (10.0, 0),
        (10.0, u32::MAX),
        (0.001, 1_000_000),
    ] {
        let refused =
            admin.set_limit(operator(set(&project(shop()), Some((rate, burst))))).await.unwrap_err();
        assert_refused(&refused, InvalidArgument, "quota: ");
    }
    let nothing = SetLimitRequest { quota: Some(Quota::default()), ..Default::default() };
    assert_refused(&admin.set_limit(operator(nothing)).await.unwrap_err(), InvalidArgument, "no target");
    for (target, says) in [
        (project("nowhere".to_owned()), "nowhere"),
        (set_limit_request::Target::Key("0123456789abcdef".to_owned()), "0123456789abcdef"),
    ] {
        assert_refused(
            &admin.set_limit(operator(set(&target, Some((1.0, 1))))).await.unwrap_err(),
            NotFound,
            says,
        );
    }
    let list = async |token: &str| {
        node.admin().list_limits(bearing(ListLimitsRequest {}, token)).await.unwrap().into_inner()
    };
    assert!(list(OPERATOR).await.limits.is_empty(), "none of these counts");

    admin.set_limit(operator(set(&project("blog".to_owned()), Some((0.5, 3))))).await.unwrap();
    let limit =
        admin.set_limit(bearing(set(&key, Some((100.0, 200))), ALICE)).await.unwrap().into_inner().limit;
    let limit = limit.unwrap();
    assert_eq!(limit.quota, Some(Quota { requests_per_second: 100.0, burst: 200 }));
    assert_eq!(
        (&limit.target, limit.environment.as_str()),
        (&Some(limit::Target::Key(keys[0].id.clone())), "shop/live")
    );
    assert_eq!(list(ALICE).await.limits, [limit]);
    let all = list(OPERATOR).await;
    assert_eq!(all.limits.len(), 2);
    assert!(
        all.total.is_some() && all.peer.is_some() && all.project.is_some() && all.key.is_some(),
        "{all:?}"
    );
    let cleared = admin.set_limit(bearing(set(&key, None), ALICE)).await.unwrap().into_inner().limit.unwrap();
    assert_eq!(cleared.quota, None);
    assert!(list(ALICE).await.limits.is_empty());
    node.stop().await;
}

#[tokio::test]
async fn audit_listing_follows_operator_scope() {
    let node = Node::start().await;
    node.add_project("blog").await;
    let alice = node.add_operator(ALICE, Role::Publisher, &["shop"]).await;
    let mut admin = node.admin();
    admin.publish(bearing(publish(Format::Json, "1"), ALICE)).await.unwrap();
    let stale = PublishRequest { expect_version: Some(9), ..publish(Format::Json, "2") };
    admin.publish(bearing(stale, ALICE)).await.unwrap_err();

    let list = async |token: &str, request: ListAuditRequest| {
        node.admin().list_audit(bearing(request, token)).await.map(tonic::Response::into_inner)
    };
    let of_alice = list(ALICE, ListAuditRequest::default()).await.unwrap();
    assert!(of_alice.records.iter().all(|record| record.project == "shop"), "{of_alice:#?}");
    let [.., done, refused] = of_alice.records.as_slice() else { panic!("{of_alice:#?}") };
    let actor = format!("{ALICE} ({})", alice.id);
    for record in [done, refused] {
        assert_eq!((&record.actor, record.origin.as_str()), (&actor, "127.0.0.1"));
        assert_eq!((record.action.as_str(), record.subject.as_str()), ("publish", "shop/live"));
        assert_eq!(record.hash.len(), 64);
    }
    assert_eq!((done.outcome.as_str(), done.before_version, done.after_version), ("done", Some(0), Some(1)));
    assert!(refused.outcome != "done" && refused.before_version == refused.after_version, "{refused:?}");

    let all = list(OPERATOR, ListAuditRequest { limit: 1_000, ..Default::default() }).await.unwrap();
    let projects: std::collections::BTreeSet<&str> =
        all.records.iter().map(|record| record.project.as_str()).collect();
    assert!(projects.contains("blog") && projects.contains("shop"), "{projects:?}");
    assert_eq!(all.records.last().map(|record| record.sequence), Some(all.last_sequence));
    let after = ListAuditRequest { after_sequence: Some(refused.sequence - 1), ..Default::default() };
    assert_eq!(list(ALICE, after).await.unwrap().records, std::slice::from_ref(refused));
    let elsewhere = ListAuditRequest { project: "blog".to_owned(), ..Default::default() };
    assert_refused(&list(ALICE, elsewhere.clone()).await.unwrap_err(), PermissionDenied, "project blog");
    assert!(list(OPERATOR, elsewhere).await.unwrap().records.iter().all(|record| record.project == "blog"));

    let verified = admin.verify_audit(operator(VerifyAuditRequest::default())).await.unwrap().into_inner();
    assert_eq!((verified.problem.as_str(), verified.first_sequence, verified.node), ("", 1, 1));
    let last = list(OPERATOR, ListAuditRequest { limit: 1, ..Default::default() }).await.unwrap();
    assert_eq!((verified.last_sequence, &verified.hash), (last.last_sequence, &last.records[0].hash));
    node.stop().await;
}

#[tokio::test]
async fn auth_denials_are_counted_by_reason() {
    let node = Node::start().await;
    node.add_project("blog").await;
    node.add_operator(ALICE, Role::Reader, &["blog"]).await;
    let mut admin = node.admin();
    admin.list_projects(ListProjectsRequest {}).await.unwrap_err();
    admin.list_projects(bearing(ListProjectsRequest {}, "nobody")).await.unwrap_err();
    admin.publish(bearing(publish(Format::Json, "1"), ALICE)).await.unwrap_err();
    assert_eq!(node.reads(ALICE).await, Err(PermissionDenied));
    assert_eq!(node.reads("nobody").await, Err(PermissionDenied));
    node.config().get_config(GetConfigRequest::default()).await.unwrap_err();
    for (reason, count) in [("NoCredential", 2.0), ("Unknown", 2.0), ("Role", 1.0), ("Scope", 1.0)] {
        let counted = node.scraped(&format!("meridian_auth_denied_total{{reason=\"{reason}\"}}"));
        assert_eq!(counted, Some(count), "{reason}");
    }
    node.stop().await;
}

#[tokio::test]
async fn unready_node_does_not_deny_unknown_token() {
    let node = Node::of_cluster(3, &[OPERATOR]).await;
    let refused = node.admin().list_projects(bearing(ListProjectsRequest {}, ALICE)).await.unwrap_err();
    assert_refused(&refused, Unavailable, "not ready");
    // A configured token still works.
    node.admin().who_am_i(operator(WhoAmIRequest {})).await.unwrap();
    node.stop().await;
}
