//! The one way by which documents, objects and ID lists change (ADR 0028). gRPC, HTTP and the rollout controller
//! only translate.
//!
//! The leader proposes, judges and describes each write. Begin with `prepare`. A module imports only modules below it in this
//! table, or beside it.
//!
//! | module | subject |
//! |---|---|
//! | `previews`, `seen` | what queued changes will do, and whether they are still as a person saw them |
//! | `submit`, `mirror`, `releasing` | the three callers: an operator, a mirror, and the queue when a change is due |
//! | `pipeline`, `retry` | the attempts of a write, its commit, and what a repeated request is told |
//! | `prepare` | one attempt: propose, judge, describe |
//! | `judge`, `yielding` | the list of rules, and whether an edit may wait for a rollout or pass it |
//! | `enqueue` | turns a proposal into an entry of the queue |
//! | `publish`, `rollback`, `objects`, `lists`, `reconciliation` | what each kind of write proposes |
//! | `approvals`, `checks`, `schemas`, `overwriting`, `resumes`, `queue` | the rules that need more than a line |
//! | `last_change`, `rollback_target`, `mitigations`, `harmlessness` | questions about the history, the running rollout and a proposal |
//! | `steps`, `merges`, `since`, `resolve` | what a queued or older change means on the newest document |
//! | `changes`, `faults`, `running`, `schedule` | what a receipt or a refusal says |
//! | `proposal`, `log` | what an attempt may see and has made, and what commits that |
//! | `pins` | asks `meridian_flags::pins` about authored documents, pins and stops |
//! | `validation`, `size`, `targets` | the rules of formats, the bounds, and the rules for bound keys |
//! | `documents`, `draft` | the documents that a write reads, and those that a change of objects gives |
//! | `shared`, `lane`, `line`, `turns`, `syncs`, `interventions` | what the writes of a member wait for, and what it remembers |
//! | `request`, `route`, `receipt`, `error`, `objection`, `wording` | what goes in and comes out |

mod approvals;
mod changes;
mod checks;
mod documents;
mod draft;
mod enqueue;
mod error;
mod faults;
mod harmlessness;
mod interventions;
mod judge;
mod lane;
mod last_change;
mod line;
mod lists;
mod log;
mod merges;
mod mirror;
mod mitigations;
mod objection;
mod objects;
mod overwriting;
mod pins;
mod pipeline;
mod prepare;
mod previews;
mod proposal;
mod publish;
mod queue;
mod receipt;
mod reconciliation;
mod releasing;
mod request;
mod resolve;
mod resumes;
mod retry;
mod rollback;
mod rollback_target;
mod route;
mod running;
mod schedule;
mod schemas;
mod seen;
mod shared;
mod since;
mod size;
mod steps;
mod submit;
mod syncs;
mod targets;
mod turns;
mod validation;
mod wording;
mod yielding;

pub(crate) use error::{Conflict, WriteError};
pub(crate) use interventions::Interventions;
pub(crate) use log::check_working_leader;
pub(crate) use mirror::must_mirror;
pub(crate) use objection::Objection;
pub(crate) use queue::describe as describe_queued;
pub(crate) use receipt::{Effect, GitRevert, ListChanged, Queued, Receipt, Schedule};
pub(crate) use request::{
    Author, Kind, ListChange, LostDocument, MAX_OBJECT_CHANGES, MirrorOptions, Mode, NamedChange, Options,
    Pace, Reading, Sender, Side, Timing, To, What, WhenBusy, Write, check_objects, old_versions, reason,
    text,
};
pub(crate) use resolve::resolve as resolve_changes;
pub(crate) use route::Route;
pub(crate) use seen::QueueStep;
use shared::Shared;
pub use shared::Writes;
pub(crate) use syncs::{Overdue, State as MirrorState, SyncStatus};
pub(crate) use wording::describe_pin;
