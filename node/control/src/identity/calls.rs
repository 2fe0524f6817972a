//! Makes a call to an issuer once for all attempts of a request.
//!
//! An issuer takes a code only once, and may need longer than a client gives one attempt.

use std::net::SocketAddr;

use meridian_api::provider::ProviderError;
use meridian_proto::admin_v2::SignInRequest;
use meridian_serve::capacity::{CapacityPool, Client};
use prost::Message as _;
use quick_cache::sync::Cache;
use sha2::{Digest as _, Sha256};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{IdentityError, WAIT};

/// A request without a token can cause a call. People sign in one by one, and a call takes a fraction of a second.
const MAX_UNDER_WAY: usize = 8;

/// A client repeats its request within seconds. An answer has at most 256 KB.
const MAX_KEPT: usize = 8 * MAX_UNDER_WAY;

type Answer<T> = Result<T, ProviderError>;

pub(super) struct Calls<T> {
    /// By the digest of the request. It covers the new operator token, so only the sender finds its answer.
    answers: Cache<[u8; 32], watch::Receiver<Option<Answer<T>>>>,
    under_way: CapacityPool,
}

impl<T: Clone + Send + Sync + 'static> Calls<T> {
    pub(super) fn new() -> Self {
        Self { answers: Cache::new(MAX_KEPT), under_way: CapacityPool::new(MAX_UNDER_WAY) }
    }

    /// `call` must end by a deadline of its own.
    pub(super) async fn once(
        &self,
        request: &SignInRequest,
        from: Option<SocketAddr>,
        call: impl Future<Output = Answer<T>> + Send + 'static,
    ) -> Result<T, IdentityError> {
        let digest: [u8; 32] = Sha256::digest(request.encode_to_vec()).into();
        let mut answer = self.answers.get_or_insert_with(&digest, || {
            let place = self.under_way.enter(Client::stranger(from)).map_err(|_| IdentityError::Pending)?;
            let (sender, answer) = watch::channel(None);
            tokio::spawn(async move {
                sender.send_replace(place.unless_displaced(call).await.ok());
            });
            Ok::<_, IdentityError>(answer)
        })?;
        let is_displaced = matches!(timeout(WAIT, answer.wait_for(Option::is_some)).await, Ok(Err(_)));
        if is_displaced {
            self.answers.remove(&digest);
        }
        let answer = answer.borrow().clone();
        Ok(answer.ok_or(IdentityError::Pending)??)
    }
}
