//! `Client::write` against a node that records its requests.

use std::sync::{Arc, Mutex};

use meridian_client::proto::admin_v2::admin_service_server::{AdminService, AdminServiceServer};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{Document, Mode, Options, WriteRequest, WriteResponse};
use meridian_client::{Endpoint, Error};
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Request, Response, Status};

use super::support::{client, listen, refused};

const ID: &str = "11111111-2222-4333-8444-555555555555";

/// Records each write, and answers the first ones with these statuses.
#[derive(Default)]
struct Recorder {
    failures: Mutex<Vec<Status>>,
    writes: Mutex<Vec<Request<WriteRequest>>>,
}

#[tonic::async_trait]
impl AdminService for Recorder {
    async fn write(&self, request: Request<WriteRequest>) -> Result<Response<WriteResponse>, Status> {
        self.writes.lock().unwrap().push(request);
        self.failures.lock().unwrap().pop().map_or(Ok(Response::new(WriteResponse::default())), Err)
    }
}

fn recorder(failures: Vec<Status>) -> (Arc<Recorder>, Endpoint) {
    let node = Arc::new(Recorder { failures: failures.into(), ..Recorder::default() });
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

#[tokio::test(start_paused = true)]
async fn write_announces_its_revision_and_its_dry_run() {
    let (node, endpoint) = recorder(Vec::new());
    let client = client([endpoint]);
    for (mode, is_dry_run) in [(Mode::Unspecified, false), (Mode::DryRun, true), (Mode::Plan, true)] {
        let mut request = request(document(), |options| options.set_mode(mode));
        request.request_id.clear();
        client.write(request).await.unwrap();
        let sent = node.writes.lock().unwrap().pop().unwrap();
        assert_eq!(sent.metadata().contains_key("meridian-dry-run"), is_dry_run);
        assert_eq!(sent.get_ref().needs, 5);
        assert!(uuid::Uuid::parse_str(&sent.get_ref().request_id).is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn write_repeats_only_an_overtaken_change_of_objects() {
    let overtaken = || vec![refused(Code::FailedPrecondition, "version-conflict")];
    let (node, endpoint) = recorder(overtaken());
    let client = client([endpoint]);
    client.write(request(objects(), |_| {})).await.unwrap();
    let ids: Vec<_> =
        node.writes.lock().unwrap().iter().map(|sent| sent.get_ref().request_id.clone()).collect();
    assert!(ids.len() == 2 && ids[0] == ID && ids[1] != ID, "{ids:?}");

    *node.failures.lock().unwrap() = overtaken();
    assert!(matches!(client.write(request(document(), |_| {})).await, Err(Error::Refused { .. })));
}

#[tokio::test(start_paused = true)]
async fn upgrade_needed_does_not_settle_an_earlier_attempt() {
    let mut failures = vec![refused(Code::FailedPrecondition, "upgrade-needed"); 20];
    failures.push(Status::internal("lost"));
    let (_node, endpoint) = recorder(failures);
    let error = client([endpoint]).write(request(objects(), |_| {})).await.unwrap_err();
    assert!(matches!(error, Error::Unknown { .. }), "{error:?}");
}
