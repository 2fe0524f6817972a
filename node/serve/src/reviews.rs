//! Keeps what the engines find in each environment's document: the flags that a node cannot evaluate.
//!
//! A review is derived and never stored in the log. So it also covers releases of older builds, rollbacks and restores,
//! and it always says what this build's engine does.

use std::sync::Arc;
use std::time::Duration;

use meridian_evaluation::{Fault, Review};
use meridian_model::state::Directory;
use meridian_model::{Digest, Document, EnvironmentRef, Format, KeyKind};

use crate::derived::{Charge, Derived, Kind, Owner, Table};
use crate::workers::Workers;

/// Apart from the threads of validations, so that no kill switch waits for a review.
const THREADS: usize = 2;

/// More would wait longer than a client's deadline.
const MAX_WAITING: usize = 256;

/// What tells one document from another.
pub(crate) type Key = (Format, Digest);

pub struct Reviews {
    kept: Arc<Caches>,
    workers: Workers,
}

struct Caches {
    knows_countries: bool,
    /// The latest of each environment. The next one compiles only the flags that differ from it.
    reviews: Table<EnvironmentRef, (Key, Arc<Review>)>,
    summaries: Table<Key, Option<Arc<Summary>>>,
}

/// The faults of a document's enabled flags.
pub struct Summary {
    pub count: usize,
    pub first: Fault,
}

/// The review has not finished in time. If it has begun, it goes on, and a later request finds it.
pub struct Pending;

fn charge_review(at: &EnvironmentRef, (_, review): &(Key, Arc<Review>)) -> Charge {
    Charge { owner: Owner::Environment(at.clone()), kind: Kind::Review, bytes: review.memory_bytes() }
}

fn charge_summary((_, digest): &Key, summary: &Option<Arc<Summary>>) -> Charge {
    let bytes = summary.as_ref().map_or(0, |it| size_of::<Summary>() + it.first.message.len());
    Charge { owner: Owner::Document(*digest), kind: Kind::Review, bytes }
}

/// Whether a reader can meet the faults of this format in an environment. Servers evaluate a Statsig project
/// themselves, so only a public key can.
pub fn has_readers(directory: &Directory, at: &EnvironmentRef, format: Format) -> bool {
    let has_public_key = || directory.keys_of(at).any(|key| key.kind == KeyKind::Public);
    Review::covers(format) && (!format.has_client_keys() || has_public_key())
}

impl Reviews {
    pub fn new(derived: &Derived, countries: &crate::config::Countries) -> Self {
        let kept = Caches {
            knows_countries: countries.header.is_some() || countries.file.is_some(),
            reviews: Table::new(derived, charge_review),
            summaries: Table::new(derived, charge_summary),
        };
        Self { kept: Arc::new(kept), workers: Workers::new(THREADS, MAX_WAITING) }
    }

    /// `load` runs only if the review is missing. A format that nodes do not evaluate has no faults.
    pub async fn review(
        &self,
        at: &EnvironmentRef,
        key: Key,
        patience: Duration,
        load: impl Future<Output = Option<Document>>,
    ) -> Result<Arc<Review>, Pending> {
        if !Review::covers(key.0) {
            return Ok(Arc::default());
        }
        let known = || self.kept.reviews.get(at).filter(|(of, _)| *of == key).map(|(_, review)| review);
        if let Some(review) = known() {
            return Ok(review);
        }
        let made = async {
            let turn = self.workers.turn(&at.project, patience).await?;
            if let Some(made_meanwhile) = known() {
                return Some(made_meanwhile);
            }
            let document = load.await?;
            let kept = self.kept.clone();
            let at = at.clone();
            turn.run(move || kept.make(at, &document)).await?
        };
        tokio::time::timeout(patience, made).await.ok().flatten().ok_or(Pending)
    }

    /// `None` if no enabled flag has a fault.
    pub async fn summary(
        &self,
        at: &EnvironmentRef,
        key: Key,
        patience: Duration,
        load: impl Future<Output = Option<Document>>,
    ) -> Result<Option<Arc<Summary>>, Pending> {
        match self.kept.summaries.get(&key) {
            Some(summary) => Ok(summary),
            None if patience.is_zero() => Err(Pending),
            None => {
                let summary = Summary::of(&*Box::pin(self.review(at, key, patience, load)).await?);
                // The review may have outlived its summary.
                self.kept.summaries.insert(key, summary.clone());
                Ok(summary)
            }
        }
    }
}

impl Caches {
    fn make(&self, at: EnvironmentRef, document: &Document) -> Option<Arc<Review>> {
        let key = (document.format, document.digest);
        let earlier = self.reviews.get(&at).map(|(_, review)| review).unwrap_or_default();
        let review = Arc::new(Review::for_node(
            document.format,
            &document.open().ok()?,
            &earlier,
            self.knows_countries,
        ));
        self.summaries.insert(key, Summary::of(&review));
        self.reviews.insert(at, (key, review.clone()));
        Some(review)
    }
}

impl Summary {
    fn of(review: &Review) -> Option<Arc<Self>> {
        let mut faults = review.faults().iter().filter(|fault| fault.is_enabled);
        let first = faults.next()?.clone();
        Some(Arc::new(Self { count: 1 + faults.count(), first }))
    }
}
