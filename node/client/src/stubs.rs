//! The gRPC stubs of an open connection.

use meridian_proto::admin::admin_service_client::AdminServiceClient;
use meridian_proto::admin_v2::admin_service_client::AdminServiceClient as AdminV2Client;
use meridian_proto::admin_v2::sign_in_service_client::SignInServiceClient;
use meridian_proto::codec::Prost;
use meridian_proto::config::config_service_client::ConfigServiceClient;
use meridian_proto::config::{WatchConfigRequest, WatchConfigUpdate};
use meridian_proto::formats::CLIENT_REGION_METADATA;
use meridian_proto::relay::agent_service_client::AgentServiceClient;
use meridian_proto::relay::relay_service_client::RelayServiceClient;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Request, Response, Status, Streaming};

use crate::channel::Channel;
use crate::forward::{FORWARD_TO, FORWARDED_FOR};
use crate::peer::Connection;

/// A document has at most 25.3 MB, and a page of 1,000 releases with 1 KB messages has 2 MB.
pub(crate) const MAX_MESSAGE_BYTES: usize = 32 << 20;

/// A connection, with the headers for each request on it.
#[derive(Clone)]
pub(crate) struct Stubs {
    pub(crate) connection: Connection,
    pub(crate) authorization: Option<MetadataValue<Ascii>>,
    pub(crate) traceparent: Option<MetadataValue<Ascii>>,
    pub(crate) region: Option<MetadataValue<Ascii>>,
    pub(crate) forward_to: Option<MetadataValue<Ascii>>,
    pub(crate) forwarded_for: Option<MetadataValue<Ascii>>,
}

impl Stubs {
    pub(crate) fn admin(self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.connection.channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub(crate) fn admin_v2(self) -> AdminV2Client<Channel> {
        AdminV2Client::new(self.connection.channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub(crate) fn sign_in(self) -> SignInServiceClient<Channel> {
        SignInServiceClient::new(self.connection.channel)
    }

    pub(crate) fn config(self) -> ConfigServiceClient<Channel> {
        ConfigServiceClient::new(self.connection.channel)
            .accept_compressed(CompressionEncoding::Zstd)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Like the generated call, but decodes the node's requests for reports too.
    pub(crate) async fn watch_config(
        self,
        request: Request<WatchConfigRequest>,
    ) -> Result<Response<Streaming<WatchConfigUpdate>>, Status> {
        let mut grpc = Grpc::new(self.connection.channel)
            .accept_compressed(CompressionEncoding::Zstd)
            .max_decoding_message_size(MAX_MESSAGE_BYTES);
        grpc.ready().await.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
        let path = PathAndQuery::from_static("/meridian.config.v1.ConfigService/WatchConfig");
        grpc.server_streaming(request, path, Prost::default()).await
    }

    pub(crate) fn relay(self) -> RelayServiceClient<Channel> {
        RelayServiceClient::new(self.connection.channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub(crate) fn agent(self) -> AgentServiceClient<Channel> {
        AgentServiceClient::new(self.connection.channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
    }

    pub(crate) fn request<M>(&self, message: M) -> Request<M> {
        let mut request = Request::new(message);
        for (name, value) in [
            ("authorization", &self.authorization),
            ("traceparent", &self.traceparent),
            (CLIENT_REGION_METADATA, &self.region),
            (FORWARD_TO, &self.forward_to),
            (FORWARDED_FOR, &self.forwarded_for),
        ] {
            if let Some(value) = value {
                request.metadata_mut().insert(name, value.clone());
            }
        }
        request
    }
}

/// A response stream that keeps its channel alive. Without a channel the transport considers the connection
/// idle and stops pinging, so a silent link would hang the stream forever.
#[derive(Debug)]
pub(crate) struct Messages<T> {
    stream: Streaming<T>,
    _connection: Channel,
}

impl<T> Messages<T> {
    pub(crate) fn new(stream: Streaming<T>, connection: Channel) -> Self {
        Self { stream, _connection: connection }
    }

    pub(crate) async fn next(&mut self) -> Result<Option<T>, Status> {
        self.stream.message().await
    }
}
