//! Passes the views of the state machine to the catalog, or hides them while the member catches up.

use std::sync::Arc;

use meridian_model::EnvironmentRef;
use meridian_model::row::RowKey;
use parking_lot::Mutex;

use crate::reads::catalog::{Catalog, View};
use crate::trace::Cause;

/// Beyond this many rows and environments the hidden changes are forgotten. The catalog then wakes all watchers, and
/// edges get a full copy.
const MAX_HIDDEN_CHANGES: usize = 16_384;

/// Outlives each state machine, like the catalog.
pub(crate) struct Publisher {
    catalog: Arc<Catalog>,
    visibility: Mutex<Visibility>,
}

enum Visibility {
    Shown,
    /// Holds the newest view, if there is one that the catalog lacks.
    Hidden(Option<Box<Update>>),
}

struct Update {
    view: View,
    /// `None` if they are unknown, as after a snapshot.
    changes: Option<Changes>,
}

/// What distinguishes a view from the one before.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) touched: Vec<(Option<Cause>, EnvironmentRef)>,
    pub(super) row_keys: Vec<Vec<u8>>,
    /// See [`Catalog::arrived`].
    pub(super) arrived: Vec<u64>,
}

impl Publisher {
    pub(crate) fn new(catalog: Arc<Catalog>) -> Self {
        Self { catalog, visibility: Mutex::new(Visibility::Shown) }
    }

    pub(super) fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    /// The revision of the newest view, hidden or not.
    pub(crate) fn revision(&self) -> u64 {
        match &*self.visibility.lock() {
            Visibility::Hidden(Some(update)) => update.view.revision,
            Visibility::Hidden(None) | Visibility::Shown => self.catalog.revision(),
        }
    }

    /// Whether a view is hidden that is older than `revision`, and has no stop, rollback or other pin that readers lack.
    pub(crate) fn hides_needless_step(&self, revision: u64) -> bool {
        let Visibility::Hidden(Some(update)) = &*self.visibility.lock() else { return false };
        let (shown, hidden) = (self.catalog.view(), &update.view);
        let newest_pin = |view: &View, at| view.directory.pins(at).map(|(number, _)| number).max();
        let has_new_pin =
            hidden.directory.pinnings().any(|(at, _)| newest_pin(hidden, at) > newest_pin(&shown, at));
        hidden.revision < revision && !has_new_pin
    }

    /// Keeps the catalog as it is until [`Self::show`]. Returns whether views were shown until now.
    pub(crate) fn hide(&self) -> bool {
        let mut visibility = self.visibility.lock();
        let was_shown = matches!(*visibility, Visibility::Shown);
        if was_shown {
            *visibility = Visibility::Hidden(None);
        }
        was_shown
    }

    /// Publishes the newest view in one step, and each later one at once.
    pub(crate) fn show(&self) {
        let mut visibility = self.visibility.lock();
        if let Visibility::Hidden(Some(update)) = std::mem::replace(&mut *visibility, Visibility::Shown) {
            self.send(*update);
        }
    }

    pub(super) fn publish(&self, view: View, changes: Option<Changes>) {
        match &mut *self.visibility.lock() {
            Visibility::Shown => self.send(Update { view, changes }),
            Visibility::Hidden(hidden) => {
                let earlier = hidden.take().map_or_else(|| Some(Changes::default()), |update| update.changes);
                let changes = earlier.zip(changes).and_then(|(earlier, later)| earlier.followed_by(later));
                *hidden = Some(Box::new(Update { view, changes }));
            }
        }
    }

    fn send(&self, Update { view, changes }: Update) {
        let Some(Changes { touched, row_keys, arrived }) = changes else { return self.catalog.replace(view) };
        self.catalog.publish(view, touched, row_keys.iter().map(Vec::as_slice));
        self.catalog.arrived(&arrived);
    }
}

impl Changes {
    /// `None` if there are too many.
    fn followed_by(mut self, later: Self) -> Option<Self> {
        self.touched.extend(later.touched);
        self.row_keys.extend(later.row_keys.into_iter().filter(|key| RowKey::is_for_edges(key)));
        self.arrived.extend(later.arrived);
        (self.touched.len() + self.row_keys.len() <= MAX_HIDDEN_CHANGES).then_some(self)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;

    use super::*;

    fn hiding() -> Publisher {
        let publisher = Publisher::new(Arc::new(Catalog::new("eu-west".parse().unwrap(), View::default())));
        assert!(publisher.hide() && !publisher.hide());
        publisher
    }

    fn view(revision: u64) -> View {
        View { revision, ..View::default() }
    }

    fn at(name: &str) -> EnvironmentRef {
        EnvironmentRef::parse("shop", name).unwrap()
    }

    fn row(name: &str) -> Vec<u8> {
        RowKey::Environment(at(name)).encode()
    }

    fn change(name: &str, rows: usize) -> Changes {
        Changes { touched: vec![(None, at(name))], row_keys: vec![row(name); rows], arrived: vec![1] }
    }

    #[tokio::test]
    async fn hidden_views_reach_watchers_and_edges_as_one_change() {
        let publisher = hiding();
        let catalog = publisher.catalog();
        let mut watchers = ["live", "test", "other"].map(|name| catalog.subscribe(&at(name), ()));
        let mut woken = || watchers.each_mut().map(|watcher| watcher.changed().now_or_never().is_some());
        publisher.publish(view(1), Some(change("live", 1)));
        publisher.publish(view(2), Some(change("test", 1)));
        assert_eq!((catalog.revision(), publisher.revision(), woken()), (0, 2, [false; 3]));

        publisher.show();
        assert_eq!((catalog.revision(), woken()), (2, [true, true, false]));
        assert_eq!(catalog.changed_since(0), Some([row("live"), row("test")].into()));
        publisher.publish(view(3), Some(change("live", 1)));
        assert_eq!(catalog.revision(), 3);
    }

    #[tokio::test]
    async fn hidden_snapshot_or_long_log_replaces_the_view_with_the_log_after_it() {
        for first in [None, Some(change("live", MAX_HIDDEN_CHANGES))] {
            let publisher = hiding();
            publisher.publish(view(8), first);
            publisher.publish(view(9), Some(change("live", 1)));
            assert_eq!(publisher.catalog().revision(), 0);
            publisher.show();
            assert_eq!((publisher.catalog().revision(), publisher.catalog().changed_since(0)), (9, None));
        }
    }
}
