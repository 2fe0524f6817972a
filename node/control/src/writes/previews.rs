//! Tells what queued changes will do. Any member answers.

use std::slice::from_ref;
use std::sync::Arc;

use meridian_flags::harmless::{Harmless, prove};
use meridian_flags::objects::Index;
use meridian_flags::pins::Forms;
use meridian_model::EnvironmentRef;
use meridian_model::queue::QueuedChange;
use meridian_replication::reads::catalog::View;

use super::faults::warn_of_faults;
use super::objects::preview;
use super::pipeline::Job;
use super::proposal::Attempt;
use super::queue::Numbered;
use super::releasing::write_of;
use super::steps::{Steps, forecast, named};
use super::{Mode, Receipt, Sender, Write, WriteError, Writes};

impl Writes {
    /// The served document at a later time, with the numbers of the changes that have a step until then.
    pub(crate) async fn forecast(
        &self,
        view: &View,
        sender: &Sender,
        at: &EnvironmentRef,
        time_ms: u64,
    ) -> Result<(Arc<Index>, Vec<u64>), WriteError> {
        let write = dry_run(view, at, &[]);
        let job = Job::new(&self.0, sender, &write);
        let attempt = job.on(view);
        let (newest, all) = (newest(&attempt).await?, Steps::load_where(&attempt, |_, _| true).await?);
        let due =
            all.iter().filter(|steps| steps.due_ms() <= Some(time_ms)).map(|steps| steps.number).collect();
        job.documents.run(move || Ok((forecast(all, newest, time_ms).served, due))).await
    }

    /// The served document before the next step of a change, and after each of its steps.
    pub(crate) async fn documents_of_steps(
        &self,
        view: &View,
        sender: &Sender,
        at: &EnvironmentRef,
        (number, change): &Numbered,
    ) -> Result<Vec<Arc<Index>>, WriteError> {
        let write = dry_run(view, at, &[]);
        let job = Job::new(&self.0, sender, &write);
        let attempt = job.on(view);
        let (newest, own) = (newest(&attempt).await?, Steps::load(&attempt, *number, change).await?);
        let shares_object = |other: u64, it: &QueuedChange| {
            other != *number && it.ids().any(|id| change.ids().any(|own| own == id))
        };
        let others = Steps::load_where(&attempt, shares_object).await?;
        let work = move || {
            let mut before = newest;
            let mut after = own.clone().each(&before)?;
            // An approver sees the change by itself, because earlier ones may never happen. Only if that shows nothing, as
            // for the return of a price, are those made first.
            if prove(&before.served, &after[0].served) == Some(Harmless::Same) {
                before = forecast(others, before, own.due_ms().unwrap_or(0));
                after = own.each(&before)?;
            }
            Ok([before].into_iter().chain(after).map(|forms| forms.served).collect())
        };
        job.documents.run(work).await
    }

    /// Describes the next step of a change as if it were made now.
    pub(crate) async fn preview_queued(
        &self,
        view: &View,
        sender: &Sender,
        at: &EnvironmentRef,
        entry: &Numbered,
    ) -> Result<Receipt, WriteError> {
        let write = dry_run(view, at, from_ref(entry));
        let job = Job::new(&self.0, sender, &write).releasing(from_ref(entry));
        let mut receipt = preview(&job.on(view), &named(&entry.1)).await?;
        Box::pin(warn_of_faults(&self.0.access, sender, &write, &mut receipt)).await;
        Ok(receipt)
    }
}

fn dry_run(view: &View, at: &EnvironmentRef, queued: &[Numbered]) -> Write {
    let mut write = write_of(at, view.directory.head(at), queued);
    write.options.mode = Mode::DryRun;
    write
}

async fn newest(attempt: &Attempt<'_>) -> Result<Forms, WriteError> {
    let (directory, at) = (attempt.directory, &attempt.write.at);
    attempt.pins().forms(&*directory.find_release(at, directory.head(at))?).await
}
