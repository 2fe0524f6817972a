//! The way in for each write of an operator or a mirror.

use super::faults::warn_of_faults;
use super::pipeline::Job;
use super::{Author, Mode, Receipt, Sender, Write, WriteError, Writes, mirror, pins, retry, running};

impl Writes {
    /// Makes a write at most once, and as a whole. The caller has checked the operator's role.
    pub(crate) async fn submit(&self, sender: &Sender, write: &Write) -> Result<Receipt, WriteError> {
        self.check_overrides(sender, write)?;
        write.check()?;
        let job = Job::new(&self.0, sender, write);
        let head = job.log.view().directory.head(&write.at);
        let mut receipt = match write.options.mirror {
            Some(asked) => Box::pin(mirror::submit(&self.0, sender, write, asked)).await?,
            None => job.run().await.map_err(|error| running::explain(&self.0, &write.at, error))?,
        };
        receipt.kind = Some(write.kind());
        retry::warn_if_outdated(&mut receipt, head);
        self.0.interventions.count(write, &receipt);
        pins::warn_of_pause(&job.log.view().directory, &write.at, &mut receipt);
        if receipt.written.is_some() {
            Box::pin(warn_of_faults(&self.0.access, sender, write, &mut receipt)).await;
        }
        Ok(receipt)
    }

    /// A plan may have any option, because it uses them to find out what a change needs.
    fn check_overrides(&self, sender: &Sender, write: &Write) -> Result<(), WriteError> {
        if write.options.mode == Mode::Plan {
            return Ok(());
        }
        let Author::Operator(operator) = &sender.author else { return Ok(()) };
        let Some(flag) = write.options.overriding_flag(write.kind()) else { return Ok(()) };
        operator.must_override(flag).map_err(|lack| {
            self.0.access.auth.denials().note(lack.reason(), sender.addresses.seen, Some(operator));
            WriteError::NotAllowed(lack)
        })
    }
}
