//! The token of a client, and its replacement after a node has denied it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::Instant;
use tonic::metadata::{Ascii, MetadataValue};

use crate::retry_policy::AttemptError;
use crate::sync::lock;
use crate::{Error, Secret};

/// A node also denies a valid token that lacks a role. The pause keeps such a call from fetching a token for each node.
const RENEWAL_PAUSE: Duration = Duration::from_secs(5);

pub(crate) type Header = MetadataValue<Ascii>;

pub(crate) type Renew = Box<dyn Fn() -> BoxFuture<'static, Result<Secret, Error>> + Send + Sync>;

pub(crate) struct Credential {
    header: Mutex<Option<Header>>,
    renew: Option<Renew>,
    /// When the last renewal gave a new token. It stays locked during a renewal, so that concurrent calls share one.
    renewed_at: tokio::sync::Mutex<Option<Instant>>,
}

impl Credential {
    pub(crate) fn new(token: Option<&Secret>, renew: Option<Renew>) -> Result<Arc<Self>, Error> {
        let header = Mutex::new(token.map(bearer).transpose()?);
        Ok(Arc::new(Self { header, renew, renewed_at: tokio::sync::Mutex::default() }))
    }

    pub(crate) fn header(&self) -> Option<Header> {
        lock(&self.header).clone()
    }

    /// Whether another token may get past this failure.
    pub(crate) fn may_mend(&self, failure: &AttemptError) -> bool {
        self.renew.is_some() && matches!(failure, AttemptError::Final(Error::PermissionDenied { .. }))
    }

    /// Asks for a token although none was denied. Returns whether it is another one.
    pub(crate) async fn renew(&self) -> Result<bool, Error> {
        let Some(renew) = &self.renew else { return Ok(false) };
        let _renewing = self.renewed_at.lock().await;
        let header = bearer(&renew().await?)?;
        Ok(lock(&self.header).replace(header.clone()) != Some(header))
    }

    /// Returns whether the client now has a token other than `denied`. Cancel safe, because a task does the work.
    pub(crate) async fn replace(self: &Arc<Self>, denied: Option<Header>) -> bool {
        let this = self.clone();
        let replaced = tokio::spawn(async move {
            let mut renewed_at = this.renewed_at.lock().await;
            let is_due = renewed_at.is_none_or(|at| at.elapsed() >= RENEWAL_PAUSE);
            if let Some(renew) = &this.renew
                && is_due
                && this.header() == denied
            {
                match renew().await.and_then(|token| bearer(&token)) {
                    Ok(header) if Some(&header) == denied.as_ref() => {}
                    Ok(header) => {
                        *lock(&this.header) = Some(header);
                        *renewed_at = Some(Instant::now());
                    }
                    Err(error) => {
                        tracing::warn!("a node has denied the token, and there is no new one: {error}")
                    }
                }
            }
            this.header() != denied
        });
        replaced.await.unwrap_or(false)
    }
}

fn bearer(token: &Secret) -> Result<Header, Error> {
    let mut value: Header = format!("Bearer {}", token.trimmed()).parse().map_err(|_| {
        Error::Options("the token has a line end or a control character inside: give one token on one line")
    })?;
    value.set_sensitive(true);
    Ok(value)
}
