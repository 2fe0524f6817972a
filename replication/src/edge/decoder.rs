//! The other end of a [`Sender`](super::Sender): puts a state together from what was told.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use meridian_model::row::{RowKey, RowKeyError};
use meridian_model::{Digest, Document, EnvironmentRef, Name, wire};
use meridian_proto::relay::FollowResponse;

use crate::reads::catalog::{Served, View};

/// Messages that do not make a state.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error(transparent)]
    Key(#[from] RowKeyError),
    #[error("a row or a document is malformed")]
    Malformed(#[from] wire::DecodeError),
    #[error("the document that {0} serves did not come")]
    NoDocument(EnvironmentRef),
}

/// What came so far.
#[derive(Debug)]
pub(super) struct Intake {
    region: Name,
    view: View,
    /// Of releases that may be served once the change is complete.
    documents: HashMap<Digest, Document>,
    changed: BTreeSet<Vec<u8>>,
}

impl Intake {
    /// Begins with nothing but documents, those that this view serves.
    pub(super) fn beside(region: Name, view: &View) -> Self {
        let documents = view.served.values().map(|served| (served.document.digest, served.document.clone()));
        Self { region, view: View::default(), documents: documents.collect(), changed: BTreeSet::new() }
    }

    /// Digests of the documents that it begins with.
    pub(super) fn held(&self) -> impl Iterator<Item = &Digest> {
        self.documents.keys()
    }

    /// The last state that was complete, unless a change is under way.
    pub(super) fn view(&self) -> &View {
        &self.view
    }

    /// Takes one message. If it completes a change, tells which rows that changed.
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
        self.view.served.insert_mut(at, Arc::new(Served::new(release, document)));
        Ok(())
    }
}
