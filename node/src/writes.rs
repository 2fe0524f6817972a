//! The one way by which documents, objects and ID lists change (ADR 0028). gRPC, HTTP and the rollout controller
//! only translate.
//!
//! | module | subject |
//! |---|---|
//! | `pipeline` | the steps of every write: begin here |
//! | `request`, `answer`, `error` | what goes in and comes out |
//! | `publish`, `rollback`, `objects`, `lists` | what each kind of write proposes |
//! | `queue` | changes of objects that wait for a rollout |
//! | `size`, `validation`, `checks`, `targets` | the bounds, and the rules of formats, of policies and for bound keys |
//! | `pins` | what a write does to pins, and its warnings about them |
//! | `documents`, `turns`, `schedule` | reading documents, taking turns, and the times of a rollout |

mod answer;
mod checks;
mod documents;
mod error;
mod lists;
mod objects;
mod pins;
mod pipeline;
mod publish;
mod queue;
mod request;
mod rollback;
mod running;
mod schedule;
mod size;
mod targets;
mod turns;
mod validation;

use std::sync::Arc;

pub(crate) use answer::{Answer, Effect, GitRevert, ListChanged, Queued, Schedule};
pub(crate) use error::{Conflict, WriteError};
use meridian_model::KeyId;
use meridian_replication::Handle;
pub(crate) use queue::describe as describe_queued;
pub(crate) use request::{
    Author, ListChange, MAX_OBJECT_CHANGES, Mode, NamedChange, Options, Pace, Sender, To, What, WhenBusy,
    Write, reason, text,
};
use tokio::sync::Semaphore;

use crate::reads::access::Access;
use crate::shares::Shares;

/// Documents that are checked at once for writes. Each takes a core for up to a second.
const MAX_VALIDATIONS: usize = 2;

/// The same for dry runs, which have a lane of their own, so that a publish never waits for one.
const MAX_DRY_RUNS: usize = 1;

/// All listeners of a member share one, because it holds the turns and the bounds. Cheap to clone.
#[derive(Clone)]
pub struct Writes(Arc<Shared>);

struct Shared {
    handle: Handle,
    access: Arc<Access>,
    validations: Arc<Semaphore>,
    dry_runs: Arc<Semaphore>,
    waiting_dry_runs: Shares<KeyId>,
    turns: turns::Turns,
}

impl Writes {
    pub fn new(handle: Handle, access: Arc<Access>) -> Self {
        Self(Arc::new(Shared {
            handle,
            access,
            validations: Arc::new(Semaphore::new(MAX_VALIDATIONS)),
            dry_runs: Arc::new(Semaphore::new(MAX_DRY_RUNS)),
            waiting_dry_runs: Shares::new(),
            turns: turns::Turns::default(),
        }))
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.0.handle
    }

    pub(crate) fn access(&self) -> &Arc<Access> {
        &self.0.access
    }
}
