//! `AdminService`.

use meridian_proto::admin::*;
use meridian_proto::admin_v2::Mode;
use meridian_proto::config::Format;
use tonic::Code::{
    AlreadyExists, FailedPrecondition, InvalidArgument, NotFound, PermissionDenied, Unauthenticated,
};
use tonic::metadata::MetadataMap;

use crate::client::*;
use crate::node::{KEY, Node, accepting_all, bearing, operator, publish, refusal, rollback, write_document};
use crate::statsig::PROJECT;

/// Repeats a change under one id.
pub(crate) const ID: &str = "67e55044-10b1-426f-9247-bb680e5fe0c8";

#[tokio::test]
async fn admin_api_requires_operator_token() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let none = admin.list_projects(ListProjectsRequest {}).await.unwrap_err();
    assert_eq!(none.code(), Unauthenticated);
    for (credential, says) in [("wrong", "not known"), (KEY, "sdk key")] {
        let refused = admin.list_projects(bearing(ListProjectsRequest {}, credential)).await.unwrap_err();
        assert_refused(&refused, PermissionDenied, says);
        let refused = admin.publish(bearing(publish(Format::Json, "1"), credential)).await.unwrap_err();
        assert_eq!(refused.code(), PermissionDenied);
    }
    node.stop().await;
}

#[tokio::test]
async fn release_is_published_listed_and_rolled_back() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let request =
        PublishRequest { message: "why".to_owned(), expect_version: Some(0), ..publish(Format::Json, "1") };
    let answer = admin.publish(operator(request)).await.unwrap().into_inner();
    let first = answer.release.unwrap();
    assert_eq!((first.version, first.message.as_str(), first.rollback_of), (1, "why", 0));
    assert!(first.author.starts_with("operator-") && first.time_ms > 0 && answer.revision > 0);
    let second = node.publish(Format::Json, "2").await;

    let request = rollback(0).with_options(|it| it.message = "oops".to_owned());
    let third = node.submit(request).await.unwrap().release.unwrap();
    assert_eq!((third.version, third.rollback_of, third.message.as_str()), (3, 1, "oops"));
    assert_eq!((&third.digest, third.size_bytes), (&first.digest, 1));
    assert!(third.time_ms > second.time_ms);

    let list = ListReleasesRequest { project: shop(), environment: live(), limit: 2, before_version: 0 };
    let page = admin.list_releases(operator(list)).await.unwrap().into_inner();
    assert_eq!((page.releases, page.next_before_version), (vec![third.clone(), second], 2));
    for (version, expected) in [(0, Ok("1")), (1, Ok("1")), (2, Ok("2")), (4, Err(NotFound))] {
        let request = GetReleaseRequest { project: shop(), environment: live(), version };
        let answer = admin.get_release(operator(request)).await;
        let document = answer.map(|answer| answer.into_inner().document).map_err(|status| status.code());
        assert_eq!(document, expected.map(Into::into), "version {version}");
    }
    let projects = admin.list_projects(operator(ListProjectsRequest {})).await.unwrap().into_inner().projects;
    let environment = &projects[0].environments[0];
    assert_eq!(
        (projects[0].name.as_str(), environment.name.as_str(), environment.version),
        ("shop", "live", 3)
    );
    assert!(projects[0].created_at_ms > 0 && environment.created_at_ms > 0);
    node.stop().await;
}

#[tokio::test]
async fn retried_change_gets_first_response() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let change = || PublishRequest {
        request_id: ID.to_owned(),
        expect_version: Some(0),
        ..publish(Format::Json, "1")
    };
    let first = admin.publish(operator(change())).await.unwrap().into_inner().release;
    node.publish(Format::Json, "2").await;
    assert_eq!(admin.publish(operator(change())).await.unwrap().into_inner().release, first);

    let reused = PublishRequest { request_id: ID.to_owned(), ..publish(Format::Json, "3") };
    let refused = admin.publish(operator(reused)).await.unwrap_err();
    assert_eq!((refused.code(), refusal(&refused).reason.as_str()), (InvalidArgument, "request-id-reused"));

    let request_id = "67e55044-10b1-426f-9247-bb680e5fe0c9";
    let with_id = |id: &str| {
        let mut request = rollback(0);
        request.request_id = id.to_owned();
        request
    };
    let back = node.submit(with_id(request_id)).await.unwrap().release;
    assert_eq!(back.as_ref().map(|release| (release.version, release.rollback_of)), Some((3, 1)));
    assert_eq!(node.submit(with_id(request_id)).await.unwrap().release, back);
    for request_id in [request_id, ID] {
        let reused = with_id(request_id).with_options(|it| it.message = "other".to_owned());
        let refused = node.submit(reused).await.unwrap_err();
        assert_eq!(refusal(&refused).reason, "request-id-reused");
    }
    node.stop().await;
}

#[tokio::test]
async fn default_rollback_skips_rolled_back_releases() {
    let node = Node::start().await;
    for document in ["works", "broken", "broken"] {
        node.publish(Format::Json, &format!("\"{document}\"")).await;
    }
    let back = node.submit(rollback(0)).await.unwrap().release.unwrap();
    assert_eq!((back.version, back.rollback_of), (3, 1));
    let again = node.submit(rollback(0)).await.unwrap_err();
    assert_eq!((again.code(), &*refusal(&again).reason), (FailedPrecondition, "no-earlier-version"));
    node.publish(Format::Json, "\"broken too\"").await;
    let back = node.submit(rollback(0)).await.unwrap().release.unwrap();
    assert_eq!((back.version, back.rollback_of), (5, 3));
    let named = node.submit(rollback(2)).await.unwrap().release.unwrap();
    assert_eq!((named.version, named.rollback_of), (6, 2), "an explicit version is restored");
    node.stop().await;
}

#[tokio::test]
async fn option_in_metadata_is_refused_and_changes_nothing() {
    let node = Node::start().await;
    for (key, value, field) in [
        ("meridian-accept", "format", "options.accept"),
        ("meridian-rollout", "replace", "options.when_busy"),
        ("meridian-policy-bin", "c2xvdw", "options.policy"),
        ("meridian-reason-bin", "d2h5", "options.reason"),
    ] {
        let add_option = |metadata: &mut MetadataMap| {
            let mut headers = std::mem::take(metadata).into_headers();
            headers.insert(key, value.parse().unwrap());
            *metadata = MetadataMap::from_headers(headers);
        };
        let (mut plain, mut write) =
            (operator(publish(Format::Json, "1")), operator(write_document(Format::Json, "1")));
        add_option(plain.metadata_mut());
        add_option(write.metadata_mut());
        for refused in
            [node.admin().publish(plain).await.unwrap_err(), node.admin_v2().write(write).await.unwrap_err()]
        {
            assert_refused(&refused, InvalidArgument, key);
            assert!(refused.message().contains(field), "{refused}");
        }
    }
    assert_eq!(node.publish(Format::Json, "2").await.version, 1, "nothing was published before");
    node.stop().await;
}

#[tokio::test]
async fn format_change_must_be_accepted() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let first = || PublishRequest { request_id: ID.to_owned(), ..publish(Format::Statsig, PROJECT) };
    let made = admin.publish(operator(first())).await.unwrap().into_inner().release;
    for mode in [Mode::DryRun, Mode::Unspecified] {
        let json = || write_document(Format::Json, PROJECT).with_options(|it| it.set_mode(mode));
        let refused = node.submit(json()).await.unwrap_err();
        assert_eq!((refused.code(), &*refusal(&refused).reason), (FailedPrecondition, "format-change"));
        assert!(refused.message().contains("is statsig and becomes json"), "{refused}");
        let accepted = node.submit(accepting_all(json())).await.unwrap();
        assert_eq!(accepted.release.unwrap().version, 2);
    }
    assert_eq!(admin.publish(operator(first())).await.unwrap().into_inner().release, made, "a repeat");
    let refused = node.submit(rollback(1)).await.unwrap_err();
    assert_eq!(refusal(&refused).findings[0].rule, "change/format");
    let back = node.submit(rollback(0)).await.unwrap().release.unwrap();
    assert_eq!((back.version, back.format()), (3, Format::Statsig), "the same bytes as they were meant");
    node.stop().await;
}

#[tokio::test]
async fn dry_run_predicts_publish_and_changes_nothing() {
    let node = Node::start().await;
    let mut admin = node.admin();
    node.publish(Format::Json, "1").await;
    let dry = |request| operator(PublishRequest { validate_only: true, ..request });
    let answer = admin.publish(dry(publish(Format::Json, "2"))).await.unwrap().into_inner();
    let release = answer.release.unwrap();
    assert_eq!((release.version, release.time_ms, release.size_bytes, answer.revision), (2, 0, 1, 0));
    let conflict = PublishRequest { expect_version: Some(7), ..publish(Format::Json, "2") };
    let conflict = admin.publish(dry(conflict)).await.unwrap_err();
    assert_eq!(refusal(&conflict).current_version, 1);
    let elsewhere = PublishRequest { environment: "test".to_owned(), ..publish(Format::Json, "2") };
    assert_eq!(admin.publish(dry(elsewhere)).await.unwrap_err().code(), NotFound);
    assert_eq!(node.publish(Format::Json, "2").await.version, 2);
    node.stop().await;
}

#[tokio::test]
async fn invalid_change_is_refused_with_reason() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let good = || publish(Format::Json, "1");
    for (request, code, says) in [
        (publish(Format::Json, "{"), InvalidArgument, "the document is refused: error at $"),
        (publish(Format::Flagd, "{}"), InvalidArgument, "the document is refused: error at $"),
        (publish(Format::Unspecified, "1"), InvalidArgument, "use one of json, statsig, flagd"),
        (PublishRequest { format: 99, ..good() }, InvalidArgument, "use one of json, statsig, flagd"),
        (publish(Format::Json, &"1".repeat(4_190_001)), InvalidArgument, "4190001 bytes"),
        (PublishRequest { project: "nul\0".to_owned(), ..good() }, InvalidArgument, "project: \"nul\\0\""),
        (PublishRequest { project: "blog".to_owned(), ..good() }, NotFound, "blog"),
        (PublishRequest { environment: "test".to_owned(), ..good() }, NotFound, "shop/test"),
        (PublishRequest { message: "x".repeat(1_025), ..good() }, InvalidArgument, "message has 1025 bytes"),
        (PublishRequest { request_id: "1".to_owned(), ..good() }, InvalidArgument, "not a UUID"),
        (PublishRequest { expect_version: Some(3), ..good() }, FailedPrecondition, "version 0, not 3"),
    ] {
        assert_refused(&admin.publish(operator(request)).await.unwrap_err(), code, says);
    }
    let invalid = admin.publish(operator(publish(Format::Statsig, "{}"))).await.unwrap_err();
    let invalid = refusal(&invalid);
    assert_eq!(invalid.reason, "invalid-document");
    assert!(invalid.findings.iter().any(|finding| finding.rule.starts_with("statsig/")), "{invalid:?}");

    assert_refused(&node.submit(rollback(9)).await.unwrap_err(), NotFound, "no version 9");
    let request = CreateProjectRequest { project: shop(), ..Default::default() };
    assert_refused(&admin.create_project(operator(request)).await.unwrap_err(), AlreadyExists, "shop");
    assert_eq!(node.publish(Format::Json, "1").await.version, 1, "nothing was published before");
    node.stop().await;
}

#[tokio::test]
async fn keys_are_made_listed_and_revoked() {
    let node = Node::start().await;
    let mut admin = node.admin();
    let create = |secret: &str| CreateKeyRequest { label: "checkout".to_owned(), ..new_key(secret, None) };
    let made = node.add_key(create("secret-of-the-checkout")).await;
    assert_eq!((made.prefix.as_str(), made.label.as_str(), made.id.len()), ("secre", "checkout", 16));
    assert!(made.created_at_ms > 0);
    assert_eq!(node.add_key(create("secret-of-the-checkout")).await, made);
    for (secret, code) in [("short", InvalidArgument), ("secret-of-the-checkout", AlreadyExists)] {
        assert_eq!(admin.create_key(operator(new_key(secret, None))).await.unwrap_err().code(), code);
    }
    for (project, environment, expected) in
        [("", "", Ok(2)), ("shop", "live", Ok(2)), ("shop", "test", Err(NotFound))]
    {
        let request = ListKeysRequest { project: project.to_owned(), environment: environment.to_owned() };
        let listed = admin.list_keys(operator(request)).await;
        let listed = listed.map(|answer| answer.into_inner().keys.len()).map_err(|status| status.code());
        assert_eq!(listed, expected, "{project}/{environment}");
    }
    let revoke = |id: &str| RevokeKeyRequest { id: id.to_owned(), ..Default::default() };
    let revoked = admin.revoke_key(operator(revoke(&made.id))).await.unwrap().into_inner().key.unwrap();
    assert_eq!(revoked, made);
    let gone = admin.revoke_key(operator(revoke(&made.id))).await.unwrap_err();
    assert_eq!((gone.code(), refusal(&gone).reason.as_str()), (NotFound, "unknown-key"));
    assert_eq!(admin.revoke_key(operator(revoke("nonsense"))).await.unwrap_err().code(), InvalidArgument);
    node.stop().await;
}

#[tokio::test]
async fn cluster_status_describes_single_node() {
    let node = Node::start().await;
    let status = node.admin().cluster_status(operator(ClusterStatusRequest {})).await.unwrap().into_inner();
    let [only] = status.nodes.as_slice() else { panic!("{} nodes", status.nodes.len()) };
    assert!(only.healthy && only.is_leader && only.applied_index > 0, "{only:?}");
    assert_eq!((only.id, only.region.as_str(), only.role.as_str()), (1, "here", "voter"));
    assert_eq!((only.grpc_address.clone(), only.pid), (node.address.to_string(), std::process::id()));
    assert_eq!(only.state_digest.len(), 32);
    node.stop().await;
}
