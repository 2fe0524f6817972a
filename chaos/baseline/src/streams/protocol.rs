//! What differs between the protocols: how a stream opens, how a change is sent, and where its document is.

use anyhow::Context as _;
use meridian_load::call::{Method, framed};
use meridian_proto::config::{WatchConfigRequest, WatchConfigResponse};
use meridian_proto::documents::Format;
use meridian_proto::flagd::{SyncFlagsRequest, SyncFlagsResponse};
use meridian_proto::statsig::config_spec_request::ApiVersion;
use meridian_proto::statsig::{ConfigSpecRequest, ConfigSpecResponse};
use prost::Message as _;

use super::connection::Call;
use crate::etcd;

const STATSIG_STREAM: &str = "/statsig_forward_proxy.StatsigForwardProxy/StreamConfigSpec";
const FLAGD_STREAM: &str = "/flagd.sync.v1.FlagSyncService/SyncFlags";

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Protocol {
    Native,
    Statsig,
    Flagd,
    Etcd,
}

impl Protocol {
    pub(super) fn stream(self, name: &str, key: &str, offers_gzip: bool) -> Call {
        let (path, message) = match self {
            Self::Native => (Method::WATCH.path, framed(&WatchConfigRequest::default())),
            Self::Statsig => {
                let version = Some(ApiVersion::V2.into());
                let request = ConfigSpecRequest { sdk_key: key.to_owned(), version, ..Default::default() };
                (STATSIG_STREAM, framed(&request))
            }
            Self::Flagd => (FLAGD_STREAM, framed(&SyncFlagsRequest::default())),
            Self::Etcd => {
                let create = Some(etcd::WatchCreateRequest { key: name.to_owned() });
                (etcd::WATCH.path, framed(&etcd::WatchRequest { create }))
            }
        };
        let is_etcd = self == Self::Etcd;
        let token = (!is_etcd).then(|| key.to_owned());
        Call { path, token, offers_gzip, message, is_bidirectional: is_etcd }
    }

    pub(super) fn change(self, name: &str, token: &str, document: Vec<u8>) -> Call {
        let unary = |method: Method, token, message| Call {
            path: method.path,
            token,
            offers_gzip: false,
            message,
            is_bidirectional: false,
        };
        let format = match self {
            Self::Native => Format::Json,
            Self::Statsig => Format::Statsig,
            Self::Flagd => Format::Flagd,
            Self::Etcd => {
                let put = etcd::PutRequest { key: name.to_owned(), value: document.into() };
                return unary(etcd::PUT, None, framed(&put));
            }
        };
        let publish = crate::writes::publish(name.to_owned(), format, document.into());
        unary(Method::WRITE, Some(token.to_owned()), framed(&publish))
    }

    pub(super) fn document(self, message: &[u8]) -> anyhow::Result<String> {
        Ok(match self {
            Self::Native => String::from_utf8(WatchConfigResponse::decode(message)?.document.to_vec())?,
            Self::Statsig => ConfigSpecResponse::decode(message)?.spec,
            Self::Flagd => SyncFlagsResponse::decode(message)?.flag_configuration,
            Self::Etcd => {
                let event = etcd::WatchResponse::decode(message)?.events.pop();
                event.and_then(|event| event.entry).context("etcd's message has no value")?.value
            }
        })
    }
}
