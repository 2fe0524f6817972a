//! Constructors of a [`WriteRequest`], which other crates cannot write as a literal.

use prost::bytes::Bytes;

use crate::admin::{ObjectChange, object_change};
use crate::admin_v2::write_request::What;
use crate::admin_v2::{Document, Objects, Options, Rollback, WriteRequest, options};
use crate::documents::Format;

impl WriteRequest {
    /// A write that follows the environment's policy, and overrides nothing.
    pub fn new(project: impl Into<String>, environment: impl Into<String>, what: What) -> Self {
        Self { project: project.into(), environment: environment.into(), what: Some(what), ..Self::default() }
    }

    #[must_use]
    pub fn with_options(mut self, set: impl FnOnce(&mut Options)) -> Self {
        set(self.options.get_or_insert_default());
        self
    }

    /// Sends the write to all regions immediately, for this reason.
    #[must_use]
    pub fn now(self, reason: &str) -> Self {
        self.with_options(|it| (it.pace, it.reason) = (Some(options::Pace::Now(true)), reason.to_owned()))
    }
}

impl What {
    pub fn document(format: Format, content: impl Into<Bytes>) -> Self {
        Self::Document(Document { format: format.as_str().to_owned(), content: content.into() })
    }

    /// The change of one object.
    pub fn change(id: impl Into<String>, change: object_change::Change) -> Self {
        let changes = vec![ObjectChange { id: id.into(), change: Some(change) }];
        Self::Objects(Objects { changes, ..Objects::default() })
    }

    /// See [`Rollback::to_version`].
    pub fn rollback(to_version: u64) -> Self {
        Self::Rollback(Rollback { to_version })
    }
}
