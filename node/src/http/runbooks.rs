//! Serves the built-in manual on the admin listener, so that alerts have an address to link to.

use std::path::PathBuf;

use axum::Router;
use axum::extract::Path;
use axum::http::header::{ACCEPT, VARY};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;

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

/// Finds a page by its name, such as `doctor` or `docs/operations/doctor.md`.
pub fn find(path: &str) -> Option<&'static Page> {
    let path = PathBuf::from(path).with_extension("md");
    let name = path.file_name()?;
    PAGES.iter().find(|page| name.eq_ignore_ascii_case(page.name))
}

pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let first_page = || async { Redirect::to("troubleshooting.md") };
    Router::new().route("/runbooks/", get(first_page)).route("/runbooks/{page}", get(page))
}

/// Sends a browser to the console's page, which renders the Markdown that other clients get.
async fn page(Path(page): Path<String>, headers: HeaderMap) -> Response {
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
