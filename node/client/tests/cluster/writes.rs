//! `Client::write` against a node that has `admin.v2`, and against one that has only `v1`.

use std::sync::{Arc, Mutex};

use meridian_client::proto::admin_v2::admin_service_server::{AdminService, AdminServiceServer};
use meridian_client::proto::admin_v2::options::Pace;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{
    Document, Effect, ListChange, Mode, Options, Origin, WhenBusy, WriteRequest, WriteResponse,
};
use meridian_client::proto::config::Format;
use meridian_client::{Endpoint, Error};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Request, Response, Status};

use super::support::{Act, Node, client, listen, refused};

const ID: &str = "11111111-2222-4333-8444-555555555555";

/// Records each write, and answers the first ones with these statuses.
#[derive(Default)]
struct NewNode {
    failures: Mutex<Vec<Status>>,
    writes: Mutex<Vec<Request<WriteRequest>>>,
}

#[tonic::async_trait]
impl AdminService for NewNode {
    async fn write(&self, request: Request<WriteRequest>) -> Result<Response<WriteResponse>, Status> {
        self.writes.lock().unwrap().push(request);
        self.failures.lock().unwrap().pop().map_or(Ok(Response::new(WriteResponse::default())), Err)
    }
}

fn new_node(failures: Vec<Status>) -> (Arc<NewNode>, Endpoint) {
    let node = Arc::new(NewNode { failures: failures.into(), ..NewNode::default() });
    let (listener, address) = listen();
    let server = tonic::transport::Server::builder().add_service(AdminServiceServer::from_arc(node.clone()));
    tokio::spawn(server.serve_with_incoming(UnboundedReceiverStream::new(listener).map(std::io::Result::Ok)));
    (node, address.into())
}

fn request(what: What, set: impl FnOnce(&mut Options)) -> WriteRequest {
    let mut request = WriteRequest::default();
    request.request_id = ID.to_owned();
    request.what = Some(what);
    set(request.options.insert(Options::default()));
    request
}

fn document() -> What {
    let mut document = Document::default();
    document.format = "flagd".to_owned();
    What::Document(document)
}

fn objects() -> What {
    What::Objects(Default::default())
}

fn list(delete: bool) -> What {
    let mut list = ListChange::default();
    list.delete = delete;
    What::List(list)
}

#[tokio::test(start_paused = true)]
async fn write_announces_its_revision_and_its_dry_run() {
    let (node, endpoint) = new_node(Vec::new());
    let client = client([endpoint]);
    for (mode, is_dry_run) in [(Mode::Unspecified, false), (Mode::DryRun, true), (Mode::Plan, true)] {
        let mut request = request(document(), |options| options.set_mode(mode));
        request.request_id.clear();
        client.write(request).await.unwrap();
        let sent = node.writes.lock().unwrap().pop().unwrap();
        assert_eq!(sent.metadata().contains_key("meridian-dry-run"), is_dry_run);
        assert_eq!(sent.get_ref().needs, 1);
        assert!(uuid::Uuid::parse_str(&sent.get_ref().request_id).is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn write_repeats_only_an_overtaken_change_of_objects() {
    let overtaken = || vec![refused(Code::FailedPrecondition, "version-conflict")];
    let (node, endpoint) = new_node(overtaken());
    let client = client([endpoint]);
    client.write(request(objects(), |_| {})).await.unwrap();
    let ids =
        Vec::from_iter(node.writes.lock().unwrap().iter().map(|sent| sent.get_ref().request_id.clone()));
    assert!(ids.len() == 2 && ids[0] == ID && ids[1] != ID, "{ids:?}");

    *node.failures.lock().unwrap() = overtaken();
    assert!(matches!(client.write(request(document(), |_| {})).await, Err(Error::Refused { .. })));
}

#[tokio::test(start_paused = true)]
async fn write_on_old_node_keeps_its_request_id() {
    for (what, call) in [
        (document(), "publish"),
        (objects(), "change_objects"),
        (What::Rollback(Default::default()), "rollback"),
        (What::Abort(Default::default()), "change_rollout"),
        (list(false), "change_id_list"),
        (list(true), "delete_id_list"),
    ] {
        let old = Node::start(Act::Serve);
        let about_pins = |options: &mut Options| {
            options.set_origin(Origin::Apply);
            options.over = vec!["flag/a".to_owned()];
        };
        client([old.endpoint.clone()]).write(request(what, about_pins)).await.unwrap();
        let asked = old.asked().remove(0);
        assert_eq!((asked.call, &*asked.request_id), (call, ID));
        assert_eq!(asked.authorization.as_deref(), Some("Bearer operator-token"));
    }
}

#[tokio::test(start_paused = true)]
async fn write_follows_old_follower_to_new_leader() {
    let (leader, endpoint) = new_node(Vec::new());
    let old = Node::start(Act::Follow(Some(endpoint.to_string())));
    client([old.endpoint.clone()])
        .write(request(document(), |options| options.over = vec!["flag/a".to_owned()]))
        .await
        .unwrap();
    let sent = leader.writes.lock().unwrap().pop().unwrap().into_inner();
    assert!(sent.request_id == ID && sent.options.unwrap().over == ["flag/a"]);
}

#[tokio::test(start_paused = true)]
async fn keep_pins_is_refused_by_old_node() {
    let old = Node::start(Act::Serve);
    let request = request(document(), |options| options.keep_pins = true);
    let error = client([old.endpoint.clone()]).write(request).await.unwrap_err();
    assert!(matches!(&error, Error::Refused { reason, .. } if reason == "upgrade-needed"), "{error}");
    assert!(old.asked().is_empty());
}

#[tokio::test(start_paused = true)]
async fn publish_on_old_node_has_headers_for_options_and_fields_for_warnings() {
    let old = Node::start(Act::Serve);
    old.warns(&["change/none", "rollout/schedule", "flagd/no-flags", "rollout/no-policy"]);
    let request = request(document(), |options| {
        options.pace = Some(Pace::Now(true));
        options.reason = "INC-1".to_owned();
        options.accept = vec!["removed".to_owned()];
        options.again = true;
        options.expect_version = Some(7);
        options.set_when_busy(WhenBusy::Replace);
        options.set_mode(Mode::Plan);
    });
    let response = client([old.endpoint.clone()]).write(request).await.unwrap();
    assert_eq!(
        (response.effect(), response.has_no_policy, response.newest_version),
        (Effect::Unchanged, true, 1)
    );
    assert_eq!(response.schedule.unwrap().text, "about rollout/schedule");
    assert_eq!(Vec::from_iter(response.warnings.iter().map(|it| &it.rule)), ["flagd/no-flags"]);

    let (metadata, _, sent) = old.take_publish().into_parts();
    assert_eq!((sent.format(), sent.expect_version, sent.validate_only), (Format::Flagd, Some(7), true));
    assert_eq!(Vec::from_iter(metadata.get_all("meridian-rollout")), ["now", "again", "replace", "hint"]);
    assert_eq!(metadata.get("meridian-accept").unwrap(), "removed");
    assert_eq!(metadata.get_bin("meridian-reason-bin").unwrap().to_bytes().unwrap(), "INC-1");
    assert!(metadata.contains_key("meridian-dry-run"));
}

#[tokio::test(start_paused = true)]
async fn old_node_gets_nothing_that_it_would_misread() {
    let old = Node::start(Act::Serve);
    let client = client([old.endpoint.clone()]);
    let dry_run = |options: &mut Options| options.set_mode(Mode::DryRun);
    for error in [
        client.write(request(objects(), |options| options.set_when_busy(WhenBusy::Queue))).await.unwrap_err(),
        client.write(request(What::Rollback(Default::default()), dry_run)).await.unwrap_err(),
        client.write(request(What::Abort(Default::default()), dry_run)).await.unwrap_err(),
        client.history(Default::default()).await.unwrap_err(),
        client.environments(Default::default()).await.unwrap_err(),
        client.amend(Default::default()).await.unwrap_err(),
        client.finish_upgrade().await.unwrap_err(),
        client.force_placement(Default::default()).await.unwrap_err(),
    ] {
        assert!(matches!(&error, Error::Refused { reason, .. } if reason == "upgrade-needed"), "{error:?}");
    }
    let misplaced = client.write(request(objects(), |options| options.expect_version = Some(1))).await;
    assert!(matches!(misplaced, Err(Error::Invalid { .. })), "{misplaced:?}");
    client.write(request(list(true), dry_run)).await.unwrap();
    assert_eq!(old.asked(), []);

    let staged = request(document(), |options| options.pace = Some(Pace::Policy("slow".to_owned())));
    assert!(matches!(client.write(staged).await, Err(Error::NotFound { .. })));
    assert_eq!(Vec::from_iter(old.asked().iter().map(|asked| asked.call)), ["list_rollouts"]);
}

#[tokio::test(start_paused = true)]
async fn upgrade_needed_does_not_settle_an_earlier_attempt() {
    let old = Node::start(Act::Serve);
    let mut follows = Status::unavailable("this node does not lead");
    follows.metadata_mut().insert("meridian-leader", old.endpoint.to_string().parse().unwrap());
    let (_node, endpoint) = new_node([vec![follows; 20], vec![Status::internal("lost")]].concat());
    let queued = request(objects(), |options| options.set_when_busy(WhenBusy::Queue));
    let error = client([endpoint]).write(queued).await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
}
