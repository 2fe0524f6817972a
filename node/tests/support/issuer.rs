//! An issuer that signs any claims. It also stands in for the address at which GitHub gives a job its token.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _};
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{get, post};
use axum::{Json, Router};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

pub(crate) const AUDIENCE: &str = "meridian-test";
pub(crate) const SUBJECT: &str = "repo:acme/configs:ref:refs/heads/main";
pub(crate) const JOB_SECRET: &str = "secret-of-the-job";

/// Listens until it is dropped.
pub(crate) struct Issuer {
    pub(crate) signer: Arc<Signer>,
    pub(crate) address: SocketAddr,
    _runtime: Runtime,
}

#[derive(Default)]
pub(crate) struct Signer {
    pub(crate) url: String,
    /// The last one is published, under its index.
    keys: Mutex<Vec<EcdsaKeyPair>>,
    key_fetches: Mutex<usize>,
    pub(crate) redemptions: Mutex<usize>,
    /// A test holds this lock to make the endpoint slow.
    pub(crate) user_info: tokio::sync::Mutex<Value>,
}

pub(crate) fn now_s() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

pub(crate) fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub(crate) fn parameter(form: &str, name: &str) -> String {
    form_urlencoded::parse(form.as_bytes()).find(|(key, _)| key == name).unwrap().1.into_owned()
}

impl Issuer {
    pub(crate) fn start() -> Self {
        Self::named(|address| format!("http://{address}"))
    }

    /// `url` makes the claim `iss` from the address at which the issuer listens.
    pub(crate) fn named(url: impl FnOnce(SocketAddr) -> String) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = listener.local_addr().unwrap();
        let url = url(address);
        let metadata = json!({
            "issuer": url, "jwks_uri": format!("{url}/keys"),
            "authorization_endpoint": format!("{url}/authorize"), "token_endpoint": format!("{url}/token"),
            "userinfo_endpoint": format!("{url}/user-info"),
        });
        let signer = Arc::new(Signer { url, ..Signer::default() });
        signer.rotate();
        let router = Router::new()
            .route("/.well-known/openid-configuration", get(move || async move { Json(metadata) }))
            .route("/keys", get(keys))
            .route("/token", post(redeem))
            .route("/user-info", get(user_info))
            .route("/job", get(job))
            .with_state(signer.clone());
        runtime.spawn(async move { axum::serve(listener, router).await });
        Self { signer, address, _runtime: runtime }
    }
}

async fn keys(State(signer): State<Arc<Signer>>) -> Json<Value> {
    *signer.key_fetches.lock().unwrap() += 1;
    let point = signer.public_key();
    let (x, y) = (encode(&point[1..33]), encode(&point[33..]));
    Json(
        json!({ "keys": [{ "kty": "unheard-of" }, { "kty": "EC", "crv": "P-256", "kid": signer.key_id(), "x": x, "y": y }] }),
    )
}

/// Takes any code any number of times, and puts it into the token as the nonce.
async fn redeem(State(signer): State<Arc<Signer>>, form: String) -> Json<Value> {
    *signer.redemptions.lock().unwrap() += 1;
    let id_token = signer.token(&json!({ "nonce": parameter(&form, "code") }));
    Json(json!({ "id_token": id_token, "access_token": "of-the-test" }))
}

async fn user_info(State(signer): State<Arc<Signer>>) -> Json<Value> {
    Json(signer.user_info.lock().await.clone())
}

async fn job(
    State(signer): State<Arc<Signer>>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Result<Json<Value>, StatusCode> {
    if headers["authorization"] != format!("Bearer {JOB_SECRET}") {
        return Err(StatusCode::UNAUTHORIZED);
    }
    Ok(Json(json!({ "value": signer.token(&json!({ "aud": parameter(&query.unwrap(), "audience") })) })))
}

impl Signer {
    pub(crate) fn rotate(&self) {
        self.keys.lock().unwrap().push(EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap());
    }

    pub(crate) fn key_id(&self) -> String {
        self.keys.lock().unwrap().len().to_string()
    }

    pub(crate) fn public_key(&self) -> Vec<u8> {
        self.keys.lock().unwrap().last().unwrap().public_key().as_ref().to_vec()
    }

    pub(crate) fn key_fetches(&self) -> usize {
        *self.key_fetches.lock().unwrap()
    }

    /// The token of a push to the main branch of acme/configs, with other claims over it. `null` removes a claim.
    pub(crate) fn token(&self, other: &Value) -> String {
        self.sign(&self.unsigned(&json!({ "alg": "ES256", "kid": self.key_id() }), other))
    }

    pub(crate) fn unsigned(&self, header: &Value, other: &Value) -> String {
        let mut claims = json!({
            "iss": self.url, "aud": AUDIENCE, "iat": now_s(), "nbf": now_s(), "exp": now_s() + 600,
            "sub": SUBJECT, "repository": "acme/configs", "ref": "refs/heads/main",
        });
        let fields = claims.as_object_mut().unwrap();
        fields.extend(other.as_object().unwrap().clone());
        fields.retain(|_, value| !value.is_null());
        format!("{}.{}", encode(header.to_string()), encode(claims.to_string()))
    }

    pub(crate) fn sign(&self, unsigned: &str) -> String {
        let signature =
            self.keys.lock().unwrap().last().unwrap().sign(&SystemRandom::new(), unsigned.as_bytes());
        format!("{unsigned}.{}", encode(signature.unwrap()))
    }
}
