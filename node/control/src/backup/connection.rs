//! The client of the place where backups are stored. For S3, it follows the bucket into its region.
//!
//! All nodes of a cluster share one bucket, while `AWS_REGION` usually names the region of each machine.

use std::sync::{Arc, OnceLock};

use object_store::ObjectStore;
use object_store::aws::AmazonS3Builder;
use parking_lot::Mutex;

use super::s3;

#[derive(Debug)]
pub(super) struct Connection {
    store: Mutex<Arc<dyn ObjectStore>>,
    /// `None` for a directory, and after a redirect has been followed.
    settings: Mutex<Option<AmazonS3Builder>>,
    redirect: s3::Redirect,
}

impl Connection {
    pub(super) fn local(store: impl ObjectStore) -> Self {
        Self { store: Mutex::new(Arc::new(store)), settings: Mutex::default(), redirect: Arc::default() }
    }

    pub(super) fn s3(settings: AmazonS3Builder) -> object_store::Result<Self> {
        let redirect = Arc::new(OnceLock::new());
        let store = s3::open(settings.clone(), redirect.clone())?;
        // Credentials keep coming from the machine's own region, which may be the only one whose STS it reaches.
        let settings = settings.with_credentials(store.credentials().clone());
        Ok(Self { store: Mutex::new(Arc::new(store)), settings: Mutex::new(Some(settings)), redirect })
    }

    /// The store in the region that earlier requests have found.
    pub(super) fn store(&self) -> Arc<dyn ObjectStore> {
        self.store.lock().clone()
    }

    /// Sends a request, and sends it again if S3 answers that the bucket is in another region.
    pub(super) async fn request<T, F>(
        &self,
        send: impl Fn(Arc<dyn ObjectStore>) -> F,
    ) -> object_store::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let answer = send(self.store()).await;
        let Some(region) = self.redirect.get() else { return answer };
        let Some(settings) = self.settings.lock().take() else { return answer };
        *self.store.lock() = Arc::new(s3::open(settings.with_region(region), self.redirect.clone())?);
        send(self.store()).await
    }
}
