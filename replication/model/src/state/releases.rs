//! The kept releases of all environments.

use std::sync::Arc;

use rpds::RedBlackTreeMapSync;

use crate::ids::{EnvironmentRef, Version};
use crate::project::Release;
use crate::sequence::Sequence;

/// Each environment has its own history, so that a search compares names only among the environments. None is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Releases(RedBlackTreeMapSync<EnvironmentRef, Sequence<Arc<Release>>>);

impl Releases {
    pub(crate) fn of(&self, at: &EnvironmentRef) -> Option<&Sequence<Arc<Release>>> {
        self.0.get(at)
    }

    /// By environment and version.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&EnvironmentRef, &Arc<Release>)> {
        self.0.iter().flat_map(|(at, history)| history.iter().map(move |(_, release)| (at, release)))
    }

    pub(crate) fn insert(&mut self, at: &EnvironmentRef, release: Release) {
        if let Some(history) = self.0.get_mut(at) {
            return history.insert(release.version, Arc::new(release));
        }
        let mut history = Sequence::default();
        history.insert(release.version, Arc::new(release));
        self.0.insert_mut(at.clone(), history);
    }

    pub(crate) fn remove(&mut self, at: &EnvironmentRef, version: Version) -> Option<Arc<Release>> {
        let history = self.0.get_mut(at)?;
        let release = history.remove(version);
        if history.is_empty() {
            self.0.remove_mut(at);
        }
        release
    }
}
