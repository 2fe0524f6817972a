//! The code flow for a native application (RFC 8252): the issuer sends the browser back to a port of this machine.

use std::io::IsTerminal as _;
use std::net::Ipv4Addr;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{RawQuery, State};
use axum::routing::get;
use meridian_api::provider::code_flow::{self, LOOPBACK_PATH, RelyingParty, Return, ReturnError, Secrets};
use meridian_client::proto::admin_v2::{AuthorizationCode, SignInRequest};
use reqwest::{StatusCode, Url};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::person::{Discovered, cannot_begin};
use crate::error::{CommandError, Kind};
use crate::output::Output;

/// The time for a password and a second factor.
const PATIENCE: Duration = Duration::from_secs(600);

/// For the last page to leave. A browser's spare connection would otherwise hold up the command.
const CLOSING: Duration = Duration::from_millis(500);

struct Attempt {
    party: RelyingParty,
    secrets: Secrets,
    outcome: mpsc::Sender<Result<AuthorizationCode, ReturnError>>,
}

pub(super) async fn authorize(
    at: Discovered,
    port: u16,
    output: Output,
) -> Result<SignInRequest, CommandError> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.map_err(|error| {
        CommandError::local(format!("cannot wait for the browser at port {port}: {error}"))
            .hint("end the other `meridian login`, or name another port that the issuer accepts with --browser=PORT")
    })?;
    let redirect_uri = code_flow::loopback_redirect_uri(listener.local_addr().map_err(cannot_begin)?.port());
    let party = RelyingParty {
        issuer_name: at.issuer.name,
        issuer_url: at.issuer.url,
        client_id: at.issuer.audience,
        scopes: at.issuer.scopes,
        redirect_uri: redirect_uri.clone(),
    };
    let secrets = Secrets::generate().map_err(cannot_begin)?;
    let location = party.location(&at.provider, &at.metadata, &secrets)?;

    let (outcome, mut outcomes) = mpsc::channel(1);
    let attempt = Arc::new(Attempt { party, secrets, outcome });
    let router = Router::new().route(LOOPBACK_PATH, get(take_return)).with_state(attempt);
    let (stop, stopped) = oneshot::channel::<()>();
    let server =
        axum::serve(listener, router).with_graceful_shutdown(async { stopped.await.unwrap_or_default() });
    let server = tokio::spawn(server.into_future());
    output.ask(
        &format!(
            "open this address in a browser on this machine, which returns to {redirect_uri}\n{location}"
        ),
        &serde_json::json!({ "confirm": { "url": location.as_str() } }),
    );
    open(&location);
    let outcome = timeout(PATIENCE, outcomes.recv()).await.unwrap_or_default();
    drop(stop);
    let _ = timeout(CLOSING, server).await;

    let outcome = outcome.ok_or_else(|| {
        CommandError::new(Kind::NotInTime, "the browser has not come back")
            .hint(format!("the client at the issuer needs the redirect URI {redirect_uri}"))
    })?;
    let mut request = SignInRequest::default();
    request.code = Some(outcome.map_err(|error| CommandError::new(Kind::NotAllowed, error.to_string()))?);
    Ok(request)
}

/// Answers in plain text. A request without this attempt's state ends nothing, because any page can send one.
async fn take_return(State(attempt): State<Arc<Attempt>>, RawQuery(query): RawQuery) -> (StatusCode, String) {
    let outcome = attempt.party.code(&attempt.secrets, Return::of_query(&query.unwrap_or_default()));
    let page = match &outcome {
        Ok(_) => {
            (StatusCode::OK, "Close this tab. The terminal shows the result of your sign-in.".to_owned())
        }
        Err(error) => (StatusCode::BAD_REQUEST, format!("You are not signed in: {error}")),
    };
    if !matches!(outcome, Err(ReturnError::OtherAttempt)) {
        // The first return counts.
        let _ = attempt.outcome.try_send(outcome);
    }
    page
}

/// Ignores a failure, because the person has the address.
fn open(location: &Url) {
    if std::io::stderr().is_terminal() {
        let mut opener = Command::new(if cfg!(target_os = "macos") { "open" } else { "xdg-open" });
        let _ = opener
            .arg(location.as_str())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
    }
}
