//! Signed config bundles: `GET /v1/projects/{project}/environments/{environment}/bundle`.
//!
//! The request is forwarded to `…/config` and the response is signed, so both routes have the same
//! authorization, limits and metrics. During a rollout the version before it is signed, because an image
//! would carry the untested one into all regions.

use std::path::PathBuf;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::header::{ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, IF_NONE_MATCH};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use http_body_util::BodyExt as _;
use meridian_client::Config;
use meridian_client::bundle::Bundle;
use meridian_model::{EnvironmentRef, Release};
use meridian_proto::config::Freshness;

use super::routes::Routes;
use super::{Refusal, only_get};
use crate::admission::{Entry, MeteredBody};
use crate::grpc::wire;
use crate::listener::Origin;
use crate::reads::access::Access;
use crate::tls::{FileError, signing};

#[derive(Clone)]
pub struct Source {
    /// Serves `…/config`.
    pub configs: Routes,
    pub access: Arc<Access>,
    pub key_file: Option<PathBuf>,
    pub cluster_id: String,
}

pub fn routes() -> Router<Source> {
    Router::new()
        .route("/v1/projects/{project}/environments/{environment}/bundle", get(answer).fallback(only_get))
}

async fn answer(
    State(source): State<Source>,
    path: Result<Path<(String, String)>, PathRejection>,
    Extension(from): Extension<Origin>,
    Extension(entry): Extension<Arc<Entry>>,
    head: Parts,
) -> Response {
    let named =
        path.ok().and_then(|Path((project, environment))| EnvironmentRef::parse(&project, &environment).ok());
    let answer = match named {
        Some(at) => source.answer(&at, from, &entry, head).await,
        None => Err(no_environment()),
    };
    answer.unwrap_or_else(IntoResponse::into_response)
}

impl Source {
    async fn answer(
        &self,
        at: &EnvironmentRef,
        from: Origin,
        entry: &Entry,
        mut head: Parts,
    ) -> Result<Response, Refusal> {
        let key_file = self.key_file.clone().ok_or_else(no_key)?;
        head.method = Method::GET;
        // A bundle needs the whole, uncompressed document.
        head.headers.remove(IF_NONE_MATCH);
        head.headers.remove(ACCEPT_ENCODING);
        let mut config = self.forward(from, entry, &mut head, at, "config").await?;
        let stamp = config.headers().clone();
        let number = |name| number(&stamp, name);
        let catalog = self.access.replica.catalog();
        let view = catalog.view();
        let staged = view.directory.environment(at).and_then(|environment| environment.staged);
        let served = view.served(at).map_or(0, |served| served.release.version);
        let version = staged.map_or(served, |staged| staged.from);
        if config.status() == StatusCode::OK && version != number("meridian-version") {
            // The first response holds a part of the byte budget, for which the second might wait.
            drop(config);
            view.directory.release(at, version).ok_or_else(only_untested)?;
            config = self.forward(from, entry, &mut head, at, &format!("versions/{version}")).await?;
        }
        if config.status() != StatusCode::OK {
            return Ok(config);
        }
        let signer = signing::signer(key_file).await?;
        let (head, body) = config.into_parts();
        let document = body.collect().await.map_err(|_| broke_off())?.to_bytes();
        let of_payload = head.extensions.get::<Arc<Release>>();
        let release = of_payload.or_else(|| view.directory.release(at, version)).ok_or_else(broke_off)?;
        let freshness = Freshness {
            revision: number("meridian-revision"),
            fresh_as_of_ms: number("meridian-fresh-as-of-ms"),
            region: catalog.region().to_string(),
            node: number("meridian-node"),
            ..Freshness::default()
        };
        let bundle = Bundle {
            cluster_id: self.cluster_id.clone(),
            project: at.project.to_string(),
            environment: at.environment.to_string(),
            config: Config { release: wire::release(release), freshness, document },
        };
        let file = bundle.sign(&signer);
        let permit = self.access.admission.deliver_copy(&at.project, file.len() as u64).await?;
        let name = format!("{}-{}-{}.bundle", at.project, at.environment, release.version);
        let described = [
            (CONTENT_TYPE, "application/octet-stream".to_owned()),
            (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
            (CACHE_CONTROL, "private, no-store".to_owned()),
        ];
        Ok((described, Body::new(MeteredBody::new(file, permit))).into_response())
    }

    async fn forward(
        &self,
        from: Origin,
        entry: &Entry,
        head: &mut Parts,
        at: &EnvironmentRef,
        resource: &str,
    ) -> Result<Response, Refusal> {
        let path = format!("/v1/projects/{}/environments/{}/{resource}", at.project, at.environment);
        head.uri = Uri::try_from(path).map_err(|_| no_environment())?;
        Ok(self.configs.forward(from, entry, head).await)
    }
}

/// A numeric stamp header, or 0.
fn number(headers: &HeaderMap, name: &str) -> u64 {
    headers.get(name).and_then(|value| value.to_str().ok()?.parse().ok()).unwrap_or(0)
}

fn no_environment() -> Refusal {
    Refusal::new(StatusCode::BAD_REQUEST, "the path names no environment", "correct the path")
}

fn no_key() -> Refusal {
    let hint = "make one with `meridian bundle key FILE --new`, and name it in bundle.key_file of each node";
    Refusal::new(StatusCode::NOT_IMPLEMENTED, "this node signs no bundles: it has no key", hint)
}

fn only_untested() -> Refusal {
    let hint = "ask a member, or wait until the rollout is done";
    Refusal::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "this edge has only the version that is being rolled out",
        hint,
    )
}

fn broke_off() -> Refusal {
    Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "the config broke off", "ask again")
}

impl From<FileError> for Refusal {
    fn from(wrong: FileError) -> Self {
        tracing::error!(error = &wrong as &dyn std::error::Error, "no bundle can be signed");
        let hint = "ask another node; the log of this one says what is wrong";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "the key of this node cannot be used", hint)
    }
}
