//! Counts what callers hold of a bounded resource, against several limits at once.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use meridian_model::{KeyId, Name};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::auth::Operator;

/// The amounts by account. An account that holds nothing has no entry, so the limits bound the map too.
#[derive(Clone)]
pub(crate) struct Shares<K> {
    held: Arc<Mutex<HashMap<K, usize>>>,
    released: Arc<Notify>,
}

/// Gives its amount back when dropped.
pub(crate) struct Share<K: Hash + Eq> {
    of: Shares<K>,
    limits: Vec<(K, usize)>,
    amount: usize,
}

impl<K: Hash + Eq + Clone> Shares<K> {
    pub(crate) fn new() -> Self {
        Self { held: Arc::default(), released: Arc::default() }
    }

    /// Adds `amount` to all accounts or to none. The error is the first account that would exceed its limit.
    pub(crate) fn take(&self, amount: usize, limits: Vec<(K, usize)>) -> Result<Share<K>, K> {
        let mut held = self.held.lock();
        if let Some((full, _)) =
            limits.iter().find(|(account, limit)| held.get(account).unwrap_or(&0) + amount > *limit)
        {
            return Err(full.clone());
        }
        for (account, _) in &limits {
            *held.entry(account.clone()).or_default() += amount;
        }
        Ok(Share { of: self.clone(), limits, amount })
    }

    /// Like [`Self::take`], but waits for room.
    pub(crate) async fn wait(&self, amount: usize, limits: Vec<(K, usize)>) -> Share<K> {
        loop {
            let released = self.released.notified();
            match self.take(amount, limits.clone()) {
                Ok(share) => return share,
                Err(_) => released.await,
            }
        }
    }
}

impl<K: Hash + Eq> Drop for Share<K> {
    fn drop(&mut self) {
        let mut held = self.of.held.lock();
        for (account, _) in self.limits.drain(..) {
            if let Some(before) = held.remove(&account).filter(|before| *before > self.amount) {
                held.insert(account, before - self.amount);
            }
        }
        self.of.released.notify_waiters();
    }
}

/// An account to which the calls of operators are charged.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) enum Holder {
    Operator(KeyId),
    /// A project in the token's scope. The request's project is known only after the body.
    Project(Name),
    Node,
}

/// The accounts of an operator's call, each with its limit.
pub(crate) fn holders(
    operator: &Operator,
    [per_token, per_project, per_node]: [usize; 3],
) -> impl Iterator<Item = (Holder, usize)> {
    let projects =
        operator.token().projects.iter().map(move |name| (Holder::Project(name.clone()), per_project));
    [(Holder::Operator(operator.id()), per_token), (Holder::Node, per_node)].into_iter().chain(projects)
}
