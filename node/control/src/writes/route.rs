//! Decides which way a write takes to the regions.

use meridian_model::EnvironmentRef;
use meridian_model::state::Directory;

use super::{Kind, Options, Pace, WhenBusy};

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

pub(super) fn route(kind: Kind, options: &Options, stages: Stages) -> Route {
    match kind {
        // A stop has a timing only if it waits for an approval.
        _ if options.timing.is_some() => Route::Queued,
        Kind::Stop | Kind::Rollback | Kind::List | Kind::Reconciliation | Kind::Schemas => Route::Immediate,
        _ if matches!(options.pace, Pace::Now | Pace::Unstaged) => Route::Immediate,
        Kind::Resume | Kind::Switch if stages.spare_switches => Route::Immediate,
        _ if stages.is_rolling_out && options.when_busy == WhenBusy::Queue => Route::Queued,
        _ if stages.delay() || matches!(options.pace, Pace::Named(_)) => Route::Staged,
        Kind::Resume | Kind::Switch | Kind::Edit | Kind::Document => Route::Immediate,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
