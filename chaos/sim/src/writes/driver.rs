//! Takes each step against the cluster, and lets the model judge it.
//!
//! Two writes that race may take effect in either order. The driver keeps each model that explains all it has
//! seen, and the run fails when none is left.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use tokio::time::sleep;

use super::calls::{Application, Calls, new_id};
use super::journal::Journal;
use super::model::Model;
use super::operators::{Operators, Step};
use super::words::{Answer, Mirror, OBJECTS, Options, What, Write};
use super::{Order, backup_path, order_restore};
use crate::nodes;
use crate::plan::Plan;

const STEPS: u64 = 150;

struct Driver {
    plan: Plan,
    calls: Calls,
    application: Application,
    orders: Rc<RefCell<Vec<Order>>>,
    journal: Rc<RefCell<Journal>>,
    known: Known,
    /// What was known at the last backup.
    backed_up: Option<Known>,
    /// Why the models that were given up in this step do not fit.
    misfits: Vec<String>,
}

#[derive(Clone)]
struct Known {
    models: Vec<Model>,
    /// The writes that had an effect.
    made: Vec<Sent>,
}

#[derive(Clone)]
struct Sent {
    write: Write,
    request_id: String,
    answer: Answer,
}

pub(super) async fn run(
    plan: Plan,
    orders: Rc<RefCell<Vec<Order>>>,
    journal: Rc<RefCell<Journal>>,
) -> Result<()> {
    let mut operators = Operators::new(plan.seed, STEPS);
    let calls = Calls::new(&plan)?;
    calls.prepare(&plan).await.context("cannot prepare the cluster")?;
    let known = Known { models: vec![Model::default()], made: Vec::new() };
    let application = calls.application();
    let mut driver =
        Driver { plan, calls, application, orders, journal, known, backed_up: None, misfits: Vec::new() };
    let mut step = Step::Write(operators.first_write());
    for number in 1..=STEPS {
        driver.note(format!("step {number}"));
        driver.take(step).await.with_context(|| format!("step {number}"))?;
        step = operators.next(driver.model());
    }
    Ok(())
}

impl Driver {
    async fn take(&mut self, step: Step) -> Result<()> {
        self.misfits.clear();
        self.act(step).await?;
        self.await_queue().await?;
        let seen = self.calls.look().await?;
        self.note(format!("  = version {}, stage {:?}, pins {:?}", seen.version, seen.stage, seen.pins));
        self.follow(|model| model.compare(&seen))
    }

    async fn act(&mut self, step: Step) -> Result<()> {
        if !matches!(step, Step::Write(_) | Step::Apply(_) | Step::Race { .. } | Step::LoseLeader { .. }) {
            self.note(format!("  {step:?}"));
        }
        match step {
            Step::Write(write) => self.write(write).await,
            Step::Apply(write) => self.apply(write).await,
            // The queue would be a third writer as soon as one of the two has ended the rollout.
            Step::Race { writes, .. }
                if self.model().queue.iter().any(|it| !it.is_paused)
                    && writes.iter().any(|it| !matches!(it.what, What::Set(..))) =>
            {
                for write in *writes {
                    self.write(write).await?;
                    self.await_queue().await?;
                }
                Ok(())
            }
            Step::Race { writes, gap_ms } => self.race(*writes, gap_ms).await,
            Step::LoseLeader { write, gap_ms, is_crash } => self.lose_leader(write, gap_ms, is_crash).await,
            Step::Repeat { back } => self.repeat(back).await,
            Step::Advance { stages } => {
                for _ in 0..stages {
                    let Some(stage) = self.model().stage else { break };
                    self.calls.advance(stage).await?;
                    self.change(Model::advance);
                }
                Ok(())
            }
            Step::Reject => {
                let application = std::mem::replace(&mut self.application, self.calls.application());
                if self.calls.reject(application, self.model().version()).await? {
                    // The queue may have released a newer version already.
                    let version = self.model().version() + 1;
                    self.count("reverts");
                    self.change(|model| model.revert(version));
                }
                Ok(())
            }
            Step::ResumeQueue => {
                self.change(|model| model.pause_queue(false));
                self.calls.resume_queue().await
            }
            Step::RemovePins(object) => {
                self.change(|model| model.protections.forget(object));
                self.calls.remove_pins(object).await
            }
            Step::SetMirror(mirror) => {
                self.calls.set_mirror(self.model().mirror, mirror).await?;
                self.change(|model| model.set_mirror(mirror));
                Ok(())
            }
            Step::Backup => {
                std::fs::write(backup_path(&self.plan), self.calls.backup().await?)?;
                self.backed_up = Some(self.known.clone());
                Ok(())
            }
            Step::Restore => self.restore().await,
        }
    }

    async fn write(&mut self, write: Write) -> Result<()> {
        let sent = self.send(write).await?;
        self.judge(&[sent])
    }

    async fn apply(&mut self, mut write: Write) -> Result<()> {
        if let Some(plan) = self.calls.plan(&write).await.filter(|plan| plan.reverts_rollout > 0) {
            self.count("git reverts");
            self.write(Write { is_source: true, ..Write::new(write.by, What::Abort) }).await?;
            if plan.abort_suffices {
                let is_served = matches!(&write.what, What::Document(sent) if *sent == self.model().settled);
                ensure!(is_served || !plan.pins.is_empty(), "the abort does not suffice for `{write}`");
                return Ok(());
            }
            self.await_queue().await?;
            write.options = Options { expect_version: Some(self.model().version()), ..write.options };
        }
        self.write(write).await
    }

    async fn race(&mut self, [first, second]: [Write; 2], gap_ms: u64) -> Result<()> {
        self.note(format!("  a race, {gap_ms} ms apart"));
        self.count("races");
        let later = async {
            sleep(Duration::from_millis(gap_ms)).await;
            self.send(second).await
        };
        let (first, second) = tokio::try_join!(self.send(first), later)?;
        self.judge(&[first, second])
    }

    async fn lose_leader(&mut self, write: Write, gap_ms: u64, is_crash: bool) -> Result<()> {
        self.note(format!(
            "  the leader {} after {gap_ms} ms",
            if is_crash { "crashes" } else { "hands over" }
        ));
        self.count("leader changes");
        let change = async {
            sleep(Duration::from_millis(gap_ms)).await;
            if is_crash {
                self.orders.borrow_mut().push(Order::CrashLeader);
            } else {
                self.calls.move_leader(nodes::id(gap_ms as usize % self.plan.nodes())).await;
            }
        };
        let (sent, ()) = tokio::join!(self.send(write), change);
        let mut sent = sent?;
        // The answer to a retry names a release. The log does not record what was kept, or that a rollout had the document.
        if let Answer::Done(done) = &mut sent.answer {
            done.kept = OBJECTS.to_vec();
            if matches!(sent.write.what, What::Document(_)) && self.model().is_rolling_out(done) {
                sent.answer = Answer::Unchanged;
            }
        }
        self.judge(&[sent])
    }

    /// The models stay as they are, because a repeated write must change nothing.
    async fn repeat(&mut self, back: usize) -> Result<()> {
        let Some(first) = self.known.made.iter().rev().nth(back) else { return Ok(()) };
        let answer = self.calls.write(&first.write, &first.request_id).await?;
        self.note(format!("  {}\n    {answer:?}", first.write));
        self.count("repeats");
        let is_same = match (&first.answer, &answer) {
            (Answer::Done(_), Answer::Done(_)) => true,
            (Answer::Queued { ticket: first }, Answer::Queued { ticket }) => first == ticket,
            _ => false,
        };
        ensure!(is_same, "the first answer to `{}` was {:?}", first.write, first.answer);
        Ok(())
    }

    async fn restore(&mut self) -> Result<()> {
        let Some(known) = self.backed_up.clone() else { return Ok(()) };
        self.count("restores");
        order_restore(&self.orders, &self.plan).await;
        self.calls = Calls::new(&self.plan)?;
        self.known = known;
        self.change(|model| model.pause_queue(true));
        let version = self.calls.reconcile(None).await?;
        self.change(|model| model.release_again(version));
        if self.model().mirror == Mirror::Following {
            self.change(|model| model.set_mirror(Mirror::Paused));
        }
        Ok(())
    }

    /// Waits for the release of the queue, if that is due.
    async fn await_queue(&mut self) -> Result<()> {
        let due: Vec<_> = self.model().queue.iter().filter(|queued| !queued.is_paused).collect();
        if due.is_empty() || self.model().stage.is_some() {
            return Ok(());
        }
        let mut tickets = BTreeMap::new();
        for queued in due {
            let ticket = self.calls.await_ticket(&queued.ticket).await?;
            self.note(format!("  the queue: {ticket:?}"));
            self.count("queued");
            tickets.insert(queued.ticket.clone(), ticket);
        }
        let done = self.calls.release(0).await?;
        self.follow(|model| model.drain_queue(&tickets, &done))
    }

    async fn send(&self, write: Write) -> Result<Sent> {
        let request_id = new_id();
        let answer = self.calls.write(&write, &request_id).await?;
        self.note(format!("  {write}\n    {answer:?}"));
        self.count(if write.is_mirror() { "looks" } else { "writes" });
        match &answer {
            Answer::Refused { stops, .. } if !stops.is_empty() => self.count("stopped"),
            Answer::Refused { reason, .. } if reason == "mirrored" => self.count("refused for the mirror"),
            Answer::Done(done) if done.is_held => self.count("switched by the mirror"),
            Answer::Done(done) if !done.kept.is_empty() => self.count("kept"),
            _ => {}
        }
        Ok(Sent { write, request_id, answer })
    }

    /// Tries one write, or both orders of two.
    fn judge(&mut self, sent: &[Sent]) -> Result<()> {
        let made = sent.iter().filter(|sent| matches!(sent.answer, Answer::Done(_) | Answer::Queued { .. }));
        // A mirror repeats no request, because it begins anew after a conflict.
        self.known.made.extend(made.filter(|sent| !sent.write.is_mirror()).cloned());
        let mut results = Vec::new();
        for before in &self.known.models {
            for (position, first) in sent.iter().enumerate() {
                let mut between = before.clone();
                let judged = between.write(&first.write, &first.answer, before);
                match (judged, sent.get(1 - position)) {
                    (Ok(()), Some(second)) => results.extend([&between, before].map(|read| {
                        let mut after = between.clone();
                        after.write(&second.write, &second.answer, read).map(|()| after)
                    })),
                    (judged, _) => results.push(judged.map(|()| between)),
                }
            }
        }
        self.keep(results)
    }

    fn follow(&mut self, event: impl Fn(&mut Model) -> Result<()>) -> Result<()> {
        let models = std::mem::take(&mut self.known.models);
        self.keep(models.into_iter().map(|mut model| event(&mut model).map(|()| model)).collect())
    }

    fn keep(&mut self, results: Vec<Result<Model>>) -> Result<()> {
        self.known.models.clear();
        for result in results {
            match result {
                Ok(model) if self.known.models.contains(&model) => {}
                Ok(model) => self.known.models.push(model),
                Err(misfit) => self.misfits.push(misfit.to_string()),
            }
        }
        if self.known.models.is_empty() {
            self.misfits.dedup();
            bail!("{}", self.misfits.join("; in another order: "));
        }
        Ok(())
    }

    fn change(&mut self, change: impl Fn(&mut Model)) {
        self.known.models.iter_mut().for_each(change);
    }

    /// Any of the models, because they agree on what the cluster shows.
    fn model(&self) -> &Model {
        &self.known.models[0]
    }

    fn note(&self, line: String) {
        self.journal.borrow_mut().note(line);
    }

    fn count(&self, what: &'static str) {
        self.journal.borrow_mut().count(what);
    }
}
