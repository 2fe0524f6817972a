//! What all writes of a member share: the turns, the bounds and the counts.

use std::sync::Arc;

use meridian_model::KeyId;
use meridian_replication::Handle;
use meridian_serve::reads::access::Access;
use meridian_serve::shares::Shares;

use super::interventions::Interventions;
use super::lane::Lane;
use super::line::Line;
use super::syncs::Syncs;

/// Documents that are checked at once for writes. Each takes a core for up to a second.
const MAX_VALIDATIONS: usize = 2;

/// The same for dry runs, which have a lane of their own, so that a publish never waits for one.
const MAX_DRY_RUNS: usize = 1;

/// The same for stops, which never wait for the check of a large document.
const MAX_STOPS: usize = 2;

/// All listeners of a member share one, because it holds the turns and the bounds. Cheap to clone.
#[derive(Clone)]
pub struct Writes(pub(super) Arc<Shared>);

pub(super) struct Shared {
    pub(super) handle: Handle,
    pub(super) access: Arc<Access>,
    pub(super) validations: Lane,
    pub(super) dry_runs: Lane,
    pub(super) stops: Lane,
    pub(super) waiting_dry_runs: Shares<KeyId>,
    /// Changes of objects take turns, so that they do not conflict in the log.
    pub(super) line: Line,
    pub(super) syncs: Syncs,
    pub(super) interventions: Interventions,
}

impl Writes {
    pub fn new(handle: Handle, access: Arc<Access>) -> Self {
        Self(Arc::new(Shared {
            handle,
            access,
            validations: Lane::new(MAX_VALIDATIONS),
            dry_runs: Lane::new(MAX_DRY_RUNS),
            stops: Lane::new(MAX_STOPS),
            waiting_dry_runs: Shares::default(),
            line: Line::new(),
            syncs: Syncs::default(),
            interventions: Interventions::default(),
        }))
    }

    pub fn handle(&self) -> &Handle {
        &self.0.handle
    }

    pub(crate) fn syncs(&self) -> &Syncs {
        &self.0.syncs
    }

    pub(crate) fn interventions(&self) -> &Interventions {
        &self.0.interventions
    }

    pub fn access(&self) -> &Arc<Access> {
        &self.0.access
    }
}
