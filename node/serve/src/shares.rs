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
pub struct Shares<K> {
    held: Arc<Mutex<HashMap<K, usize>>>,
    released: Arc<Notify>,
}

/// Gives its amount back when dropped.
pub struct Share<K: Hash + Eq> {
    of: Shares<K>,
    limits: Vec<(K, usize)>,
    amount: usize,
}

impl<K> Default for Shares<K> {
    fn default() -> Self {
        Self { held: Arc::default(), released: Arc::default() }
    }
}

impl<K: Hash + Eq + Clone> Shares<K> {
    /// Adds `amount` to all accounts or to none. The error is the first account that would exceed its limit.
    pub fn take(&self, amount: usize, limits: Vec<(K, usize)>) -> Result<Share<K>, K> {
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

    /// Like [`Self::take`], but waits for capacity.
    pub async fn wait(&self, amount: usize, limits: Vec<(K, usize)>) -> Share<K> {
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
pub enum Holder {
    Operator(KeyId),
    /// A project in the token's scope. The request's project is known only after the body.
    Project(Name),
    Node,
}

/// The accounts of an operator's call, each with its limit.
pub fn holders(
    operator: &Operator,
    [per_token, per_project, per_node]: [usize; 3],
) -> impl Iterator<Item = (Holder, usize)> {
    let projects =
        operator.token().projects.iter().map(move |name| (Holder::Project(name.clone()), per_project));
    [(Holder::Operator(operator.id()), per_token), (Holder::Node, per_node)].into_iter().chain(projects)
}

/// The places for open streams. The tokens of a project get half of them, and those of all projects leave an eighth
/// to the operators of the whole cluster.
#[derive(Clone)]
pub struct Places {
    held: Shares<Group>,
    count: usize,
}

pub type Place = Share<Group>;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Group {
    Project(Name),
    AllProjects,
    Node,
}

impl Places {
    pub fn new(count: usize) -> Self {
        Self { held: Shares::default(), count }
    }

    /// `projects` is the scope of the token. The error is the group that has no place left.
    pub fn take(&self, projects: &[Name]) -> Result<Place, Group> {
        let own = projects.iter().map(|name| (Group::Project(name.clone()), self.count / 2));
        let scoped = projects.first().map(|_| (Group::AllProjects, self.count - self.count / 8));
        self.held.take(1, own.chain(scoped).chain([(Group::Node, self.count)]).collect())
    }
}

/// The entries that projects have in a table. A project may have only as many as it leaves free.
#[derive(Debug, Default)]
pub(crate) struct ProjectSlots {
    held: HashMap<Name, usize>,
    total: usize,
}

impl ProjectSlots {
    /// Returns whether the project gets a further entry.
    pub(crate) fn take(&mut self, project: &Name, capacity: usize) -> bool {
        let has_capacity = self.held.get(project).unwrap_or(&0) + self.total < capacity;
        if has_capacity {
            *self.held.entry(project.clone()).or_default() += 1;
            self.total += 1;
        }
        has_capacity
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn places_are_left_for_other_projects_and_for_the_cluster() {
        let places = Places::new(16);
        let fill = |scope: &[Name]| std::iter::from_fn(|| places.take(scope).ok()).collect::<Vec<_>>();
        let [shop, blog] = ["shop", "blog"].map(|name| [name.parse().unwrap()]);
        let taken = [fill(&shop), fill(&blog), fill(&[])];
        assert_eq!(taken.each_ref().map(Vec::len), [8, 6, 2]);
        assert_eq!(places.take(&shop).err(), Some(Group::Project(shop[0].clone())));
        drop(taken);
        assert_eq!(fill(&[]).len(), 16);
    }
}
