//! The routes and cookies of a sign-in to the console.
//!
//! A cookie counts only beside the header [`FROM_THE_PAGE`]. A page of another origin cannot send that header,
//! because these listeners allow no cross-origin request.

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use axum::routing::{get, post};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use meridian_model::Role;
use reqwest::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;
use tonic::Status;

use super::gateway::{self, Source, refused};
use crate::console::Console;
use crate::console::sign_in::{Attempt, Finished, Started, not_this_attempt};

const FROM_THE_PAGE: &str = "meridian-console";

/// The operator token. Scripts cannot read it.
const SESSION: &str = "meridian-session";

/// Tells the page's script that there is a session. Its value is the path of the cookies.
const SIGNED_IN: &str = "meridian-signed-in";

const ATTEMPT: &str = "meridian-sign-in";

/// The time for a password and a second factor.
const ATTEMPT_VALID_FOR_S: u64 = 600;

/// Fits an address, or a code.
const MAX_BODY_BYTES: usize = 8 << 10;

pub(super) fn routes() -> Router<Source> {
    Router::new()
        .route("/console/issuers", get(issuers))
        .route("/console/sign-in", post(start))
        .route("/console/signed-in", post(finish))
        .route("/console/sign-out", post(sign_out))
}

/// Lets a session stand for the header `authorization`. A pasted token wins.
pub(super) async fn use_session(mut request: Request) -> Request {
    let token = cookie(request.headers(), SESSION);
    if let Some(value) = token.and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok()) {
        request.headers_mut().entry(AUTHORIZATION).or_insert(value);
    }
    request
}

async fn issuers(State(source): State<Source>, request: Request) -> Response {
    let served = source.serve_without_token(request, |console, _, _| async move {
        let mut issuers = console.issuers()?;
        issuers["quorum_lost"] = console.admin().lost_quorum().is_some().into();
        gateway::respond(move || issuers).await
    });
    served.await
}

async fn start(State(source): State<Source>, request: Request) -> Response {
    #[derive(Deserialize)]
    struct Asked {
        issuer: String,
        page: String,
    }
    let served = source.serve_without_token(request, |console, head, body| async move {
        let Asked { issuer, page } = read(&head, body).await?;
        let Started { attempt, console, location } =
            console.start_sign_in(issuer, page, &head.extensions).await?;
        let mut response = gateway::respond(move || json!({ "location": location.as_str() })).await?;
        let attempt = BASE64_URL_SAFE_NO_PAD.encode(json!(attempt).to_string());
        Jar::of(&console).set(&mut response, ATTEMPT, &attempt, ATTEMPT_VALID_FOR_S);
        Ok(response)
    });
    served.await
}

async fn finish(State(source): State<Source>, request: Request) -> Response {
    async fn call(console: Console, head: Parts, body: Body) -> Result<Response, Status> {
        let returned = read(&head, body).await?;
        let attempt =
            cookie(&head.headers, ATTEMPT).and_then(|text| BASE64_URL_SAFE_NO_PAD.decode(text).ok());
        let attempt = attempt.and_then(|json| serde_json::from_slice::<Attempt>(&json).ok());
        let attempt = attempt.ok_or_else(not_this_attempt)?;
        let Finished { console, token, valid_for_ms } =
            console.finish_sign_in(&attempt, returned, &head.extensions).await?;
        let mut response = gateway::respond(move || json!({ "location": attempt.page })).await?;
        let (jar, valid_for_s) = (Jar::of(&console), valid_for_ms / 1_000);
        jar.set(&mut response, ATTEMPT, "", 0);
        jar.set(&mut response, SESSION, token.expose(), valid_for_s);
        jar.set(&mut response, SIGNED_IN, jar.path, valid_for_s);
        Ok(response)
    }
    source.serve_without_token(request, call).await
}

/// Removes the cookies even if the cluster cannot end the token, because the person may be leaving a shared machine.
async fn sign_out(State(source): State<Source>, request: Request) -> Response {
    let Some(path) = cookie(request.headers(), SIGNED_IN).map(str::to_owned) else {
        return refused(&Status::unauthenticated("this browser is not signed in"));
    };
    let served = source.serve(request, Role::Reader, None, |session, _| async move {
        session.sign_out().await?;
        gateway::respond(|| json!({})).await
    });
    let mut response = served.await;
    for name in [SESSION, SIGNED_IN] {
        Jar { path: &path, is_secure: false }.set(&mut response, name, "", 0);
    }
    response
}

async fn read<T: DeserializeOwned + Send + 'static>(head: &Parts, body: Body) -> Result<T, Status> {
    if !is_from_the_page(&head.headers) {
        return Err(Status::permission_denied("only the console's own page may sign in"));
    }
    gateway::read(body, MAX_BODY_BYTES, |bytes| serde_json::from_slice(bytes)).await
}

/// The browser's own word counts too, because a proxy may allow cross-origin requests.
fn is_from_the_page(headers: &HeaderMap) -> bool {
    headers.contains_key(FROM_THE_PAGE)
        && headers.get("sec-fetch-site").is_none_or(|site| site == "same-origin")
}

/// The first cookie of this name, which is the one with the longest path.
fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    if !is_from_the_page(headers) {
        return None;
    }
    // Another application of the host may have set a cookie that is not ASCII.
    let pairs =
        headers.get_all(COOKIE).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let mut pairs = pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='));
    pairs.find(|(given, _)| *given == name).map(|(_, value)| value)
}

/// Where the browser sends the cookies: to the console, and not to the other applications behind a proxy.
struct Jar<'a> {
    path: &'a str,
    is_secure: bool,
}

impl<'a> Jar<'a> {
    fn of(console: &'a Url) -> Self {
        Self { path: console.path(), is_secure: console.scheme() == "https" }
    }

    fn set(&self, response: &mut Response, name: &str, value: &str, valid_for_s: u64) {
        let secure = if self.is_secure { "; Secure" } else { "" };
        let hidden = if name == SIGNED_IN { "" } else { "; HttpOnly" };
        let line = format!(
            "{name}={value}; Path={}; Max-Age={valid_for_s}; SameSite=Strict{secure}{hidden}",
            self.path
        );
        if let Ok(line) = HeaderValue::try_from(line) {
            response.headers_mut().append(SET_COOKIE, line);
        }
    }
}
