//! The model test of mitigations. Its model is the set of users who are exposed.
//!
//! 1. A check or an alert leaves a rollout that only takes users out of that set, and aborts one that adds a user.
//! 2. Neither a mirror nor its rollout exposes a user that the source does not expose.
//! 3. A mitigation begins in the first stage, and an operator's abort ends it.
//! 4. No resume overtakes a queued correction.
//! 5. A stop is immediate for a policy-only token too, and nothing that was queued before it refuses it or lifts it.

use std::cell::RefCell;
use std::rc::Rc;

use anyhow::{Context as _, Result, bail, ensure};
use meridian_chaos::random::Random;
use meridian_client::Error;
use meridian_client::proto::admin::{ObjectChange, object_change};
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{self as v2, Effect};
use meridian_model::Format;
use meridian_model::bounds::MAX_QUEUED_CHANGES;
use serde_json::Value;

use super::calls::{Calls, mirror_source, new_id, options_with};
use super::exposure::{Exposed, Exposure, format_of, put, stop_or_resume, with_share};
use super::flags::{self, FLAGS, Flag};
use super::journal::Journal;
use super::operators::OPERATORS;
use super::words::{MIRROR, PIPELINE, Pace, STAGES, Ticket};
use crate::nodes;
use crate::plan::Plan;

const STEPS: u64 = 40;
const INCIDENTS: u64 = 4;
const SHARES: [u64; 3] = [0, 50, 100];

struct Run {
    calls: Calls,
    journal: Rc<RefCell<Journal>>,
    random: Random,
    format: Format,
    /// The share of each of the [`FLAGS`] in the operators' file, or at the mirror's source.
    shares: [u64; FLAGS.len()],
    /// Versions do not begin at 1 after a restore.
    first_version: u64,
    version: u64,
    /// In the order of the stages.
    regions: Vec<Exposed>,
    /// From before the running rollout.
    settled: Exposed,
    exposure: Exposure,
}

/// Runs on the cluster that another model test has prepared, in one environment for operators and one for a mirror.
pub(super) async fn run(plan: Plan, journal: Rc<RefCell<Journal>>) -> Result<()> {
    let format = format_of(plan.seed);
    for (environment, has_mirror) in [("checked", false), ("mirrored", true)] {
        let mut run = Run {
            calls: Calls::in_new_environment(&plan, environment).await?,
            journal: journal.clone(),
            random: Random(plan.seed),
            format,
            shares: [50; _],
            first_version: 0,
            version: 0,
            regions: Vec::new(),
            settled: Exposed::new(),
            exposure: Exposure::new(format),
        };
        run.write(run.document(), Pace::Usual).await?;
        run.first_version = run.version;
        if has_mirror {
            run.calls.add_mirror(run.format).await?;
        }
        for number in 1..=STEPS {
            let name = format!("step {number} of retreats in {environment}, {}", run.format);
            run.journal.borrow_mut().note(name.clone());
            if has_mirror { run.mirror_step().await } else { run.operator_step().await }.context(name)?;
        }
        if !has_mirror {
            for number in 1..=INCIDENTS {
                let name = format!("incident {number}, {}", run.format);
                run.journal.borrow_mut().note(name.clone());
                Box::pin(run.incident(number % 2 == 0)).await.context(name)?;
            }
        }
    }
    Ok(())
}

impl Run {
    async fn operator_step(&mut self) -> Result<()> {
        let Some(stage) = self.calls.stage().await? else { return self.begin_rollout().await };
        let node = self.random.below(self.regions.len());
        match self.random.below(12) {
            0..4 => self.advance(stage).await,
            4 => {
                self.write(What::Abort(v2::Abort::default()), Pace::Usual).await?;
                ensure!(self.calls.stage().await?.is_none(), "an operator's abort is ignored");
                Ok(())
            }
            5 => {
                let flag = FLAGS[self.random.below(FLAGS.len())];
                self.settled.retain(|(name, _)| *name != flag.name);
                self.write(stop_or_resume(flag, false), Pace::Now).await
            }
            6 => {
                self.calls.move_leader(nodes::id(node)).await;
                self.fail(None).await
            }
            7..9 => self.fail(None).await,
            _ => self.fail(Some(node)).await,
        }
    }

    async fn begin_rollout(&mut self) -> Result<()> {
        self.settled.clone_from(&self.regions[0]);
        let position = self.move_share();
        let flag = FLAGS[position];
        let id = flags::id(self.format, flag.name);
        let is_stopped = self.calls.stopped().await?.contains(&id);
        let change = |change| {
            let mut objects = v2::Objects::default();
            objects.changes = vec![ObjectChange { id, change: Some(change) }];
            What::Objects(objects)
        };
        let what = match self.random.below(5) {
            0..3 if is_stopped => stop_or_resume(flag, true),
            0 | 1 => change(object_change::Change::AsInVersion(
                self.random.within(self.first_version..self.version + 1),
            )),
            2 | 3 => change(object_change::Change::Put(self.object(position).to_string().into())),
            _ => self.document(),
        };
        self.write(what, Pace::Usual).await?;
        ensure!(self.regions[1..].iter().all(|region| *region == self.settled), "a change skips a stage");
        Ok(())
    }

    /// The first flag fails beside a launch, which may be its own. An alert stops it, or its correction is queued.
    async fn incident(&mut self, is_alerted: bool) -> Result<()> {
        let flag = FLAGS[0];
        self.finish_rollout().await?;
        for flag in FLAGS {
            self.write(stop_or_resume(flag, true), Pace::Now).await?;
        }
        self.shares = [50; _];
        self.write(self.document(), Pace::Now).await?;
        self.shares[self.random.below(2)] = 100;
        self.write(self.document(), Pace::Usual).await?;
        if self.random.one_in(2) {
            self.advance(1).await?;
        }
        if is_alerted {
            self.stop_beside_queue(flag).await?;
        } else {
            let ticket = self.queue_correction(flag).await?;
            if let Ticket::Dropped(why) = self.drain(&ticket).await? {
                bail!("the queue drops a retreat: {why}");
            }
            self.write(stop_or_resume(flag, true), Pace::Now).await?;
        }
        self.calls.empty_queue().await?;
        self.must_not_expose(flag).await?;
        self.finish_rollout().await?;
        self.must_not_expose(flag).await
    }

    /// An alert's stop meets what a colleague has queued, and then the rollout ends in one of its ways.
    async fn stop_beside_queue(&mut self, flag: Flag) -> Result<()> {
        let ticket = match self.random.below(4) {
            0 => self.queue(put(self.format, &[flag.name], 75)).await?,
            1 => self.queue(put(self.format, &[FLAGS[1].name, flag.name], 75)).await?,
            2 => self.queue(stop_or_resume(flag, true)).await?,
            _ => {
                for number in 1..MAX_QUEUED_CHANGES {
                    self.queue(put(self.format, &[&format!("new-{number}")], 75)).await?;
                }
                self.queue(put(self.format, &[flag.name], 75)).await?
            }
        };
        self.stop_by_alert(flag).await?;
        self.must_not_expose(flag).await?;
        match self.random.below(6) {
            0 => self.write(What::Abort(v2::Abort::default()), Pace::Usual).await,
            1 => self.calls.fail_check().await.map(drop),
            choice @ (2 | 3) => {
                self.shares[1] = 0;
                self.write(self.document(), if choice == 2 { Pace::Replace } else { Pace::Now }).await
            }
            _ => self.drain(&ticket).await.map(drop),
        }
    }

    /// Finishes rollouts until the queue has decided a change.
    async fn drain(&mut self, ticket: &str) -> Result<Ticket> {
        loop {
            match self.calls.await_ticket(ticket).await? {
                Ticket::Waits => self.finish_rollout().await?,
                decided => return Ok(decided),
            }
        }
    }

    /// Sends what the webhook sends for a policy-only token.
    async fn stop_by_alert(&self, flag: Flag) -> Result<v2::WriteResponse> {
        let mut options = options_with(Pace::Queue);
        options.reason = "simulated".into();
        options.automatic = true;
        self.send(PIPELINE, stop_or_resume(flag, false), options).await.context("a stop is refused")
    }

    /// Returns the ticket.
    async fn queue_correction(&mut self, flag: Flag) -> Result<String> {
        self.write(stop_or_resume(flag, false), Pace::Now).await?;
        let ticket = self.queue(put(self.format, &[flag.name], 0)).await?;
        if self.random.one_in(2) {
            self.stop_by_alert(flag).await?;
        }
        let mut options = options_with(Pace::Now);
        options.reason = "simulated".into();
        match self.send(OPERATORS[0], stop_or_resume(flag, true), options).await {
            Ok(_) | Err(Error::Refused { .. }) => self.must_not_expose(flag).await.map(|()| ticket),
            Err(error) => Err(error.into()),
        }
    }

    async fn queue(&self, what: What) -> Result<String> {
        let mut options = options_with(Pace::Queue);
        options.reason = "simulated".into();
        options.again = true;
        Ok(self.send(OPERATORS[0], what, options).await?.queued.context("the change is not queued")?.ticket)
    }

    async fn finish_rollout(&mut self) -> Result<()> {
        self.look().await?;
        let Some(first) = self.calls.stage().await? else { return Ok(()) };
        for stage in first..=STAGES {
            self.advance(stage).await?;
        }
        Ok(())
    }

    async fn must_not_expose(&mut self, flag: Flag) -> Result<()> {
        self.look().await?;
        let exposed = self.regions.iter().flatten().find(|(name, _)| *name == flag.name);
        ensure!(exposed.is_none(), "a region exposes {exposed:?} after its retreat");
        Ok(())
    }

    /// An alert reaches this node, or else a check fails.
    async fn fail(&mut self, alerted: Option<usize>) -> Result<()> {
        let before = self.regions.clone();
        let is_ignored = match alerted {
            Some(node) => self.calls.alert(node).await?,
            None => self.calls.fail_check().await?,
        };
        self.look().await?;
        let actor = if alerted.is_some() { "an alert" } else { "a check" };
        self.journal.borrow_mut().note(format!("  {actor}, ignored: {is_ignored}"));
        if !before[0].is_subset(&self.settled) {
            self.journal.borrow_mut().count("aborted launches");
            ensure!(!is_ignored && self.regions[0] == self.settled, "{actor} leaves a launch");
        } else if before[0] != self.settled {
            self.journal.borrow_mut().count("kept retreats");
            ensure!(is_ignored && self.regions == before, "{actor} undoes a retreat");
        }
        Ok(())
    }

    async fn mirror_step(&mut self) -> Result<()> {
        let before = self.regions.clone();
        match self.calls.stage().await? {
            Some(stage) if self.random.one_in(2) => self.advance(stage).await?,
            _ => {
                self.move_share();
                self.poll().await?;
            }
        }
        let at_source = self.exposure.of(self.content().as_bytes())?;
        for (stage, (before, after)) in (1..).zip(before.iter().zip(&self.regions)) {
            let wrong = after.difference(before).find(|user| !at_source.contains(user));
            ensure!(
                wrong.is_none(),
                "the region of stage {stage} exposes {wrong:?}, and the source does not"
            );
        }
        Ok(())
    }

    /// Sends the document again after a release with a hold, as a mirror does.
    async fn poll(&mut self) -> Result<()> {
        for _ in 0..2 {
            let mut options = v2::Options::default();
            options.expect_version = Some(self.version);
            options.mirror.get_or_insert_default().source = Some(mirror_source(self.format));
            let answer = self.send(MIRROR, self.document(), options).await?;
            self.look().await?;
            if answer.effect() != Effect::Released || answer.hold.is_none() {
                break;
            }
            self.journal.borrow_mut().count("launches taken back");
        }
        Ok(())
    }

    async fn advance(&mut self, stage: usize) -> Result<()> {
        self.calls.advance(stage).await?;
        self.look().await
    }

    async fn write(&mut self, what: What, pace: Pace) -> Result<()> {
        let mut options = options_with(pace);
        options.reason = "simulated".into();
        options.again = true;
        if matches!(what, What::Document(_)) {
            // The operator knows of all edits, so their pins refuse no document.
            options.based_on = u64::MAX;
        }
        self.send(OPERATORS[0], what, options).await?;
        self.look().await
    }

    async fn send(&self, by: &str, what: What, options: v2::Options) -> Result<v2::WriteResponse, Error> {
        self.journal.borrow_mut().note(match &what {
            What::Document(_) => format!("  {by} sends the shares {:?}", self.shares),
            what => format!("  {what:?}"),
        });
        let mut request = v2::WriteRequest::default();
        request.request_id = new_id();
        request.options = Some(options);
        request.what = Some(what);
        self.calls.send(by, request).await
    }

    async fn look(&mut self) -> Result<()> {
        let served = self.calls.served().await?;
        self.version = served[0].release.version;
        self.regions =
            served.iter().map(|config| self.exposure.of(&config.document)).collect::<Result<_>>()?;
        let counts: Vec<_> = self.regions.iter().map(Exposed::len).collect();
        self.journal.borrow_mut().note(format!("  = version {}, exposed {counts:?}", self.version));
        Ok(())
    }

    /// Returns the position of the flag.
    fn move_share(&mut self) -> usize {
        let position = self.random.below(FLAGS.len());
        self.shares[position] = SHARES[self.random.below(SHARES.len())];
        position
    }

    fn document(&self) -> What {
        let mut document = v2::Document::default();
        document.format = self.format.as_str().into();
        document.content = self.content().into();
        What::Document(document)
    }

    fn content(&self) -> String {
        let objects =
            FLAGS.iter().enumerate().map(|(position, it)| (it.name.to_owned(), self.object(position)));
        flags::document_of(self.format, objects.collect())
    }

    fn object(&self, position: usize) -> Value {
        let Flag { name, safe_value } = FLAGS[position];
        let mut object = with_share(self.format, name, self.shares[position]);
        if safe_value {
            object["meridianSafeValue"] = true.into();
        }
        object
    }
}
