//! Lends the bytes of a [`ByteBudget`] for a short term, so that a healthy client never waits long for a hung one.
//!
//! This is only for responses that share their document. Taking a lease back frees no memory, so the budget would not
//! bound responses that each have a copy.

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::FutureExt as _;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::budget::{ByteBudget, Held};
use crate::rejection::LimitError;

/// A healthy client takes a document of some megabytes within this time.
const TERM: Duration = Duration::from_secs(1);

/// What a response owns: one record of TLS.
const OWN_BYTES: u64 = 16 << 10;

/// Empty after its term.
type Loan<K> = Mutex<Option<Held<K>>>;

/// The documents of one tenant count as one while they have the same size.
type DocumentId<K> = (K, u64);

#[derive(Debug)]
pub struct Leases<K: Hash + Eq> {
    budget: ByteBudget<K>,
    open: Mutex<Open<K>>,
}

/// Has the loans of one term.
#[derive(Debug)]
struct Open<K: Hash + Eq> {
    /// Oldest first.
    terms: VecDeque<Term<K>>,
    documents: HashMap<DocumentId<K>, Weak<Loan<K>>>,
}

#[derive(Debug)]
struct Term<K: Hash + Eq> {
    ends: Instant,
    loan: Weak<Loan<K>>,
    document: Option<DocumentId<K>>,
}

/// The bytes of one response. Released on drop, or after their term if another response wants bytes.
#[derive(Debug)]
pub struct Lease<K: Hash + Eq> {
    _loan: Arc<Loan<K>>,
    _document: Option<Arc<Loan<K>>>,
}

impl<K: Hash + Eq + Clone> Leases<K> {
    pub fn new(budget: ByteBudget<K>) -> Self {
        Self { budget, open: Mutex::new(Open { terms: VecDeque::new(), documents: HashMap::new() }) }
    }

    /// The first response with a document pays for that, and each further one for its own buffers.
    pub async fn take(&self, tenant: &K, document_bytes: u64) -> Result<Lease<K>, LimitError> {
        let id = (tenant.clone(), document_bytes);
        let document = self.open().document(&id);
        let bytes = if document.is_some() { document_bytes.min(OWN_BYTES) } else { document_bytes };
        let held = self.hold(tenant, bytes).await?;
        let mut open = self.open();
        if document.is_some() {
            return Ok(Lease { _loan: open.lend(held, None), _document: document });
        }
        // Another response may have paid for the document during the wait.
        let loan = open.document(&id).unwrap_or_else(|| open.lend(held, Some(id)));
        Ok(Lease { _loan: loan, _document: None })
    }

    /// Like [`ByteBudget::hold`], and takes back the leases that end during the wait.
    pub async fn hold(&self, tenant: &K, bytes: u64) -> Result<Held<K>, LimitError> {
        let mut held = pin!(self.budget.hold(tenant, bytes));
        if let Some(at_once) = held.as_mut().now_or_never() {
            return at_once;
        }
        loop {
            let next_end = self.open().terms.front().map(|term| term.ends);
            // All waiting responses wake, so they do that only a few times in a term.
            let wait =
                next_end.map_or(TERM, |end| end.saturating_duration_since(Instant::now())).max(TERM / 4);
            if let Ok(held) = Box::pin(timeout(wait, &mut held)).await {
                return held;
            }
        }
    }

    /// Takes back the leases whose term has ended.
    fn open(&self) -> parking_lot::MutexGuard<'_, Open<K>> {
        let now = Instant::now();
        let mut open = self.open.lock();
        while let Some(term) =
            open.terms.pop_front_if(|term| term.ends <= now || term.loan.strong_count() == 0)
        {
            if let Some(loan) = term.loan.upgrade() {
                loan.lock().take();
            }
            let is_current =
                |id: &DocumentId<K>| open.documents.get(id).is_some_and(|it| it.ptr_eq(&term.loan));
            if let Some(id) = term.document.as_ref().filter(|id| is_current(id)) {
                open.documents.remove(id);
            }
        }
        open
    }
}

impl<K: Hash + Eq + Clone> Open<K> {
    fn document(&self, id: &DocumentId<K>) -> Option<Arc<Loan<K>>> {
        self.documents.get(id)?.upgrade()
    }

    fn lend(&mut self, held: Held<K>, document: Option<DocumentId<K>>) -> Arc<Loan<K>> {
        let loan = Arc::new(Mutex::new(Some(held)));
        self.documents.extend(document.clone().map(|id| (id, Arc::downgrade(&loan))));
        self.terms.push_back(Term { ends: Instant::now() + TERM, loan: Arc::downgrade(&loan), document });
        loan
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic fails the test")]
    use super::*;
    use crate::RetryAfter;
    use crate::budget::Options;

    const MB: u64 = 1 << 20;

    /// A tenant has 4 MiB.
    fn leases() -> Leases<&'static str> {
        let options = Options { bytes: 8 * MB, waiting: 10, assumed_bytes_per_s: MB };
        Leases::new(ByteBudget::new(options, RetryAfter::default()))
    }

    #[tokio::test(start_paused = true)]
    async fn responses_pay_for_their_document_once() {
        let (leases, began) = (leases(), Instant::now());
        let mut hung = Vec::new();
        for _ in 0..101 {
            hung.push(leases.take(&"shop", 2 * MB).await.unwrap());
        }
        assert_eq!(began.elapsed(), Duration::ZERO);
        assert_eq!(leases.budget.usage().held_bytes, 2 * MB + 100 * OWN_BYTES);
        drop(hung);
        assert_eq!(leases.budget.usage().held_bytes, 0);
        let open = leases.open();
        assert!(open.terms.is_empty() && open.documents.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn hung_response_gives_up_its_place_after_its_term() {
        let (leases, began) = (leases(), Instant::now());
        let _hung = leases.take(&"shop", 3 * MB).await.unwrap();
        let _other_tenant = leases.take(&"blog", 3 * MB).await.unwrap();
        assert_eq!(began.elapsed(), Duration::ZERO);
        let _newer = leases.take(&"shop", 2 * MB).await.unwrap();
        assert_eq!(began.elapsed(), TERM);
        assert_eq!(leases.budget.usage().held_bytes, 2 * MB);
    }
}
