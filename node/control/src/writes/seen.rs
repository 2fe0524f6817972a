//! Refuses a person's step on the queue if it would act on something other than what they saw.

use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, Shown};
use meridian_proto::admin_v2::SeenQueue;
use meridian_proto::reason;
use meridian_serve::grpc::status::because;
use tonic::{Code, Status};

use super::line::Turn;
use super::since::Since;
use super::{Sender, WriteError, Writes};

#[derive(Clone, Copy)]
pub(crate) enum QueueStep<'a> {
    Approve(u64),
    Remove(&'a [String]),
    Resume,
}

impl Writes {
    /// The caller holds the turn until its step is committed, so that no queued step is released in between.
    pub(crate) async fn compare_queue(
        &self,
        sender: &Sender,
        at: &EnvironmentRef,
        step: QueueStep<'_>,
        seen: &SeenQueue,
    ) -> Result<Turn, Status> {
        let busy = || WriteError::Busy(format!("too many changes of {at} wait: try again"));
        let turn = self.0.line.wait_as_edit(at, sender.deadline).await.ok_or_else(busy)?;
        match news(&self.handle().catalog().view().directory, at, step, seen) {
            Some(news) => Err(because(Code::FailedPrecondition, reason::OBJECT_CONFLICT, news)),
            None => Ok(turn),
        }
    }
}

fn news(directory: &Directory, at: &EnvironmentRef, step: QueueStep<'_>, seen: &SeenQueue) -> Option<String> {
    let concerned: Vec<_> = match step {
        QueueStep::Approve(number) => directory.queue(at).filter(|(own, _)| *own == number).collect(),
        QueueStep::Remove(words) => directory.named_in_queue(at, words).collect(),
        QueueStep::Resume => directory.queue(at).filter(|(_, change)| change.is_paused).collect(),
    };
    concerned.into_iter().find_map(|(number, change)| {
        let then = seen.changes.iter().find(|it| it.number == number);
        let halted_ms = change.halt.as_ref().map_or(0, |halt| halt.time_ms);
        match step {
            QueueStep::Resume => then
                .is_none_or(|then| then.halted_ms != halted_ms)
                .then(|| format!("change {number} was paused meanwhile")),
            // Once a sale has begun, its number names its end.
            _ if then.is_none_or(|then| then.steps_done != change.plan.steps_done) => {
                Some(format!("change {number} has made a step meanwhile"))
            }
            QueueStep::Approve(_) => {
                let since = Since::new(directory, at, seen.version);
                let id = change.ids().chain(change.uses()).find(|id| since.may_have_changed(id))?;
                Some(format!("{} {}", Shown(id), since.changed(id, seen.version)))
            }
            QueueStep::Remove(_) => None,
        }
    })
}
