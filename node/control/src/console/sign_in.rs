//! Signs a browser in by OpenID Connect's code flow with PKCE.
//!
//! The browser keeps the secrets of its [`Attempt`] in a cookie. A node keeps nothing, so another node may finish
//! the attempt, and requests without a token take no memory.

use std::sync::Arc;
use std::time::Duration;

use axum::http::Extensions;
use meridian_api::provider::{self, ProviderError, Tokens};
use meridian_api::secret::{self, Kind};
use meridian_client::Secret;
use meridian_model::KeyHash;
use meridian_model::issuer::{Issuer, People};
use meridian_proto::admin_v2::SignInRequest;
use meridian_proto::reason;
use meridian_serve::auth;
use reqwest::Url;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};
use uuid::Uuid;

use super::{Console, forward};
use crate::identity::{self, IdentityError};
use crate::status;

/// People sign in one by one, and an exchange takes a fraction of a second.
pub(super) const MAX_CODE_EXCHANGES: usize = 8;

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
    state: String,
    nonce: String,
    verifier: String,
}

/// The parameters with which the issuer sends the browser back.
#[derive(Deserialize)]
pub(crate) struct Return {
    state: String,
    code: String,
    iss: Option<String>,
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
struct RelyingParty {
    issuer: Arc<Issuer>,
    scope: String,
    console: Url,
}

impl RelyingParty {
    fn redirect_uri(&self) -> String {
        provider::redirect_uri(self.console.as_str())
    }
}

impl Console {
    /// The names of the issuers that have a console.
    pub(crate) fn issuers(&self) -> Result<Value, Status> {
        let view = self.0.admin.public_view()?;
        let has_console = |issuer: &Issuer| issuer.people.as_ref().is_some_and(|it| !it.consoles.is_empty());
        let issuers = view.directory.issuers().filter(|(_, issuer)| has_console(issuer));
        Ok(json!({ "issuers": Vec::from_iter(issuers.map(|(name, _)| name.as_str())) }))
    }

    pub(crate) async fn start_sign_in(
        &self,
        issuer: String,
        page: String,
        from: &Extensions,
    ) -> Result<Started, Status> {
        self.check_origin(from)?;
        let party = self.relying_party(&issuer, &page)?;
        let published =
            patiently(|| async { Ok(self.0.admin.shared.issuers.published(&party.issuer.url).await?) })
                .await?;
        let endpoint =
            published.provider.needs(&published.metadata.authorization_endpoint, "sign-in for people");
        let mut location = endpoint.and_then(|url| published.provider.endpoint(url)).map_err(of_provider)?;
        let random = || provider::random().map_err(no_randomness);
        let attempt = Attempt { issuer, page, state: random()?, nonce: random()?, verifier: random()? };
        location.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &party.issuer.audience),
            ("redirect_uri", &party.redirect_uri()),
            ("scope", &party.scope),
            ("state", &attempt.state),
            ("nonce", &attempt.nonce),
            ("code_challenge", &provider::challenge(&attempt.verifier)),
            ("code_challenge_method", "S256"),
        ]);
        Ok(Started { attempt, console: party.console, location })
    }

    pub(crate) async fn finish_sign_in(
        &self,
        attempt: &Attempt,
        returned: Return,
        from: &Extensions,
    ) -> Result<Finished, Status> {
        self.check_origin(from)?;
        let party = self.relying_party(&attempt.issuer, &attempt.page)?;
        if returned.state != attempt.state || returned.iss.is_some_and(|iss| iss != party.issuer.url) {
            return Err(not_this_attempt());
        }
        let identity_token = self.redeem(&party, attempt, &returned.code).await?;
        // The leader verifies the token.
        let claims = identity::unverified(&identity_token)?;
        if claims.text("nonce") != Some(&attempt.nonce) || claims.text("iss") != Some(&party.issuer.url) {
            return Err(not_this_attempt());
        }

        let token = secret::generate(Kind::SignIn).map_err(no_randomness)?;
        let mut request = SignInRequest::default();
        request.identity_token = identity_token;
        request.token = token.expose().to_owned();
        // The log decides an id once, so an attempt gives one token even if the issuer takes a code twice.
        let digest = Sha256::digest(&attempt.nonce);
        request.request_id = Uuid::from_bytes(std::array::from_fn(|index| digest[index])).to_string();
        self.exchange(request, from).await.map_err(|refusal| {
            if status::details(&refusal).reason == reason::REQUEST_ID_REUSED {
                not_this_attempt()
            } else {
                refusal
            }
        })?;
        self.until_known(&token).await;
        Ok(Finished { console: party.console, token, valid_for_ms: party.issuer.valid_for_ms })
    }

    /// Refuses a page outside of the issuer's consoles, because the browser returns there with a code.
    fn relying_party(&self, name: &str, page: &str) -> Result<RelyingParty, Status> {
        let view = self.0.admin.public_view()?;
        let issuer = name.parse().ok().and_then(|name| view.directory.issuer(&name));
        let Some((issuer, People { scopes, consoles })) =
            issuer.and_then(|it| Some((it, it.people.as_ref()?)))
        else {
            return Err(Status::not_found("the cluster has no such issuer for people: reload the page"));
        };
        // Parsing resolves `..`, as the browser would.
        let page = Url::parse(page)
            .ok()
            .filter(|_| page.len() <= MAX_PAGE_BYTES)
            .map(String::from)
            .unwrap_or_default();
        let console = consoles.iter().find(|console| page.starts_with(&format!("{console}console/")));
        let console = console.and_then(|console| console.parse().ok()).ok_or_else(|| {
            Status::invalid_argument(format!(
                "issuer {name} does not list this address of the console: open the usual one, or ask an administrator \
                 to add it with `meridian issuer set --console`"
            ))
        })?;
        Ok(RelyingParty { issuer: issuer.clone(), scope: provider::scope(scopes), console })
    }

    /// Exchanges the code for an identity token.
    async fn redeem(&self, party: &RelyingParty, attempt: &Attempt, code: &str) -> Result<String, Status> {
        let _slot = self
            .0
            .code_exchanges
            .try_acquire()
            .map_err(|_| status::busy("too many sign-ins are under way"))?;
        let published =
            patiently(|| async { Ok(self.0.admin.shared.issuers.published(&party.issuer.url).await?) })
                .await?;
        let endpoint = published.provider.needs(&published.metadata.token_endpoint, "sign-in for people");
        let form = [
            ("grant_type", "authorization_code"),
            ("code", code),
            ("client_id", &party.issuer.audience),
            ("redirect_uri", &party.redirect_uri()),
            ("code_verifier", &attempt.verifier),
        ];
        let tokens = published.provider.post::<Tokens>(endpoint.map_err(of_provider)?, &form).await;
        Ok(tokens.map_err(of_provider)?.id_token)
    }

    async fn exchange(&self, request: SignInRequest, from: &Extensions) -> Result<(), Status> {
        let admin = &self.0.admin;
        if admin.handle().check_leader().is_ok() {
            return patiently(|| admin.exchange(request.clone(), auth::origin(from))).await.map(drop);
        }
        let leader = forward::client(admin.handle(), self.0.tls.clone(), None).await?;
        forward::call(leader.sign_in(request)).await.map(drop)
    }

    /// A follower learns of the token after the leader has answered, and the page's next request comes at once.
    async fn until_known(&self, token: &Secret) {
        const POLL_INTERVAL: Duration = Duration::from_millis(20);
        let (hash, began) = (KeyHash::of(token.expose()), Instant::now());
        while self.0.admin.shared.access.auth.operator(&hash).is_none() && began.elapsed() < PATIENCE {
            sleep(POLL_INTERVAL).await;
        }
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
    Status::unauthenticated("this sign-in was used already, took too long, or began elsewhere: sign in again")
}

fn of_provider(error: ProviderError) -> Status {
    match error {
        ProviderError::Refused { .. } => Status::unauthenticated(error.to_string()),
        _ => IdentityError::Provider(error).into(),
    }
}

fn no_randomness(error: getrandom::Error) -> Status {
    Status::unavailable(format!("this node has no source of randomness: {error}"))
}
