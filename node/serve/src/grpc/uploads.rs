//! Reads what [`Bodies`](super::Bodies) must know of a message before the message is decoded.

use std::io::Read as _;

use axum::http::{HeaderMap, HeaderName};
use meridian_model::EnvironmentRef;
use meridian_model::bounds::MAX_LARGE_DOCUMENT_BYTES;
use meridian_replication::platform::offload;
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::Status;

use crate::grpc::response::PREFIX_BYTES;
use crate::grpc::{MAX_DOCUMENT_UPLOAD_BYTES, status};

/// The calls that carry megabytes.
pub(super) const UPLOADS: &[&str] = &["Publish", "Write"];

pub(super) const ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");

/// A field of two bytes takes up to a hundred once it is decoded. Fits the ids of all keys of a list.
const MAX_FIELDS: usize = 1 << 16;

/// The numbers of `options` and `objects` in a `WriteRequest`, which have lists.
const LISTS_OF_WRITE: [u32; 2] = [5, 11];

/// The decoder allocates its window. This one spans the largest upload.
const MAX_WINDOW_LOG: u32 = 25;

/// The first fields of each query for a document.
#[derive(prost::Message)]
struct Named {
    #[prost(string, tag = "1")]
    project: String,
    #[prost(string, tag = "2")]
    environment: String,
}

pub(super) fn has_zstd(method: &str, headers: &HeaderMap) -> bool {
    UPLOADS.contains(&method) && headers.get(ENCODING).is_some_and(|name| name == "zstd")
}

pub(super) fn environment_of_query(message: &[u8]) -> Option<EnvironmentRef> {
    let named = Named::decode(message).ok()?;
    EnvironmentRef::parse(&named.project, &named.environment).ok()
}

pub(super) fn too_long(problem: &str) -> Status {
    Status::out_of_range(format!(
        "the message {problem}, and a document has {MAX_LARGE_DOCUMENT_BYTES} bytes at most: split it over several \
         environments"
    ))
}

/// Decompresses a message off the async threads. Both forms begin with their prefix. The work holds `reservation`, because it
/// outlasts a cancelled call.
pub(super) async fn unpack<R: Send + 'static>(
    packed: Vec<u8>,
    reservation: R,
) -> Result<(Vec<u8>, R), Status> {
    let work = move || {
        let damaged = |error| Status::invalid_argument(format!("the message does not decompress: {error}"));
        let mut decoder = zstd::Decoder::with_buffer(&packed[PREFIX_BYTES..]).map_err(damaged)?;
        decoder.window_log_max(MAX_WINDOW_LOG).map_err(damaged)?;
        let mut plain = vec![0; PREFIX_BYTES];
        plain.reserve_exact(MAX_DOCUMENT_UPLOAD_BYTES + 1);
        let length =
            decoder.take(MAX_DOCUMENT_UPLOAD_BYTES as u64 + 1).read_to_end(&mut plain).map_err(damaged)?;
        if length > MAX_DOCUMENT_UPLOAD_BYTES {
            return Err(too_long(&format!("expands to more than {MAX_DOCUMENT_UPLOAD_BYTES} bytes")));
        }
        plain[1..PREFIX_BYTES].copy_from_slice(&(length as u32).to_be_bytes());
        Ok((plain, reservation))
    };
    offload(work).await.map_err(|_| status::stopping())?
}

pub(super) fn check_fields(method: &str, message: &[u8]) -> Result<(), Status> {
    let lists: &[u32] = if method == "Write" { &LISTS_OF_WRITE } else { &[] };
    if message.len() > MAX_FIELDS && count_fields(message, lists) > MAX_FIELDS {
        return Err(Status::out_of_range(format!("the message has more than {MAX_FIELDS} items: split it")));
    }
    Ok(())
}

/// Counts the fields inside `nested` too. Stops past [`MAX_FIELDS`], and at malformed bytes, which the decoder refuses.
fn count_fields(mut message: &[u8], nested: &[u32]) -> usize {
    let mut count = 0;
    while count <= MAX_FIELDS
        && let Ok((tag, wire_type)) = decode_key(&mut message)
    {
        let mut value = message;
        if skip_field(wire_type, tag, &mut message, DecodeContext::default()).is_err() {
            break;
        }
        count += 1;
        if wire_type == WireType::LengthDelimited
            && nested.contains(&tag)
            && decode_varint(&mut value).is_ok()
        {
            count += count_fields(&value[..value.len() - message.len()], &[]);
        }
    }
    count
}
