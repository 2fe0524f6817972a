//! Decides what kind of write a request is, and which way it takes to the regions. Both functions are pure.

use meridian_model::EnvironmentRef;
use meridian_model::queue::ObjectChange;
use meridian_model::state::Directory;

use super::{Options, Pace, What, WhenBusy};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Nothing but stops.
    Stop,
    /// Nothing but resumes.
    Resume,
    /// Any other change that only sets switches.
    Switch,
    Edit,
    Document,
    /// Also an abort, a revert, and the undoing of the last change of flags.
    Rollback,
    List,
    Reconciliation,
    Schemas,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Immediate,
    /// While another rollout runs, the write must replace that, or is refused.
    Staged,
    Queued,
}

/// What the route depends on in an environment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stages {
    /// A change would begin a rollout.
    apply: bool,
    is_rolling_out: bool,
    /// The policy lets every switch skip them.
    spare_switches: bool,
}

impl Kind {
    pub(super) fn only_switches(self) -> bool {
        matches!(self, Self::Stop | Self::Resume | Self::Switch)
    }
}

impl Stages {
    pub(super) fn of(directory: &Directory, at: &EnvironmentRef) -> Self {
        let policy = directory.policy_of(at).map(|(_, policy)| policy);
        let running = directory.running_rollout(at);
        Self {
            // A first version has nothing to go back to.
            apply: policy.is_some_and(|policy| policy.has_stages()) && directory.head(at) > 0,
            is_rolling_out: running.is_some(),
            spare_switches: policy.is_some_and(|policy| policy.switches_now)
                || running.is_some_and(|running| running.policy.switches_now),
        }
    }

    /// Whether a write has to skip them to be immediate.
    pub(super) fn delay(self) -> bool {
        self.apply || self.is_rolling_out
    }
}

pub(super) fn classify(what: &What, options: &Options) -> Kind {
    let changes = match what {
        What::Objects { changes, .. } => changes,
        What::Document { .. } => return Kind::Document,
        What::Rollback(_) => return Kind::Rollback,
        What::List(..) => return Kind::List,
        What::Reconciliation(_) => return Kind::Reconciliation,
        What::Schemas => return Kind::Schemas,
    };
    let all = |test: fn(&ObjectChange) -> bool| changes.iter().all(|named| test(&named.change));
    if options.mirror.is_some() {
        // A mirror changes objects only to copy their switches, or to take their launch back.
        Kind::Switch
    } else if all(ObjectChange::is_stop) {
        Kind::Stop
    } else if all(|change| *change == ObjectChange::Resume) {
        Kind::Resume
    } else if all(|change| *change == ObjectChange::AsInVersion(0)) {
        Kind::Rollback
    } else if all(ObjectChange::is_switch) {
        Kind::Switch
    } else {
        Kind::Edit
    }
}

pub(super) fn route(kind: Kind, options: &Options, stages: Stages) -> Route {
    match kind {
        Kind::Stop | Kind::Rollback | Kind::List | Kind::Reconciliation | Kind::Schemas => Route::Immediate,
        _ if options.timing.is_some() => Route::Queued,
        _ if options.pace == Pace::Now => Route::Immediate,
        Kind::Resume | Kind::Switch if stages.spare_switches => Route::Immediate,
        _ if stages.is_rolling_out && options.when_busy == WhenBusy::Queue => Route::Queued,
        _ if stages.delay() || matches!(options.pace, Pace::Named(_)) => Route::Staged,
        Kind::Resume | Kind::Switch | Kind::Edit | Kind::Document => Route::Immediate,
    }
}

#[cfg(test)]
mod tests {
    use meridian_model::queue::{Edit, EditKind};

    use super::*;
    use crate::writes::NamedChange;

    fn objects(changes: &[ObjectChange]) -> What {
        let named = |change: &ObjectChange| NamedChange { name: "a".to_owned(), change: change.clone() };
        What::Objects { changes: changes.iter().map(named).collect(), format: None }
    }

    #[test]
    fn only_a_write_of_nothing_but_stops_is_a_stop() {
        use ObjectChange::{AsInVersion, Delete, Resume, Stop, Switch};
        let edit = Edit { kind: EditKind::Rules, json: "{}".into(), active: Some(false) };
        for (changes, kind) in [
            (vec![Stop(None), Stop(Some("5".to_owned()))], Kind::Stop),
            (vec![Stop(None), Switch(false)], Kind::Switch),
            (vec![Stop(None), Switch(true)], Kind::Switch),
            (vec![Stop(None), Resume], Kind::Switch),
            (vec![Stop(None), Delete], Kind::Edit),
            (vec![ObjectChange::Edit(edit)], Kind::Edit),
            (vec![Resume, Resume], Kind::Resume),
            (vec![AsInVersion(0)], Kind::Rollback),
            (vec![AsInVersion(0), Delete], Kind::Edit),
            (vec![AsInVersion(3)], Kind::Edit),
        ] {
            assert_eq!(classify(&objects(&changes), &Options::default()), kind, "{changes:?}");
        }
    }

    #[test]
    fn route_follows_kind_options_and_stages() {
        use Route::{Immediate, Queued, Staged};
        let staged = Stages { apply: true, ..Stages::default() };
        let busy = Stages { is_rolling_out: true, ..staged };
        let situations = [Stages::default(), staged, busy, Stages { spare_switches: true, ..busy }];
        let plain = Options::default();
        let now = Options { pace: Pace::Now, ..Options::default() };
        let queue = Options { when_busy: WhenBusy::Queue, ..Options::default() };
        for (kind, options, routes) in [
            (Kind::Stop, &plain, [Immediate; 4]),
            (Kind::Stop, &now, [Immediate; 4]),
            (Kind::Stop, &queue, [Immediate; 4]),
            (Kind::Rollback, &plain, [Immediate; 4]),
            (Kind::Resume, &plain, [Immediate, Staged, Staged, Immediate]),
            (Kind::Switch, &queue, [Immediate, Staged, Queued, Immediate]),
            (Kind::Edit, &plain, [Immediate, Staged, Staged, Staged]),
            (Kind::Edit, &queue, [Immediate, Staged, Queued, Queued]),
            (Kind::Edit, &now, [Immediate; 4]),
            (Kind::Document, &plain, [Immediate, Staged, Staged, Staged]),
        ] {
            assert_eq!(situations.map(|stages| route(kind, options, stages)), routes, "{kind:?}");
        }
    }
}
