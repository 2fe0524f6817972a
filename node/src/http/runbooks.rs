//! Serves the operations pages on the admin listener, so that alerts have an address to link to.

use axum::extract::Path;
use axum::http::StatusCode;

/// The file name and text of each guide, operations page and runbook, embedded by `build.rs`.
pub static PAGES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/pages.rs"));

pub(super) async fn page(Path(page): Path<String>) -> (StatusCode, &'static str) {
    match PAGES.iter().find(|(name, _)| *name == page) {
        Some((_, text)) => (StatusCode::OK, text),
        None => (StatusCode::NOT_FOUND, "this page does not exist: `meridian help topics` lists the pages\n"),
    }
}
