//! Signs a browser in by OpenID Connect's code flow with PKCE.
//!
//! The browser keeps the secrets of its [`Attempt`] in a cookie. A node keeps nothing, so another node may finish
//! the attempt, and requests without a token take no memory.

use std::time::Duration;

use axum::http::{Extensions, HeaderMap};
use meridian_api::provider::code_flow::{self, RelyingParty, Return, ReturnError, Secrets};
use meridian_api::secret::{self, Kind};
use meridian_client::Secret;
use meridian_model::issuer::{Issuer, People};
use meridian_proto::admin_v2::SignInRequest;
use meridian_proto::reason;
use meridian_serve::auth::Addresses;
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};
use uuid::Uuid;

use super::{Console, forward};
use crate::identity::IdentityError;
use crate::status;
use crate::writes::check_working_leader;

/// A cookie holds 4 KB, and base64 adds a third.
const MAX_PAGE_BYTES: usize = 2_000;

/// A browser cannot repeat a sign-in, so the node outlasts the pause between two fetches of keys.
const PATIENCE: Duration = Duration::from_secs(8);

const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// A sign-in between its start and the browser's return. The browser can change it, so nothing in it gives a right.
#[derive(Serialize, Deserialize)]
pub(crate) struct Attempt {
    issuer: String,
    /// Where the person was.
    pub(crate) page: String,
    #[serde(flatten)]
    secrets: Secrets,
}

pub(crate) struct Started {
    pub(crate) attempt: Attempt,
    pub(crate) console: Url,
    /// The issuer's page.
    pub(crate) location: Url,
}

pub(crate) struct Finished {
    pub(crate) console: Url,
    pub(crate) token: Secret,
    pub(crate) valid_for_ms: u64,
}

/// An issuer of people, and its console that has a given page.
struct Site {
    party: RelyingParty,
    console: Url,
    valid_for_ms: u64,
}

impl Console {
    /// The names of the issuers that have a console.
    pub(crate) fn issuers(&self) -> Result<Value, Status> {
        let view = self.0.admin.public_view()?;
        let has_console = |issuer: &Issuer| issuer.people.as_ref().is_some_and(|it| !it.consoles.is_empty());
        let issuers = view.directory.issuers().filter(|(_, issuer)| has_console(issuer));
        Ok(json!({ "issuers": issuers.map(|(name, _)| name.as_str()).collect::<Vec<_>>() }))
    }

    pub(crate) async fn start_sign_in(
        &self,
        issuer: String,
        page: String,
        from: &Extensions,
    ) -> Result<Started, Status> {
        self.check_origin(from)?;
        let Site { party, console, .. } = self.site(&issuer, &page)?;
        let issuers = &self.0.admin.shared.identities.issuers;
        let published = patiently(|| async { Ok(issuers.published(&party.issuer_url).await?) }).await?;
        let secrets = Secrets::generate().map_err(no_randomness)?;
        let location = party
            .location(&published.provider, &published.metadata, &secrets)
            .map_err(IdentityError::from)?;
        Ok(Started { attempt: Attempt { issuer, page, secrets }, console, location })
    }

    pub(crate) async fn finish_sign_in(
        &self,
        attempt: &Attempt,
        returned: Return,
        from: &Extensions,
    ) -> Result<Finished, Status> {
        self.check_origin(from)?;
        let Site { party, console, valid_for_ms } = self.site(&attempt.issuer, &attempt.page)?;
        let code = party
            .code(&attempt.secrets, returned)
            .map_err(|error| Status::unauthenticated(error.to_string()))?;

        let token = secret::generate(Kind::SignIn).map_err(no_randomness)?;
        let mut request = SignInRequest::default();
        request.needs = code_flow::REVISION;
        request.token = token.expose().to_owned();
        // The log decides an id once, so an attempt gives one token even if the issuer takes a code twice.
        let digest = Sha256::digest(&code.nonce);
        request.request_id = Uuid::from_bytes(std::array::from_fn(|index| digest[index])).to_string();
        request.code = Some(code);
        self.exchange(request, from).await.map_err(|refusal| {
            if status::details(&refusal).reason == reason::REQUEST_ID_REUSED {
                not_this_attempt()
            } else {
                refusal
            }
        })?;
        Ok(Finished { console, token, valid_for_ms })
    }

    /// Refuses a page outside of the issuer's consoles, because the browser returns there with a code.
    fn site(&self, name: &str, page: &str) -> Result<Site, Status> {
        let view = self.0.admin.public_view()?;
        let issuer = name.parse().ok().and_then(|name| view.directory.issuer(&name));
        let Some((issuer, People { scopes, consoles })) =
            issuer.and_then(|it| Some((it, it.people.as_ref()?)))
        else {
            return Err(Status::not_found("the cluster has no such issuer for people: reload the page"));
        };
        // Parsing resolves `..`, as the browser would.
        let page = match Url::parse(page) {
            Ok(url) if page.len() <= MAX_PAGE_BYTES => url.into(),
            _ => String::new(),
        };
        let console = consoles.iter().find(|console| page.starts_with(&format!("{console}console/")));
        let console: Url = console.and_then(|console| console.parse().ok()).ok_or_else(|| {
            Status::invalid_argument(format!(
                "issuer {name} does not list this address of the console: open the usual one, or ask an administrator \
                 to add it with `meridian issuer set --console`"
            ))
        })?;
        let party = RelyingParty {
            issuer_name: name.to_owned(),
            issuer_url: issuer.url.clone(),
            client_id: issuer.audience.clone(),
            scopes: scopes.clone(),
            redirect_uri: code_flow::console_redirect_uri(console.as_str()),
        };
        Ok(Site { party, console, valid_for_ms: issuer.valid_for_ms })
    }

    async fn exchange(&self, request: SignInRequest, from: &Extensions) -> Result<(), Status> {
        let admin = &self.0.admin;
        let addresses = Addresses::of(&HeaderMap::new(), from);
        if check_working_leader(admin.handle()).is_ok() {
            return patiently(|| admin.exchange(request.clone(), addresses)).await.map(drop);
        }
        let leader = forward::client(admin, from, None).await?;
        forward::call(leader.sign_in(request)).await.map(drop)
    }
}

/// Repeats a call while the node is busy.
async fn patiently<T, F: Future<Output = Result<T, Status>>>(call: impl Fn() -> F) -> Result<T, Status> {
    let began = Instant::now();
    let is_busy = |status: &Status| {
        status.code() == Code::ResourceExhausted && status::details(status).reason.is_empty()
    };
    loop {
        match call().await {
            Err(status) if is_busy(&status) && began.elapsed() < PATIENCE => {}
            answer => return answer,
        }
        sleep(RETRY_PAUSE).await;
    }
}

pub(crate) fn not_this_attempt() -> Status {
    Status::unauthenticated(ReturnError::OtherAttempt.to_string())
}

fn no_randomness(error: getrandom::Error) -> Status {
    Status::unavailable(format!("this node has no source of randomness: {error}"))
}
