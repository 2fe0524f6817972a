//! Rebuilds a view from the messages of a [`Sender`](super::Sender).

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use meridian_model::document::{Hashed, OpenError};
use meridian_model::row::{RowKey, RowKeyError};
use meridian_model::{Digest, Document, EnvironmentRef, Name, wire};
use meridian_proto::relay::FollowResponse;

use crate::platform::offload;
use crate::reads::catalog::{Served, View};

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Key(#[from] RowKeyError),
    #[error("a row or a document is malformed")]
    Malformed(#[from] wire::DecodeError),
    #[error("the document that {0} serves did not come")]
    NoDocument(EnvironmentRef),
    #[error("a patch is against document {0}, which is not here")]
    NoBase(Digest),
    #[error(transparent)]
    Patch(#[from] OpenError),
    #[error("applying a patch was interrupted")]
    Interrupted,
}

#[derive(Debug)]
pub(super) struct Decoder {
    region: Name,
    view: View,
    /// Documents of the change in progress.
    documents: HashMap<Digest, Document>,
    changed: BTreeSet<Vec<u8>>,
    /// The result of the last patch. Readers are about to render it, and it is the likeliest base of the next one.
    rebuilt: Option<(Digest, Arc<Hashed>)>,
}

impl Decoder {
    /// Starts with no rows, but with the documents that `view` serves.
    pub(super) fn with_documents_of(region: Name, view: &View) -> Self {
        let documents = view.served.values().map(|served| (served.document.digest, served.document.clone()));
        Self {
            region,
            view: View::default(),
            documents: documents.collect(),
            changed: BTreeSet::new(),
            rebuilt: None,
        }
    }

    pub(super) fn held(&self) -> impl Iterator<Item = &Digest> {
        self.documents.keys()
    }

    /// The view is consistent only between changes.
    pub(super) fn view(&self) -> &View {
        &self.view
    }

    /// Replaces the patches in a message by their documents.
    pub(super) async fn rebuild(&mut self, message: &mut FollowResponse) -> Result<(), Error> {
        for encoded in &mut message.documents {
            let Some(patch) = wire::decode_patch(encoded.clone())? else { continue };
            let served = self.view.served.values().map(|served| &served.document);
            let base = self.documents.values().chain(served).find(|document| document.digest == patch.base);
            let base = base.ok_or(Error::NoBase(patch.base))?.clone();
            let known = self.opened(base.digest).cloned();
            let rebuild = move || match known {
                Some(known) => patch.rebuild(&known.plain),
                None => patch.rebuild(&base.open()?),
            };
            let (document, opened) = offload(rebuild).await.map_err(|_| Error::Interrupted)??;
            self.rebuilt = Some((document.digest, Arc::new(opened)));
            *encoded = wire::encode_document(&document);
        }
        Ok(())
    }

    /// Applies a message without patches. If it completes a change, returns the keys of the changed rows.
    pub(super) fn take(&mut self, message: FollowResponse) -> Result<Option<BTreeSet<Vec<u8>>>, Error> {
        for document in message.documents {
            let document = wire::decode_document(document)?;
            self.documents.insert(document.digest, document);
        }
        for row in message.rows {
            let key = RowKey::decode(&row.key)?;
            match row.body {
                Some(body) => self.view.directory.put_row(&key, &body)?,
                None => self.view.directory.remove_row(&key),
            }
            self.changed.insert(row.key.into());
        }
        let Some(position) = message.position else { return Ok(None) };
        self.view.revision = position.revision;
        self.view.directory.set_clock(position.fresh_as_of_ms);
        let changed = std::mem::take(&mut self.changed);
        for key in &changed {
            if let RowKey::Environment(at) = RowKey::decode(key)? {
                self.serve(at)?;
            }
        }
        self.documents = HashMap::new();
        Ok(Some(changed))
    }

    fn serve(&mut self, at: EnvironmentRef) -> Result<(), Error> {
        let Some(release) = self.view.directory.served(&at, &self.region).cloned() else {
            self.view.served.remove_mut(&at);
            return Ok(());
        };
        let before = self.view.served.get(&at).filter(|before| before.release.digest == release.digest);
        let document = self.documents.get(&release.digest).or(before.map(|before| &before.document));
        let Some(document) = document.cloned() else { return Err(Error::NoDocument(at)) };
        let mut served = Served::new(release, document);
        if let Some(opened) = self.opened(served.document.digest) {
            served = served.with_opened(opened);
        }
        self.view.served.insert_mut(at, Arc::new(served));
        Ok(())
    }

    fn opened(&self, digest: Digest) -> Option<&Arc<Hashed>> {
        self.rebuilt.as_ref().filter(|(rebuilt, _)| *rebuilt == digest).map(|(_, opened)| opened)
    }
}
