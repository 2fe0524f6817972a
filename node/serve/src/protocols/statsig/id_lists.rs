//! Statsig's ID lists: an index of an environment's lists, and the download of a list's file from an offset.
//!
//! A file has a line `+HASH` or `-HASH` for each entry. It is never compressed, because older SDKs add
//! `content-length` to their offset.
//!
//! `statsig-node` sends no key with a download, so the index gives signed URLs. The signature is made with the
//! stored hash of the SDK key. Every member and edge can therefore check it, and it ends with the key.

use std::convert::Infallible;
use std::time::Duration;

use aws_lc_rs::hmac;
use axum::Json;
use axum::body::Body;
use axum::http::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, HOST, RANGE};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use futures::TryFutureExt as _;
use meridian_model::id_list::{ENTRY_BYTES, IdList, IdListRef};
use meridian_model::state::Directory;
use meridian_model::{KeyHash, KeyKind};
use meridian_ratelimit::request::Purpose;
use serde_json::{Map, json};

use super::http::admit;
use crate::auth::{Holder, Reason};
use crate::http::routes::{Methods, Route, Waits};
use crate::http::{Call, Refusal};
use crate::reads::access::Reader;

/// A sign, a hash in base64, and a line feed.
const LINE_BYTES: u64 = 10;

/// Every file begins with this entry, which has no effect. `statsig` for Python keeps its old ids if a new file
/// is empty.
const FIRST_ENTRY: &[u8; ENTRY_BYTES] = b"-\0\0\0\0\0\0";

/// Several round trips to the leader.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// `no-transform` forbids proxies to compress.
const UNCACHED: &str = "private, no-store, no-transform";

pub(super) const fn index_at(path: &'static str) -> Route {
    Route {
        path,
        methods: Methods::GetOrPost,
        waits: Waits::Never,
        name: "get_id_lists",
        answer: |call, _| Box::pin(index(call)),
    }
}

pub(super) const DOWNLOAD: Route = Route {
    path: "/v1/download_id_list_file/{name}/{file_id}/{key_id}/{signature}",
    methods: Methods::Get,
    waits: Waits::Never,
    name: "download_id_list_file",
    // `statsig-node` ignores the status, and drops its list if a response has a `content-length` and no entries.
    answer: |call, _| Box::pin(download(call).map_err(Refusal::without_length)),
};

async fn index(call: &Call<'_>) -> Result<Response, Refusal> {
    let reader = admit(call, Purpose::IdList).await?;
    let (key, (visible, _)) = (reader.holder.hash(), call.context.access.look_now(&reader, 0).await?);
    let mut index = Map::new();
    let lists = visible.directory().id_lists_of(&reader.environment);
    for (at, list) in lists.filter(|(at, _)| visible.has_id_list(&at.name)) {
        let (base, name, file_id) =
            (base_url(call.head, call.context.is_tls)?, at.name.as_str(), list.file_id);
        let signature = hex::encode(hmac::sign(&signing_key(key), name.as_bytes()));
        let described = json!({
            "name": name,
            "size": size_bytes(list),
            "url": format!("{base}/v1/download_id_list_file/{name}/{file_id}/{}/{signature}", key.id()),
            "creationTime": list.file_created_at_ms,
            "fileID": file_id.to_string(),
        });
        index.insert(name.to_owned(), described);
    }
    Ok(([(CACHE_CONTROL, UNCACHED)], Json(index)).into_response())
}

/// The URL under which the client reached this listener. Trusting its headers is safe, because only that client
/// gets the result.
fn base_url(head: &Parts, is_tls: bool) -> Result<String, Refusal> {
    // Each proxy appends its value, so the first is the client's.
    let header = |name: &str| Some(head.headers.get(name)?.to_str().ok()?.split(',').next()?.trim());
    let scheme = header("x-forwarded-proto").unwrap_or(if is_tls { "https" } else { "http" });
    let authority = head.uri.authority().map(|authority| authority.as_str());
    let host = header("x-forwarded-host").or(authority).or(header(HOST.as_str())).unwrap_or_default();
    let prefix = header("x-forwarded-prefix").unwrap_or_default().trim_end_matches('/');
    let url = format!("{scheme}://{host}{prefix}");
    /// The index repeats the URL for each list.
    const MAX_BYTES: usize = 512;
    if url.len() > MAX_BYTES || url.parse::<Uri>().is_err() {
        let hint = "correct the headers host, x-forwarded-proto, x-forwarded-host and x-forwarded-prefix";
        return Err(Refusal::new(StatusCode::BAD_REQUEST, "the headers do not form this node's URL", hint));
    }
    Ok(url)
}

fn signing_key(key: &KeyHash) -> hmac::Key {
    hmac::Key::new(hmac::HMAC_SHA256, &key.0)
}

fn size_bytes(list: &IdList) -> u64 {
    (1 + list.file_entries) * LINE_BYTES
}

async fn download(call: &Call<'_>) -> Result<Response, Refusal> {
    let access = &call.context.access;
    access.health.answers_reads()?;
    let file_id = call.segment("file_id").parse().map_err(|_| invalid_url())?;
    let (reader, at) = verify(call, &access.replica.catalog().view().directory).ok_or_else(invalid_url)?;
    call.charge(&reader, Purpose::IdList).await?;

    let range = range_start(call.head);
    let start = range.unwrap_or(0);
    let look = || async {
        let (visible, _) = access.look_now(&reader, 0).await?;
        // The signature is not enough, because the holder of a key can sign any name.
        if !visible.has_id_list(&at.name) {
            let text = "no object of this key's targets names that list";
            return Err(Refusal::new(StatusCode::NOT_FOUND, text, ASK_INDEX));
        }
        tail(visible.directory(), &at, file_id, start)
    };
    if look().await.is_err() {
        // The index may come from a node that is ahead of this one.
        let _ = access.replica.barrier(CATCH_UP_TIMEOUT).await;
    }
    let project = &reader.environment.project;
    let ((entries, size), permit) =
        access.admission.deliver_newest(project, look, |(_, size)| size - start).await?;

    let mut cut = (start % LINE_BYTES) as usize;
    let text = entries.into_iter().map(move |entries| {
        // The body holds its share of the byte budget until it is sent.
        let _permit = &permit;
        Ok::<_, Infallible>(lines(&entries).slice(std::mem::take(&mut cut)..))
    });
    let response = (
        if range.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK },
        [(CONTENT_TYPE, "text/plain; charset=utf-8"), (CACHE_CONTROL, UNCACHED)],
        [(CONTENT_LENGTH, size - start)],
        range.map(|start| [(CONTENT_RANGE, format!("bytes {start}-{}/{size}", size - 1))]),
        Body::from_stream(futures::stream::iter(text)),
    );
    Ok(response.into_response())
}

/// The reader and the list that a signed path names.
fn verify(call: &Call<'_>, directory: &Directory) -> Option<(Reader, IdListRef)> {
    // The holder of a public key can sign too.
    let key = directory
        .key_by_id(call.segment("key_id").parse().ok()?)
        .filter(|key| key.kind != KeyKind::Public)?;
    let name = call.segment("name");
    let signature = hex::decode(&*call.segment("signature")).ok()?;
    hmac::verify(&signing_key(&key.hash), name.as_bytes(), &signature).ok()?;
    let at = IdListRef { environment: key.environment.clone(), name: name.parse().ok()? };
    Some((Reader::new(key.environment.clone(), Holder::Key(key.hash)), at))
}

/// Parses `bytes=N-`, the only range that SDKs send. HTTP allows a server to ignore the others.
fn range_start(head: &Parts) -> Option<u64> {
    head.headers.get(RANGE)?.to_str().ok()?.strip_prefix("bytes=")?.strip_suffix('-')?.parse().ok()
}

/// Returns the entries from the line that contains byte `start`, and the size of the whole file.
fn tail(
    directory: &Directory,
    at: &IdListRef,
    file_id: u64,
    start: u64,
) -> Result<(Vec<Bytes>, u64), Refusal> {
    let Some(list) = directory.id_list(at).filter(|list| list.file_id == file_id) else {
        let text =
            format_args!("this node does not have that file of {at}: the list was rewritten or deleted");
        return Err(Refusal::new(StatusCode::NOT_FOUND, text, ASK_INDEX));
    };
    let size = size_bytes(list);
    if start >= size {
        let text =
            format_args!("the range begins at byte {start}, and the file of {at} has {size} bytes here");
        return Err(Refusal::new(StatusCode::RANGE_NOT_SATISFIABLE, text, ASK_INDEX));
    }
    let mut entries = directory.id_list_file(at, (start / LINE_BYTES).saturating_sub(1));
    if start < LINE_BYTES {
        entries.insert(0, Bytes::from_static(FIRST_ENTRY));
    }
    Ok((entries, size))
}

fn lines(entries: &[u8]) -> Bytes {
    let line = |[sign, hash @ ..]: &[u8; ENTRY_BYTES]| {
        let mut line = [b'\n'; LINE_BYTES as usize];
        line[0] = *sign;
        BASE64_STANDARD.encode_slice(hash, &mut line[1..9]).expect("6 bytes are 8 characters");
        line
    };
    entries.as_chunks().0.iter().map(line).collect::<Vec<_>>().into_flattened().into()
}

const ASK_INDEX: &str = "ask /v1/get_id_lists for the current URL and size";

fn invalid_url() -> Refusal {
    let text = "this URL is not valid: it was altered, or its sdk key expired or was revoked";
    Refusal::new(StatusCode::FORBIDDEN, text, ASK_INDEX).counted_as(Reason::Unknown)
}
