//! Asks [`meridian_flags::mitigation`] about the documents of an environment (ADR 0050).

use std::sync::Arc;

use meridian_flags::mitigation::Compass;
use meridian_flags::objects::Index;
use meridian_model::Mutation;
use meridian_model::pin::Pin;

use super::WriteError;
use super::proposal::{Attempt, Proposal};

impl Attempt<'_> {
    /// Whether the running rollout is a mitigation. One whose documents cannot be read is none.
    pub(super) async fn is_mitigation_running(&self) -> Result<bool, WriteError> {
        match self.documents.served_indexes(self.directory).await {
            Err(WriteError::Read(_) | WriteError::Index(_)) => Ok(false),
            served => self.is_mitigation(served?, self.pins().stops()).await,
        }
    }

    /// Whether a write would begin the rollout of a mitigation.
    pub(super) async fn begins_mitigation(&self, proposal: Proposal) -> Result<bool, WriteError> {
        let Some(Mutation::Publish { document, .. }) = &proposal.mutation else { return Ok(false) };
        let mut documents = self.documents.served_indexes(self.directory).await?;
        documents.extend(self.documents.index(document).await?);
        let mut pins = self.pins().stops();
        pins.extend(proposal.facts.into_iter().flat_map(|facts| facts.new_pins));
        self.is_mitigation(documents, pins).await
    }

    async fn is_mitigation(&self, documents: Vec<Arc<Index>>, pins: Vec<Pin>) -> Result<bool, WriteError> {
        let Ok([old, new]) = <[_; 2]>::try_from(documents) else { return Ok(false) };
        self.documents.run(move || Ok(Compass::new(&pins).is_mitigation(&old, &new))).await
    }
}
