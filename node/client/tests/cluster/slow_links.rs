//! A slow link is not a dead one.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt as _};
use meridian_client::proto::admin::PublishRequest;
use meridian_client::{Client, Event, Keepalive, Options, UpstreamEvent};
use meridian_proto::config::WatchConfigResponse;
use meridian_proto::relay::agent_service_server::{AgentService, AgentServiceServer};
use meridian_proto::relay::*;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::proxy::Proxy;
use super::support::{Act, Node, listen, pushed};

const DOCUMENT_BYTES: usize = 461_000;

/// 256 kbit/s.
const THIN: u32 = 32_000;

/// The document's time on the thin link, and a second for connecting.
const TIME_OF_BYTES: Duration = Duration::from_secs(16);

#[tokio::test(start_paused = true)]
async fn change_succeeds_although_the_round_trip_exceeds_the_ping_timeout() {
    let ms = Duration::from_millis;
    let node = Node::start(Act::Serve);
    let proxy = Proxy::delaying(node.address, ms(150));
    let keepalive = Keepalive { interval: ms(20), timeout: ms(100) };
    let client = Client::new(Options { keepalive, ..Options::new([proxy.address.into()]) }).unwrap();
    client.publish(PublishRequest::default()).await.unwrap();
    assert!(node.connections() > 1, "no ping has expired");
}

#[tokio::test(start_paused = true)]
async fn watch_gets_its_first_config_over_a_thin_link_on_one_stream() {
    let node = Node::start(Act::Serve);
    let stream = node.next_stream();
    let document = vec![b' '; DOCUMENT_BYTES].into();
    stream.try_send(Ok(WatchConfigResponse { document, ..pushed(1).unwrap() })).unwrap();
    let proxy = Proxy::thin(node.address, THIN);
    let mut watch = Client::new(Options::new([proxy.address.into()])).unwrap().watch("shop", "live", 0);
    assert!(matches!(watch.next().await, Ok(Event::Connected { .. })));
    let event = timeout(TIME_OF_BYTES, watch.next()).await.unwrap().unwrap();
    assert!(matches!(event, Event::Config(_)), "{event:?}");
}

#[tokio::test(start_paused = true)]
async fn agent_stays_for_its_first_copy_and_leaves_a_trickle_or_a_later_backlog() {
    let soon = Duration::from_secs(12);
    for (bytes_per_s, sizes, expected_streams, within) in [
        (THIN, &[DOCUMENT_BYTES][..], 1, TIME_OF_BYTES),
        (3_000, &[DOCUMENT_BYTES], 2, soon),
        (THIN, &[0, DOCUMENT_BYTES], 2, soon),
        (THIN, &[], 2, soon),
    ] {
        let proxy = Proxy::thin(Relay(sizes).start(), bytes_per_s);
        let endpoints = [proxy.address.into(), Relay(&[DOCUMENT_BYTES]).start().into()];
        let mut upstream = Client::new(Options::new(endpoints)).unwrap().agent_upstream().duplex();
        let prover = upstream.prover();
        let proving = async {
            loop {
                sleep(Duration::from_millis(500)).await;
                let _ = prover.prove(false, Duration::from_secs(1)).await;
            }
        };
        let following = async {
            let mut streams = 0;
            loop {
                match upstream.next(FollowRequest::default).await.unwrap() {
                    UpstreamEvent::Connected { .. } => streams += 1,
                    UpstreamEvent::Message(message) if !message.documents[0].is_empty() => return streams,
                    UpstreamEvent::Message(_) | UpstreamEvent::Disconnected { .. } => {}
                }
            }
        };
        let streams = tokio::select! {
            streams = timeout(within, following) => streams.ok(),
            never = proving => never,
        };
        assert_eq!(streams, Some(expected_streams), "{sizes:?} at {bytes_per_s} bytes a second");
    }
}

#[tokio::test(start_paused = true)]
async fn watch_opens_although_the_answer_takes_longer_than_an_attempt() {
    let node = Node::start(Act::Late(Duration::from_secs(3)));
    let _stream = node.pushes(&[1]);
    let options =
        Options { attempt_timeout: Duration::from_secs(2), ..Options::new([node.endpoint.clone()]) };
    let mut watch = Client::new(options).unwrap().watch("shop", "live", 0);
    let first_config = async { while !matches!(watch.next().await.unwrap(), Event::Config(_)) {} };
    timeout(Duration::from_secs(30), first_config).await.expect("the watch gets a stream");
}

/// A fresh node whose streams bring a change of each of these sizes, and then nothing.
struct Relay(&'static [usize]);

impl Relay {
    fn start(self) -> SocketAddr {
        let (listener, address) = listen();
        let incoming = UnboundedReceiverStream::new(listener).map(io::Result::Ok);
        let server = tonic::transport::Server::builder().add_service(AgentServiceServer::new(self));
        tokio::spawn(server.serve_with_incoming(incoming));
        address
    }
}

#[tonic::async_trait]
impl AgentService for Relay {
    type FollowStream = BoxStream<'static, Result<FollowResponse, Status>>;

    type AttachStream = Self::FollowStream;

    async fn attach(
        &self,
        request: Request<Streaming<AgentCall>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        let change = |bytes: &usize| {
            Ok(FollowResponse {
                documents: vec![vec![0; *bytes].into()],
                position: Some(Position::default()),
                ..FollowResponse::default()
            })
        };
        let changes: Vec<_> = self.0.iter().map(change).collect();
        // The first call opens the stream, and the others ask for proofs.
        let answers = request.into_inner().skip(1).map(|call| {
            let answer =
                AgentAnswer { id: call?.id, proof: Some(ProveResponse::default()), ..Default::default() };
            Ok(FollowResponse { answer: Some(answer), ..FollowResponse::default() })
        });
        Ok(Response::new(stream::iter(changes).chain(answers).boxed()))
    }

    async fn follow(&self, _: Request<FollowRequest>) -> Result<Response<Self::FollowStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn offer_documents(
        &self,
        _: Request<OfferDocumentsRequest>,
    ) -> Result<Response<OfferDocumentsResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn prove(&self, _: Request<ProveRequest>) -> Result<Response<ProveResponse>, Status> {
        Ok(Response::new(ProveResponse::default()))
    }

    async fn report_clients(
        &self,
        _: Request<ReportClientsRequest>,
    ) -> Result<Response<ReportClientsResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn send_events(
        &self,
        _: Request<SendEventsRequest>,
    ) -> Result<Response<SendEventsResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}
