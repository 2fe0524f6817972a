//! The one way by which documents, objects and ID lists change (ADR 0028). gRPC, HTTP and the rollout controller
//! only translate.
//!
//! | module | subject |
//! |---|---|
//! | `pipeline` | the steps of every write: begin here |
//! | `route` | the kind of a write, and its way to the regions |
//! | `request`, `receipt`, `error` | what goes in and comes out |
//! | `attempt`, `log` | what the preparation of a write may see, and what proposes its result |
//! | `publish`, `rollback`, `flag_rollback`, `objects`, `lists`, `reconciliation` | what each kind of write proposes |
//! | `rollback_target` | what a plain rollback must know about stops and other rollbacks |
//! | `authored` | the documents of releases without their stops |
//! | `retry` | how a repeated request is recognised, and what it is told |
//! | `mirror` | the writes of mirrors, their syncs, and the rule that off wins |
//! | `mitigations` | whether a rollout is a mitigation |
//! | `draft` | the documents that a change of objects gives |
//! | `queue` | changes of objects that wait for a rollout |
//! | `size`, `validation`, `checks`, `targets` | the bounds, and the rules of formats, of policies and for bound keys |
//! | `approvals`, `schemas` | who must agree to a write, and the values that it may give |
//! | `running`, `interventions` | the refusal during a rollout, and the count of emergency changes |
//! | `changes` | the changed ids that a release records |
//! | `faults` | the warnings about flags that nodes cannot evaluate |
//! | `pins` | asking `meridian_flags::pins` what a write does to pins and stops, and the warnings about that |
//! | `documents`, `line`, `turns`, `schedule` | reading documents, waiting for other writes, and the times of a rollout |

mod approvals;
mod attempt;
mod authored;
mod changes;
mod checks;
mod documents;
mod draft;
mod error;
mod faults;
mod flag_rollback;
mod interventions;
mod line;
mod lists;
mod log;
mod mirror;
mod mitigations;
mod objects;
mod pins;
mod pipeline;
mod publish;
mod queue;
mod receipt;
mod reconciliation;
mod request;
mod retry;
mod rollback;
mod rollback_target;
mod route;
mod running;
mod schedule;
mod schemas;
mod size;
mod targets;
mod turns;
mod validation;

use std::sync::Arc;

pub(crate) use error::{Conflict, WriteError, describe_pin};
pub(crate) use interventions::Interventions;
pub(crate) use log::check_working_leader;
use meridian_model::KeyId;
use meridian_replication::Handle;
pub(crate) use mirror::{Overdue, State as MirrorState, SyncStatus, must_mirror};
pub(crate) use objects::resolve as resolve_changes;
pub(crate) use queue::after_each;
pub(crate) use queue::describe as describe_queued;
pub(crate) use receipt::{Effect, GitRevert, ListChanged, Queued, Receipt, Schedule};
pub(crate) use request::Timing;
pub(crate) use request::{
    Author, ListChange, LostDocument, MAX_OBJECT_CHANGES, MirrorOptions, Mode, NamedChange, Options, Pace,
    Sender, To, What, WhenBusy, Write, check_objects, old_versions, reason, text,
};
pub(crate) use route::{Kind, Route};

use meridian_serve::reads::access::Access;
use meridian_serve::shares::Shares;

use self::validation::Lane;

/// Documents that are checked at once for writes. Each takes a core for up to a second.
const MAX_VALIDATIONS: usize = 2;

/// The same for dry runs, which have a lane of their own, so that a publish never waits for one.
const MAX_DRY_RUNS: usize = 1;

/// The same for stops, which never wait for the check of a large document.
const MAX_STOPS: usize = 2;

/// All listeners of a member share one, because it holds the turns and the bounds. Cheap to clone.
#[derive(Clone)]
pub struct Writes(Arc<Shared>);

struct Shared {
    handle: Handle,
    access: Arc<Access>,
    validations: Lane,
    dry_runs: Lane,
    stops: Lane,
    waiting_dry_runs: Shares<KeyId>,
    /// Changes of objects take turns, so that they do not conflict in the log.
    line: line::Line,
    syncs: mirror::Syncs,
    interventions: Interventions,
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
            line: line::Line::new(),
            syncs: mirror::Syncs::default(),
            interventions: Interventions::default(),
        }))
    }

    pub fn handle(&self) -> &Handle {
        &self.0.handle
    }

    pub(crate) fn syncs(&self) -> &mirror::Syncs {
        &self.0.syncs
    }

    pub(crate) fn interventions(&self) -> &Interventions {
        &self.0.interventions
    }

    pub fn access(&self) -> &Arc<Access> {
        &self.0.access
    }
}
