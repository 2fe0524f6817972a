//! Serves the embedded files of the console, compressed and with ETags.
//!
//! A page names its scripts and styles below `files/BUILD/`, where `BUILD` is a digest of all files. A browser
//! keeps those for good, so a reload asks only for the page, and never mixes the modules of two versions.

use std::io::Write as _;
use std::sync::{LazyLock, OnceLock};

use axum::Router;
use axum::extract::Path;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE, ETAG, REFERRER_POLICY, VARY,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use meridian_model::Digest;
use meridian_serve::http::negotiation::{Preconditions, Tag};
use meridian_serve::render::coding::Coding;

use crate::http::gateway::CONNECTION_CLOSE;

/// The name and the text of each file in this folder, embedded by `build.rs`.
static EMBEDDED: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/console.rs"));

/// Forbids other origins, inline code, and turning text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'";

/// The one page of the application, and the addresses at which it shows its places.
const APPLICATION: &str = "console.html";
const PLACES: [&str; 5] = ["", "flags.html", "pending.html", "activity.html", "settings.html"];

const REVALIDATE: &str = "no-cache";
const KEEP: &str = "max-age=31536000, immutable";

static BUILD: LazyLock<String> = LazyLock::new(|| {
    let all: String = EMBEDDED.iter().flat_map(|(name, text)| [*name, *text]).collect();
    hex::encode(&Digest::of(all.as_bytes()).0[..8])
});

static FILES: LazyLock<Vec<File>> =
    LazyLock::new(|| EMBEDDED.iter().map(|(name, text)| File::new(name, text)).collect());

pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let of_build = |Path((build, name)): Path<(String, String)>, headers: HeaderMap| async move {
        // During an upgrade, a balancer sends a browser to nodes of both versions.
        serve(&name, if build == *BUILD { KEEP } else { REVALIDATE }, &headers)
    };
    let mut router = Router::new().route("/console/files/{build}/{*name}", get(of_build));
    let others = EMBEDDED.iter().filter(|(name, _)| *name != APPLICATION).map(|&(name, _)| (name, name));
    for (path, name) in PLACES.map(|place| (place, APPLICATION)).into_iter().chain(others) {
        let plain = move |headers: HeaderMap| async move { serve(name, REVALIDATE, &headers) };
        router = router.route(&format!("/console/{path}"), get(plain));
    }
    router
}

struct File {
    name: &'static str,
    media_type: &'static str,
    digest: Digest,
    plain: Bytes,
    gzip: OnceLock<Option<Bytes>>,
    zstd: OnceLock<Option<Bytes>>,
}

impl File {
    fn new(name: &'static str, text: &'static str) -> Self {
        let media_type = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/javascript; charset=utf-8",
        };
        let plain = if name.ends_with(".html") {
            Bytes::from(text.replace("\"files/BUILD/", &format!("\"files/{}/", *BUILD)))
        } else {
            Bytes::from(text)
        };
        let digest = Digest::of(&plain);
        Self { name, media_type, digest, plain, gzip: OnceLock::new(), zstd: OnceLock::new() }
    }

    /// Compresses once, on the thread of the listener, because a file has only a few kilobytes.
    fn coded(&self, coding: Coding) -> Option<Bytes> {
        let gzip = || {
            let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
            encoder.write_all(&self.plain).and_then(|()| encoder.finish()).ok().map(Bytes::from)
        };
        let zstd = || zstd::bulk::compress(&self.plain, 0).ok().map(Bytes::from);
        match coding {
            Coding::Identity => Some(self.plain.clone()),
            Coding::Gzip => self.gzip.get_or_init(gzip).clone(),
            Coding::Zstd => self.zstd.get_or_init(zstd).clone(),
        }
    }
}

fn serve(name: &str, cache_control: &'static str, asked: &HeaderMap) -> Response {
    let Some(file) = FILES.iter().find(|file| file.name == name) else {
        return (StatusCode::NOT_FOUND, [CONNECTION_CLOSE], "the console has no such file\n").into_response();
    };
    let headers = [
        (CONTENT_TYPE, file.media_type),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        (CACHE_CONTROL, cache_control),
        (VARY, "accept-encoding"),
        CONNECTION_CLOSE,
    ];
    let tag = |coding| [(ETAG, Tag { digest: file.digest, coding }.header())];
    let preconditions = Preconditions::from_headers(asked);
    let size_bytes = file.plain.len() as u64;
    if let Some(coding) = preconditions.find(&file.digest, size_bytes) {
        return (StatusCode::NOT_MODIFIED, headers, tag(coding)).into_response();
    }
    let chosen = preconditions.accepted().choose(size_bytes).filter(|coding| *coding != Coding::Identity);
    match chosen.and_then(|coding| Some((coding, file.coded(coding)?))) {
        Some((coding, body)) => {
            (headers, tag(coding), [(CONTENT_ENCODING, coding.name())], body).into_response()
        }
        None => (headers, tag(Coding::Identity), file.plain.clone()).into_response(),
    }
}
