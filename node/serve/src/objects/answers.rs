//! Keeps each answer for as long as no release affects an id that it mentions.

use std::sync::Arc;

use bytes::Bytes;
use meridian_flags::objects::{Id, Index};
use meridian_model::{Digest, Format};
use prost::Message;

use super::{Objects, Query, QuestionError, Source};
use crate::derived::{Charge, Kind, Owner};

/// A request whose answer follows from an index alone.
pub trait Question: Message + Send + 'static {
    const QUERY: Query;
    type Answer: Message + Default + Send + 'static;

    /// The answer without its release. Adds each id to `mentions` whose change could change the answer.
    fn answer(&self, index: &Index, mentions: &mut Vec<Id>) -> Result<Self::Answer, QuestionError>;
}

/// The encoded request, which names its environment.
pub(super) type Key = (Query, Vec<u8>);

#[derive(Clone)]
pub(super) struct CachedAnswer {
    encoded: Bytes,
    document: (Format, Digest),
    mentions: Arc<[Id]>,
    stamp: u128,
}

pub(super) fn charge((_, request): &Key, kept: &CachedAnswer) -> Charge {
    let mentions: usize = kept.mentions.iter().map(|id| 2 * size_of::<Id>() + id.len()).sum();
    Charge {
        owner: Owner::None,
        kind: Kind::Answer,
        bytes: 2 * request.len() + kept.encoded.len() + mentions,
    }
}

impl Objects {
    /// Answers a question about a document. `index` runs unless the answer was made for this very document.
    /// The caller has checked the rights.
    pub async fn answer<Q: Question, E: From<QuestionError>>(
        &self,
        question: Q,
        document: (Format, Digest),
        index: impl Future<Output = Result<Arc<Index>, E>>,
    ) -> Result<Q::Answer, E> {
        let reply = |encoded: Bytes, from| {
            self.count(Q::QUERY, from);
            Ok(Q::Answer::decode(encoded).expect("this process encoded it"))
        };
        let key = (Q::QUERY, question.encode_to_vec());
        let (kept, index) = match self.0.answers.get(&key) {
            Some(kept) if kept.document == document => return reply(kept.encoded, Source::Hit),
            kept => (kept, index.await?),
        };
        let (kept, from) = match kept.filter(|kept| kept.stamp == index.stamp(&kept.mentions)) {
            Some(kept) => (CachedAnswer { document, ..kept }, Source::Kept),
            None => (self.make_answer(question, document, index).await?, Source::Made),
        };
        let encoded = kept.encoded.clone();
        self.0.answers.insert(key, kept);
        reply(encoded, from)
    }

    async fn make_answer(
        &self,
        question: impl Question,
        document: (Format, Digest),
        index: Arc<Index>,
    ) -> Result<CachedAnswer, QuestionError> {
        let make = move || {
            let mut mentions = Vec::new();
            let encoded = question.answer(&index, &mut mentions)?.encode_to_vec().into();
            mentions.sort_unstable();
            mentions.dedup();
            Ok(CachedAnswer { encoded, document, stamp: index.stamp(&mentions), mentions: mentions.into() })
        };
        super::run(self.turn().await?, make).await?
    }
}
