//! Serves the built-in manual on the admin listener, so that alerts have an address to link to.

use std::path::PathBuf;

use axum::extract::Path;
use axum::http::header::{ACCEPT, VARY};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};

/// A page of the manual.
#[derive(Debug)]
pub struct Page {
    /// Below `docs/`, such as `operations/alerts`.
    pub directory: &'static str,
    /// The file name, which no other page has.
    pub name: &'static str,
    pub text: &'static str,
}

/// The pages of the manual, embedded by `build.rs`.
pub static PAGES: &[Page] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));

/// The names of pages in earlier releases, and the pages that have their text now.
const MERGED: [(&str, &str); 18] = [
    ("benchmarks.md", "performance.md"),
    ("bundles.md", "client.md"),
    ("draining-and-rolling-restarts.md", "upgrading.md"),
    ("exit-codes-and-errors.md", "errors.md"),
    ("flagd-daemon.md", "flagd.md"),
    ("large-documents.md", "publishing.md"),
    ("measurements.md", "performance.md"),
    // Without a directory, this name means the reference.
    ("operations/metrics.md", "monitoring.md"),
    ("publish-checks.md", "publishing.md"),
    ("quick-start.md", "first-flag.md"),
    ("slo.md", "monitoring.md"),
    ("statsig-forward-proxy.md", "statsig.md"),
    ("statsig-legacy.md", "statsig.md"),
    ("statsig-on-device.md", "statsig.md"),
    ("stop-arrival.md", "stop.md"),
    ("telemetry.md", "monitoring.md"),
    ("tour.md", "first-flag.md"),
    ("upgrade-a-cluster.md", "upgrading.md"),
];

/// Finds a page by its present or former name, such as `doctor` or `docs/operations/doctor.md`.
pub fn find(path: &str) -> Option<&'static Page> {
    let path = PathBuf::from(path.to_lowercase()).with_extension("md");
    let name = match MERGED.iter().find(|(former, _)| path.ends_with(former)) {
        Some((_, present)) => *present,
        None => path.file_name()?.to_str()?,
    };
    PAGES.iter().find(|page| page.name.eq_ignore_ascii_case(name))
}

/// Sends a browser to the console's page, which renders the Markdown that other clients get.
pub(super) async fn page(Path(page): Path<String>, headers: HeaderMap) -> Response {
    let Some(Page { name, text, .. }) = find(&page) else {
        let text = "this page does not exist: `meridian help topics` lists the pages\n";
        return (StatusCode::NOT_FOUND, text).into_response();
    };
    let vary = [(VARY, "accept")];
    if is_browser(&headers) {
        (vary, Redirect::to(&format!("../console/runbook.html?page={name}"))).into_response()
    } else {
        (vary, *text).into_response()
    }
}

pub(super) fn is_browser(headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT).and_then(|accepted| accepted.to_str().ok());
    accepted.is_some_and(|accepted| accepted.contains("text/html"))
}
