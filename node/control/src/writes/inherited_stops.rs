//! Takes the stops that a leader of 0.6.0 has staged or queued to all regions, so that an abort cannot lose them.
//!
//! One whose value is not known could be a launch, so it keeps the way that it has begun.

use std::sync::Arc;
use std::time::Duration;

use meridian_flags::pins::held;
use meridian_flags::stop_values::{Choice, choose};
use meridian_model::queue::ObjectChange;
use meridian_model::{EnvironmentRef, RequestId};
use meridian_replication::reads::catalog::View;
use uuid::Uuid;

use super::pipeline::Job;
use super::{NamedChange, Options, Sender, What, Write, WriteError, Writes};

const ACTOR: &str = "upgrade";

const TIMEOUT: Duration = Duration::from_secs(60);

/// An older stop in a paused queue may have outlived its incident.
const MAX_QUEUED_AGE_MS: u64 = 24 * 60 * 60 * 1_000;

impl Writes {
    /// A node calls this whenever it becomes the leader.
    pub(super) async fn hasten_inherited_stops(&self) -> Result<(), WriteError> {
        let sender = Sender::of_cluster(ACTOR, TIMEOUT);
        self.handle().barrier(TIMEOUT).await?;
        let view = self.handle().catalog().view();
        let directory = &view.directory;
        for at in directory.queues() {
            for (number, change) in directory.queue(&at) {
                let age_ms = self.handle().now_ms().saturating_sub(change.time_ms);
                let is_plain = change.objects.iter().all(|object| object.change == ObjectChange::Stop(None));
                if is_plain && age_ms < MAX_QUEUED_AGE_MS {
                    let write = stop(&at, change.objects.iter().map(|object| &*object.id));
                    let queued = [(number, change.clone())];
                    unless_refused(Job::new(&self.0, &sender, &write).releasing(&queued).run().await)?;
                }
            }
        }
        for at in directory.running_rollouts().map(|(at, _)| at).collect::<Vec<_>>() {
            unless_refused(self.hasten_staged(&view, &sender, at).await)?;
        }
        Ok(())
    }

    async fn hasten_staged(
        &self,
        view: &View,
        sender: &Sender,
        at: &EnvironmentRef,
    ) -> Result<(), WriteError> {
        let directory = &view.directory;
        let (Some(running), Some(settled)) = (directory.running_rollout(at), directory.settled(at)) else {
            return Ok(());
        };
        let pins = directory.pins(at).filter(|(_, pin)| pin.stop.is_some() && pin.version == running.version);
        let mut pins: Vec<_> = pins.map(|(_, pin)| Arc::clone(pin)).collect();
        if pins.is_empty() {
            return Ok(());
        }
        let reader = stop(at, []);
        let Ok(settled) = Job::new(&self.0, sender, &reader).documents.index_of(settled).await? else {
            return Ok(());
        };
        pins.retain(|pin| {
            let Ok(Choice::Known(safe)) = choose(&pin.id, None, &[&settled], &[]) else { return false };
            held(&settled, pin).is_none()
                && pin.stop.as_ref().is_some_and(|stop| stop.value == safe.value.digest())
        });
        if pins.is_empty() {
            return Ok(());
        }
        let write = stop(at, pins.iter().map(|pin| &*pin.id));
        Job::new(&self.0, sender, &write).run().await.map(drop)
    }
}

fn stop<'a>(at: &EnvironmentRef, ids: impl IntoIterator<Item = &'a str>) -> Write {
    let changes =
        ids.into_iter().map(|id| NamedChange { name: id.to_owned(), change: ObjectChange::Stop(None) });
    Write {
        at: at.clone(),
        id: RequestId(Uuid::new_v4().into_bytes()),
        what: What::Objects { changes: changes.collect(), format: None },
        options: Options { reason: "stops no longer wait for stages".to_owned(), ..Options::default() },
    }
}

fn unless_refused<T>(result: Result<T, WriteError>) -> Result<(), WriteError> {
    result.err().filter(|error| !error.is_refusal()).map_or(Ok(()), Err)
}
