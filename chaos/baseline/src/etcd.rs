//! The fields of etcd's contract that a plain write and a watch of one key need.

use bytes::Bytes;
use meridian_load::call::Method;

pub(crate) const PUT: Method = Method { path: "/etcdserverpb.KV/Put", is_stream: false };
pub(crate) const WATCH: Method = Method { path: "/etcdserverpb.Watch/Watch", is_stream: true };

#[derive(prost::Message)]
pub(crate) struct PutRequest {
    #[prost(string, tag = "1")]
    pub(crate) key: String,
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) value: Bytes,
}

#[derive(prost::Message)]
pub(crate) struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    pub(crate) create: Option<WatchCreateRequest>,
}

#[derive(prost::Message)]
pub(crate) struct WatchCreateRequest {
    #[prost(string, tag = "1")]
    pub(crate) key: String,
}

#[derive(prost::Message)]
pub(crate) struct WatchResponse {
    #[prost(message, repeated, tag = "11")]
    pub(crate) events: Vec<Event>,
}

#[derive(prost::Message)]
pub(crate) struct Event {
    #[prost(message, optional, tag = "2")]
    pub(crate) entry: Option<KeyValue>,
}

#[derive(prost::Message)]
pub(crate) struct KeyValue {
    #[prost(string, tag = "5")]
    pub(crate) value: String,
}
