//! Servers that repeat a node's response without keys, limits or metrics: the cost of the libraries alone.

use std::convert::Infallible;
use std::future::ready;
use std::io::Write as _;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use http::{HeaderMap, HeaderName, HeaderValue, header};
use http_body_util::StreamBody;
use hyper::body::Frame;
use hyper_util::rt::{TokioExecutor, TokioIo};
use meridian_load::call::framed;
use meridian_proto::admin::{CreateProjectResponse, Project};
use meridian_proto::admin_v2::write_request::What;
use meridian_proto::admin_v2::{WriteRequest, WriteResponse};
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{GetConfigRequest, GetConfigResponse};
use prost::Message;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::service::Routes;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic_prost::ProstCodec;
use tower::service_fn;

/// Fetch a config from a node, print a listening address, and serve that response there
#[derive(clap::Args)]
pub(crate) struct Args {
    kind: Kind,
    node: SocketAddr,
    key: String,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Kind {
    /// tonic and prost, encoding each response as generated code does
    Tonic,
    /// tonic with one shared, pre-encoded message
    Shared,
    /// The shared message from hyper alone; fetches only
    Hyper,
}

struct Bare {
    kind: Kind,
    response: GetConfigResponse,
    /// Fetches and watches have the same response on the wire.
    latest: watch::Sender<Bytes>,
}

pub(crate) async fn run(Args { kind, node, key }: Args) -> anyhow::Result<()> {
    let mut request = tonic::Request::new(GetConfigRequest::default());
    request.metadata_mut().insert("authorization", format!("Bearer {key}").parse()?);
    let mut node = ConfigServiceClient::connect(format!("http://{node}")).await?;
    let response = node.get_config(request).await?.into_inner();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    writeln!(std::io::stdout(), "{}", listener.local_addr()?)?;
    if kind == Kind::Hyper {
        return serve_with_hyper(listener, framed(&response)).await;
    }
    let bare = Arc::new(Bare { kind, latest: watch::Sender::new(framed(&response)), response });
    let service = service_fn(move |request: http::Request<_>| bare.clone().respond(request.map(Body::new)));
    // Requests pass tonic's router, as they do for a service added with `add_service`.
    let routes = Routes::default().into_axum_router().route_service("/{*method}", service);
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    Ok(Server::builder().add_routes(routes.into()).serve_with_incoming(incoming).await?)
}

async fn serve_with_hyper(listener: TcpListener, message: Bytes) -> anyhow::Result<()> {
    let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
    let respond = move |_| ready(Ok::<_, Infallible>(streamed(stream::iter([message.clone()]))));
    let service = hyper::service::service_fn(respond);
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        tokio::spawn(server.serve_connection(TokioIo::new(socket), service.clone()));
    }
}

impl Bare {
    async fn respond(
        self: Arc<Self>,
        request: http::Request<Body>,
    ) -> Result<http::Response<Body>, Infallible> {
        Ok(match (request.uri().path().rsplit('/').next(), self.kind) {
            (Some("GetConfig"), Kind::Tonic) => {
                unary(request, |_: GetConfigRequest| self.response.clone()).await
            }
            (Some("GetConfig"), _) => streamed(stream::iter([self.latest.borrow().clone()])),
            (Some("WatchConfig"), _) => {
                let mut latest = self.latest.subscribe();
                latest.mark_changed();
                streamed(stream::unfold(latest, |mut latest| async move {
                    latest.changed().await.ok()?;
                    let message = latest.borrow_and_update().clone();
                    Some((message, latest))
                }))
            }
            (Some("Write"), _) => {
                let publish = |write: WriteRequest| {
                    if let Some(What::Document(document)) = write.what {
                        let response =
                            GetConfigResponse { document: document.content, ..self.response.clone() };
                        self.latest.send_replace(framed(&response));
                    }
                    WriteResponse::default()
                };
                unary(request, publish).await
            }
            // An empty field 1 satisfies all other admin calls of `meridian bench watch`.
            _ => unary(request, |()| CreateProjectResponse { project: Some(Project::default()) }).await,
        })
    }
}

async fn unary<In: Message + Default + 'static, Out: Message + 'static>(
    request: http::Request<Body>,
    handle: impl Fn(In) -> Out,
) -> http::Response<Body> {
    let service = service_fn(|request: tonic::Request<In>| ready(Ok(handle(request.into_inner()).into())));
    Grpc::new(ProstCodec::<Out, In>::default()).unary(service, request).await
}

/// Sends pre-encoded messages, then the status OK.
fn streamed(messages: impl Stream<Item = Bytes> + Send + 'static) -> http::Response<Body> {
    let ok = (HeaderName::from_static("grpc-status"), HeaderValue::from_static("0"));
    let frames = messages.map(Frame::data).chain(stream::iter([Frame::trailers(HeaderMap::from_iter([ok]))]));
    let mut response = http::Response::new(Body::new(StreamBody::new(frames.map(Ok::<_, Infallible>))));
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    response
}
