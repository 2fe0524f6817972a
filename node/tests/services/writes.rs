//! `meridian.admin.v2`: what only a client of the contract meets. The commands' tests have the ordinary ways.

use meridian_model::bounds::{MAX_NEW_PINS, MAX_OBJECTS, MAX_QUEUED_CHANGES};
use meridian_proto::admin::object_change::Change;
use meridian_proto::admin::{
    ChangeRolloutRequest, GetOutcomeRequest, ObjectChange, RevokeOperatorRequest, Role, RolloutPolicy,
    SetRolloutPolicyRequest, change_rollout_request::Action, rollout_policy::Stage,
};
use meridian_proto::admin_v2::admin_service_client::AdminServiceClient;
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::*;
use meridian_proto::config::watch_service_client::WatchServiceClient;
use meridian_proto::config::{Format, WatchConfigRequest};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::client::*;
use crate::daemon::until;
use crate::node::{KEY, Node, OPERATOR, bearing, next, operator, publish, refusal};

const ON: &str = r#"{"cart":{"enabled":true},"price":10}"#;
const ON_CALL: &str = "token-of-the-on-call";

impl Node {
    fn admin_v2(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel())
    }

    async fn write(&self, token: &str, request: WriteRequest) -> Result<WriteResponse, Status> {
        self.admin_v2().write(bearing(request, token)).await.map(tonic::Response::into_inner)
    }

    async fn environment(&self) -> Environment {
        let mut request = ListEnvironmentsRequest::default();
        (request.project, request.environment) = (shop(), live());
        self.admin_v2()
            .list_environments(operator(request))
            .await
            .unwrap()
            .into_inner()
            .environments
            .remove(0)
    }

    /// The first version of the contract has no such format.
    pub(crate) async fn publish_unleash(&self, features: String) {
        let mut document = Document::default();
        document.format = "unleash".to_owned();
        document.content = features.into();
        self.write(OPERATOR, request(What::Document(document), |_| {})).await.unwrap();
    }

    pub(crate) async fn take_large_documents(&self, is_on: bool) {
        let mut request = AmendRequest::default();
        (request.project, request.environment) = (shop(), live());
        request.amendment = Some(amend_request::Amendment::SetLargeDocuments(is_on));
        let after = self.admin_v2().amend(operator(request)).await.unwrap().into_inner().environment;
        assert_eq!(after.unwrap().large_documents, is_on);
    }

    /// Each later change waits for an operator in its first stage.
    async fn set_policy(&self) {
        let stages = vec![Stage { regions: vec!["here".to_owned()] }];
        let policy = RolloutPolicy {
            name: "default".to_owned(),
            stages,
            bake_ms: 1_000,
            confirm: true,
            ..Default::default()
        };
        let request = SetRolloutPolicyRequest { policy: Some(policy), ..Default::default() };
        self.admin().set_rollout_policy(operator(request)).await.unwrap();
    }
}

fn request(what: What, set: impl FnOnce(&mut Options)) -> WriteRequest {
    let mut request = WriteRequest::default();
    (request.project, request.environment, request.what) = (shop(), live(), Some(what));
    set(request.options.insert(Options::default()));
    request
}

fn document(content: &str) -> What {
    let mut document = Document::default();
    (document.format, document.content) = ("json".to_owned(), content.to_owned().into());
    What::Document(document)
}

fn change(id: &str, change: Change) -> What {
    let mut objects = Objects::default();
    objects.changes.push(ObjectChange { id: id.to_owned(), change: Some(change) });
    What::Objects(objects)
}

fn rollback() -> What {
    What::Rollback(Rollback::default())
}

fn kill_switch() -> WriteRequest {
    request(change("cart", Change::Enabled(false)), |options| {
        (options.pace, options.reason) = (Some(options::Pace::Now(true)), "INC-812".to_owned());
    })
}

fn entries(count: usize, value: u32) -> String {
    format!("{{{}}}", (0..count).map(|n| format!(r#""k{n}":{value}"#)).collect::<Vec<_>>().join(","))
}

fn rules(response: &WriteResponse) -> Vec<&str> {
    response.warnings.iter().map(|warning| &*warning.rule).collect()
}

#[tokio::test]
async fn option_that_the_node_would_ignore_is_refused() {
    let node = Node::serving(ON).await;
    let mut newer = request(document("1"), |_| {});
    newer.needs = REVISION + 1;
    assert_refused(&node.write(OPERATOR, newer).await.unwrap_err(), Code::Unimplemented, "upgrade the node");
    for (request, says) in [
        (request(document("1"), |options| options.mode = 9), "mode has a value"),
        (request(document("1"), |options| options.accept.push("remved".to_owned())), "\"remved\""),
        (request(document("1"), |options| options.set_when_busy(WhenBusy::Queue)), "queue does not apply"),
        (request(document("1"), |options| options.pace = Some(options::Pace::Now(true))), "reason is empty"),
        (request(rollback(), |options| options.set_origin(Origin::Apply)), "origin does not apply"),
        (request(What::Abort(Abort::default()), |_| {}), "reason is empty"),
    ] {
        assert_refused(&node.write(OPERATOR, request).await.unwrap_err(), Code::InvalidArgument, says);
    }
    assert_eq!(node.version().await, 1);
    node.stop().await;
}

#[tokio::test]
async fn calls_of_admin_v2_enforce_role_and_scope() {
    let node = Node::serving(ON).await;
    node.add_project("blog").await;
    let amend = |amendment| {
        let mut request = AmendRequest::default();
        (request.project, request.environment, request.amendment) = (shop(), live(), Some(amendment));
        request
    };
    let mut history = HistoryRequest::default();
    (history.project, history.environment) = (shop(), live());
    let mut list = ListEnvironmentsRequest::default();
    list.project = shop();
    // A dry run, a history, a list, a write, a resume, two settings and an upgrade.
    for (role, project, allowed) in [
        (Role::Admin, "blog", 0),
        (Role::Reader, "shop", 3),
        (Role::Publisher, "shop", 5),
        (Role::Admin, "shop", 7),
    ] {
        let token = format!("token-of-{role:?}-of-{project}");
        node.add_operator(&token, role, &[project]).await;
        let mut admin = node.admin_v2();
        let answers = [
            node.write(&token, request(document(ON), |options| options.set_mode(Mode::Plan))).await.map(drop),
            admin.history(bearing(history.clone(), &token)).await.map(drop),
            admin.list_environments(bearing(list.clone(), &token)).await.map(drop),
            node.write(&token, request(document(ON), |_| {})).await.map(drop),
            admin.amend(bearing(amend(amend_request::Amendment::ResumeQueue(true)), &token)).await.map(drop),
            admin
                .amend(bearing(amend(amend_request::Amendment::SetLargeDocuments(true)), &token))
                .await
                .map(drop),
            admin
                .amend(bearing(amend(amend_request::Amendment::SetLargeDocuments(true)), &token))
                .await
                .map(drop),
            admin.finish_upgrade(bearing(FinishUpgradeRequest::default(), &token)).await.map(drop),
            admin.force_placement(bearing(Default::default(), &token)).await.map(drop),
        ];
        for (nth, answer) in answers.into_iter().enumerate() {
            let expected = if nth < allowed { Ok(()) } else { Err(Code::PermissionDenied) };
            assert_eq!(answer.map_err(|status| status.code()), expected, "call {nth} by {token}");
        }
    }
    let all = node
        .admin_v2()
        .list_environments(bearing(ListEnvironmentsRequest::default(), "token-of-Admin-of-blog"))
        .await;
    assert!(all.unwrap().into_inner().environments.is_empty());
    node.stop().await;
}

#[tokio::test]
async fn emergency_change_is_pinned_and_leaves_the_state_version() {
    let node = Node::upgraded().await;
    node.publish(Format::Json, ON).await;
    node.write(OPERATOR, kill_switch()).await.unwrap();
    assert_eq!(node.environment().await.pins[0].summary, "off");
    node.write(OPERATOR, request(rollback(), |_| {})).await.unwrap();
    let raised =
        node.admin_v2().finish_upgrade(operator(FinishUpgradeRequest::default())).await.unwrap().into_inner();
    assert_eq!((raised.state_version_before, raised.state_version), (9, meridian_proto::formats::STATE));
    node.stop().await;
}

#[tokio::test]
async fn released_publish_meets_a_pin_and_its_retry_keeps_the_warning() {
    let node = Node::serving(ON).await;
    node.add_operator(ON_CALL, Role::Publisher, &[]).await;
    node.write(ON_CALL, kill_switch()).await.unwrap();
    let refused = node.admin().publish(operator(publish(Format::Json, ON))).await.unwrap_err();
    assert_refused(&refused, Code::FailedPrecondition, "switched entry/cart off in version 2: INC-812");
    assert_refused(&refused, Code::FailedPrecondition, "--expect-version 2");
    assert_eq!(refusal(&refused).reason, "object-conflict");
    let mut seen = publish(Format::Json, ON);
    (seen.expect_version, seen.request_id) = (Some(2), "67e55044-10b1-426f-9247-bb680e5fe0c8".to_owned());
    for attempt in 1..=2 {
        let answer = node.admin().publish(operator(seen.clone())).await.unwrap().into_inner();
        assert_eq!(
            (answer.release.unwrap().version, &*answer.warnings[0].rule),
            (3, "pin/ended"),
            "attempt {attempt}"
        );
        assert!(answer.warnings[0].message.contains("`meridian flag disable shop/live entry/cart --now"));
    }
    node.stop().await;
}

#[tokio::test]
async fn bounds_and_documents_without_an_index_never_stop_a_rollback() {
    let node = Node::serving(&entries(MAX_NEW_PINS + 1, 1)).await;
    node.publish(Format::Json, &entries(MAX_NEW_PINS + 1, 2)).await;
    let answer = node.write(OPERATOR, request(rollback(), |_| {})).await.unwrap();
    assert_eq!(
        (rules(&answer), node.environment().await.pin_count as usize),
        (vec!["pin/full"], MAX_NEW_PINS)
    );
    let huge = |again| request(document(&entries(MAX_OBJECTS + 1, 3)), |options| options.again = again);
    assert_refused(
        &node.write(OPERATOR, huge(false)).await.unwrap_err(),
        Code::FailedPrecondition,
        "rolled entry/k0",
    );
    node.write(OPERATOR, huge(true)).await.unwrap();
    let answer = node.write(OPERATOR, request(rollback(), |_| {})).await.unwrap();
    assert_eq!((rules(&answer), answer.release.as_ref().unwrap().rollback_of), (vec!["pin/unchecked"], 3));
    node.stop().await;
}

#[tokio::test]
async fn queue_is_bounded_and_drops_the_changes_of_a_revoked_token() {
    let node = Node::serving(ON).await;
    let on_call = node.add_operator(ON_CALL, Role::Publisher, &[]).await;
    node.set_policy().await;
    node.write(OPERATOR, request(change("price", Change::Put("11".into())), |_| {})).await.unwrap();
    let queue = async |token, n: usize| {
        let put = change(&format!("entry/k{n}"), Change::Put("1".into()));
        node.write(token, request(put, |options| options.set_when_busy(WhenBusy::Queue))).await
    };
    let mut tickets = vec![queue(ON_CALL, 0).await.unwrap().queued.unwrap().ticket];
    let other = change("entry/k0", Change::Put("2".into()));
    assert_refused(
        &node
            .write(OPERATOR, request(other, |options| options.set_when_busy(WhenBusy::Queue)))
            .await
            .unwrap_err(),
        Code::FailedPrecondition,
        "conflicts with this one in the queue",
    );
    for n in 1..MAX_QUEUED_CHANGES {
        tickets.push(queue(OPERATOR, n).await.unwrap().queued.unwrap().ticket);
    }
    assert_refused(
        &queue(OPERATOR, 99).await.unwrap_err(),
        Code::ResourceExhausted,
        "`meridian queue remove shop/live ID`",
    );
    assert_eq!(node.write(OPERATOR, kill_switch()).await.unwrap().effect(), Effect::Released);

    node.admin()
        .revoke_operator(operator(RevokeOperatorRequest { id: on_call.id, ..Default::default() }))
        .await
        .unwrap();
    for stage in [1, 2] {
        let (action, reason) = (Action::Advance.into(), "good".to_owned());
        let advance = ChangeRolloutRequest {
            project: shop(),
            environment: live(),
            action,
            reason,
            stage,
            ..Default::default()
        };
        node.admin().change_rollout(operator(advance)).await.unwrap();
    }
    until("the queue is released", async || node.environment().await.queued_count == 0).await;
    let outcome = async |ticket: &String| {
        let request = GetOutcomeRequest { request_id: ticket.clone(), ..Default::default() };
        node.admin().get_outcome(operator(request)).await.unwrap().into_inner()
    };
    let dropped = outcome(&tickets[0]).await;
    assert!(dropped.reason == "queue-dropped" && dropped.message.ends_with("was revoked"), "{dropped:?}");
    assert_eq!(
        (outcome(&tickets[1]).await.version, outcome(&tickets[MAX_QUEUED_CHANGES - 1]).await.version),
        (5, 5)
    );
    node.stop().await;
}

#[tokio::test]
async fn stop_passes_a_full_queue_and_leaves_other_changes_in_it() {
    let node = Node::serving(ON).await;
    node.set_policy().await;
    node.write(OPERATOR, request(change("price", Change::Put("11".into())), |_| {})).await.unwrap();
    let queue = async |what| {
        node.write(OPERATOR, request(what, |options| options.set_when_busy(WhenBusy::Queue))).await
    };
    let mut count = 0;
    for bytes in [32_000, 8_000, 2_000, 0] {
        let text = Change::Put(format!(r#""{}""#, "x".repeat(bytes)).into());
        while queue(change(&format!("entry/{count}"), text.clone())).await.is_ok() {
            count += 1;
        }
    }
    assert!(count < MAX_QUEUED_CHANGES, "{count}");

    let mut stop = Edit::default();
    stop.id = "cart".to_owned();
    stop.active = Some(false);
    let mut objects = Objects::default();
    objects.edits.push(stop);
    let answer = queue(What::Objects(objects)).await.unwrap();
    assert_eq!((answer.kind(), answer.route()), (WriteKind::Stop, Route::Immediate));
    assert_eq!(node.environment().await.queue.len(), count);
    node.stop().await;
}

#[tokio::test]
async fn history_of_an_object_compares_what_releases_have_not_recorded() {
    let node = Node::serving(ON).await;
    for price in 11..=35 {
        node.publish(Format::Json, &ON.replace("10", &price.to_string())).await;
    }
    node.write(OPERATOR, kill_switch()).await.unwrap();
    let mut request = HistoryRequest::default();
    (request.project, request.environment, request.object) = (shop(), live(), "cart".to_owned());
    let mut pages = Vec::new();
    loop {
        let page = node.admin_v2().history(operator(request.clone())).await.unwrap().into_inner();
        let line = |entry: &HistoryEntry| {
            format!("{} {:?} {}", entry.release.as_ref().unwrap().version, entry.origin(), entry.change)
        };
        pages.push(page.entries.iter().map(line).collect::<Vec<_>>());
        (request.before_version, request.object) = (page.next_before_version, page.id);
        if request.before_version == 0 {
            break;
        }
    }
    assert_eq!(pages, [["27 Objects off"], ["1 Publish added"]]);
    node.stop().await;
}

#[tokio::test]
async fn watch_service_shows_the_request_for_a_report() {
    let node = Node::serving(ON).await;
    node.set_policy().await;
    let mut request = bearing(WatchConfigRequest::default(), KEY);
    request.metadata_mut().insert("meridian-client-id", 7.into());
    let mut stream = WatchServiceClient::new(node.channel()).watch(request).await.unwrap().into_inner();
    assert_eq!(next(&mut stream).await.unwrap().document, ON);
    node.publish(Format::Json, &ON.replace("10", "11")).await;
    assert!(next(&mut stream).await.unwrap().report_within_ms > 0);
    node.stop().await;
}

#[tokio::test]
async fn compressed_write_that_expands_too_far_is_refused() {
    let node = Node::start().await;
    let mut admin = node.admin_v2().send_compressed(tonic::codec::CompressionEncoding::Zstd);
    let mut changes = Objects::default();
    changes.changes = vec![ObjectChange::default(); 100_000];
    for (what, part) in [
        (document(&" ".repeat(40_000_000)), "expands to more than 26000000 bytes"),
        (What::Objects(changes), "more than 65536 items"),
    ] {
        let refused = admin.write(operator(request(what, |_| {}))).await.unwrap_err();
        assert!(refused.code() == Code::OutOfRange && refused.message().contains(part), "{refused:?}");
    }
    assert_eq!(
        admin.write(operator(request(document(ON), |_| {}))).await.unwrap().get_ref().newest_version,
        1
    );
    node.stop().await;
}

#[tokio::test]
async fn retry_of_large_write_gets_first_outcome_after_setting_is_off() {
    let node = Node::start().await;
    node.take_large_documents(true).await;
    let mut write = request(document(&format!("{ON}{}", " ".repeat(5_000_000))), |_| {});
    write.request_id = "7f0c2b1e-5a4d-4c3b-9e8f-0a1b2c3d4e5f".to_owned();
    assert_eq!(node.write(OPERATOR, write.clone()).await.unwrap().newest_version, 1);
    node.take_large_documents(false).await;
    assert_eq!(node.write(OPERATOR, write.clone()).await.unwrap().newest_version, 1);
    write.request_id.clear();
    assert_eq!(node.write(OPERATOR, write).await.unwrap_err().code(), Code::InvalidArgument);
    node.stop().await;
}
