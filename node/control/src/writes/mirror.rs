//! The writes of a mirror (ADR 0035). They keep every pin, make none, and leave no trace in the log if they change nothing.
//!
//! A mirror never needs the first receipt of a repeated request, because it expects a version and begins anew after a
//! conflict.

mod document;
mod list;
mod take_back;

use meridian_flags::formats::change::Accepted;
use meridian_model::facts::Origin;
use meridian_model::mirror::{Mirror, Source};
use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Refusal};
use meridian_replication::ProposeError;

use super::objects::propose_objects;
use super::pipeline::{Job, MAX_ATTEMPTS};
use super::proposal::{Attempt, Proposal};
use super::queue::overtaken::overtake;
use super::syncs::{State, SyncStatus};
use super::{
    Conflict, MirrorOptions, NamedChange, Options, Pace, Receipt, Sender, Shared, What, Write, WriteError,
};

pub(super) async fn submit(
    shared: &Shared,
    sender: &Sender,
    write: &Write,
    asked: MirrorOptions,
) -> Result<Receipt, WriteError> {
    let job = Job::new(shared, sender, write);
    job.log.check_leader()?;
    job.log.handle.barrier(sender.time_left()).await?;
    let options =
        with_acceptance(&write.options, must_mirror(&job.log.view().directory, &write.at, asked.source)?);
    let write = Write { at: write.at.clone(), id: write.id, what: write.what.clone(), options };
    let job = Job::new(shared, sender, &write);
    let sent = match &write.what {
        What::Document { format, content } => {
            Some(document::read_sent(&job.log, &job.documents, *format, content).await?)
        }
        What::Objects { .. }
        | What::Rollback(_)
        | What::List(..)
        | What::Reconciliation(_)
        | What::Schemas => None,
    };
    let mut has_space = true;
    for _ in 0..MAX_ATTEMPTS {
        let view = job.log.view();
        let mirror = must_mirror(&view.directory, &write.at, asked.source)?;
        let mut proposal = match (SyncStatus::of_pause(&write.at, mirror), &write.what, &sent) {
            (Some(pause), ..) => Proposal::nothing(&view.directory, &write.at).held(pause),
            (None, What::List(name, change), _) => {
                list::propose_mirrored_list(&job.on(&view), name, change).await?
            }
            (None, _, Some(_)) if view.directory.is_locked(&write.at) => {
                let hold = SyncStatus::new(State::Held, Conflict::Locked(write.at.clone()));
                Proposal::nothing(&view.directory, &write.at).held(hold)
            }
            (None, _, Some(sent)) => {
                document::propose_mirrored(&job.on(&view), mirror, sent, has_space).await?
            }
            (None, _, None) => return Err(WriteError::Interrupted),
        };
        Box::pin(overtake(&job.on(&view), &mut proposal)).await?;
        if let Some(hold) = document::judge(&job.on(&view), &mut proposal).await? {
            proposal = Proposal::nothing(&view.directory, &write.at).held(hold);
        }
        let receipt = match proposal {
            Proposal { mutation: Some(_), .. } => job.commit(proposal).await,
            Proposal { facts: Some(facts), receipt, .. }
                if job.log.changes_pins(&facts) || facts.order > Some(mirror.order) =>
            {
                job.log.amend(facts).await.map(|()| receipt)
            }
            Proposal { receipt, .. } => Ok(receipt),
        };
        match receipt {
            Err(WriteError::Refused(Refusal::Stale)) => {}
            Err(WriteError::Propose { error: ProposeError::NoSpace(_), .. })
                if has_space && sent.is_some() =>
            {
                has_space = false;
            }
            receipt => return receipt,
        }
    }
    Err(WriteError::Busy(Refusal::Stale.to_string()))
}

/// The mirror of an environment, if it follows this source.
pub(crate) fn must_mirror<'d>(
    directory: &'d Directory,
    at: &EnvironmentRef,
    source: Source,
) -> Result<&'d Mirror, WriteError> {
    directory.find_environment(at)?;
    let mirror = directory.mirror(at).ok_or_else(|| Conflict::NotMirrored(at.clone()))?;
    let format = mirror.source.format;
    if mirror.source == source {
        return Ok(mirror);
    }
    let differs = if format == source.format { "key" } else { "format" };
    Err(Conflict::OtherSource { at: at.clone(), format, differs }.into())
}

/// Changes objects in all regions, as `--now` does, but without pins.
async fn propose_everywhere(
    attempt: &Attempt<'_>,
    changes: Vec<NamedChange>,
    reason: &str,
) -> Result<Proposal, WriteError> {
    let Write { at, id, options, .. } = attempt.write;
    let options =
        Options { pace: Pace::Now, reason: reason.to_owned(), mirror: options.mirror, ..Options::default() };
    let what = What::Objects { changes: changes.clone(), format: None };
    let write = Write { at: at.clone(), id: *id, what, options };
    let mut proposal = propose_objects(&Attempt { write: &write, ..*attempt }, &changes, None).await?;
    if let Some(facts) = &mut proposal.facts {
        facts.origin = Origin::Mirror;
    }
    // The rules of resumes are for operators, and a mirror only follows its source.
    proposal.derived = None;
    Ok(proposal)
}

impl Proposal {
    fn held(mut self, hold: SyncStatus) -> Self {
        self.receipt.hold = Some(hold);
        self
    }
}

/// The options that a mirror's write really has. An operator who accepts a removal accepts that of all objects too.
fn with_acceptance(options: &Options, mirror: &Mirror) -> Options {
    let mut accepted = mirror.accepted.clone();
    if accepted.iter().any(|name| name == "removed") {
        accepted.push("emptied".to_owned());
    }
    let reason = if accepted.is_empty() { "" } else { "accepted with `meridian mirror resume`" };
    Options { accepted: Accepted(accepted), reason: reason.to_owned(), keep_pins: true, ..options.clone() }
}
