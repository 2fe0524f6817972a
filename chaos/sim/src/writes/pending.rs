//! The model test of approvals, schedules and ramps. Two publishers and an approver act while clocks jump and leaders die.
//!
//! 1. One publisher alone exposes no user, except by an abort.
//! 2. Stopping or disabling a flag needs no approval, and a stop is never queued.
//! 3. An author cannot approve, a step gives what was asked for, and no step follows another change of its flag.
//! 4. After a stop, a rollback or a restore, no timed step that was due soon happens until a person resumes the queue.
//! 5. Steps happen once, in order, neither early nor over an hour late. A closing step always happens.
//! 6. Each step of a ramp needs a pass of its own.
//! 7. A change leaves the queue only with its last step, or stays visible with a reason.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use meridian_chaos::random::Random;
use meridian_client::proto::admin::{ObjectChange, object_change};
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{self as v2, Effect, Wait};
use meridian_client::proto::reason;
use meridian_client::{Config, Error};
use meridian_model::Format;
use meridian_serve::now_ms;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::calls::{Calls, new_id, options_with};
use super::exposure::{Exposed, Exposure, format_of, put, stop_or_resume, with_share};
use super::flags::{self, FLAGS, Flag};
use super::journal::Journal;
use super::operators::OPERATORS;
use super::words::{APPROVER, Pace, STAGES};
use super::{Order, backup_path, order_restore};
use crate::plan::Plan;
use crate::{machine, nodes};

const STEPS: u64 = 120;
const ENVIRONMENT: &str = "approved";
const SHARES: [u64; 4] = [20, 40, 60, 80];
const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// Their safe value is false.
const LAUNCHED: [Flag; 2] = [FLAGS[0], FLAGS[1]];

/// Lets a tick and the queue's task see what has happened.
const SETTLE: Duration = Duration::from_millis(1_500);

/// The cluster follows a jump of its clocks only after ten seconds.
const JUMP_TIME: Duration = Duration::from_secs(13);

#[derive(Clone, Copy, Debug)]
enum Step {
    Share(u64),
    Resume,
    On,
    Off,
}

/// What the model expects of a queued change.
#[derive(Debug)]
struct Entry {
    flag: Flag,
    by: &'static str,
    /// Each with its earliest time.
    steps: Vec<(Step, u64)>,
    steps_done: usize,
    /// The flag's JSON, as the last step has left it.
    seen: Value,
    is_ramp: bool,
    has_pass: bool,
    is_approved: bool,
    /// Why its next step must not happen, even after a resume.
    void: Option<&'static str>,
    /// Why its next step must not happen before a resume.
    held: Option<&'static str>,
    resumed_ms: u64,
}

impl Entry {
    fn is_closing(&self) -> bool {
        matches!(self.steps[self.steps_done].0, Step::Off)
    }

    fn time_ms(&self) -> Option<u64> {
        Some(self.steps[self.steps_done].1).filter(|time_ms| *time_ms > 0)
    }
}

struct Run {
    plan: Plan,
    calls: Calls,
    orders: Rc<RefCell<Vec<Order>>>,
    journal: Rc<RefCell<Journal>>,
    random: Random,
    format: Format,
    exposure: Exposure,
    entries: BTreeMap<u64, Entry>,
    /// What the first stage serves.
    newest: Config,
    first_version: u64,
    /// In the order of the stages.
    regions: Vec<Exposed>,
    ahead_ms: i64,
}

/// Runs last on the cluster that another model test has prepared, because it moves the clocks.
pub(super) async fn run(
    plan: Plan,
    orders: Rc<RefCell<Vec<Order>>>,
    journal: Rc<RefCell<Journal>>,
) -> Result<()> {
    let format = format_of(plan.seed);
    let calls = Calls::in_new_environment(&plan, ENVIRONMENT).await?;
    let mut request = v2::WriteRequest::default();
    request.request_id = new_id();
    request.what = Some(document(format, [40, 40]));
    calls.send(OPERATORS[0], request).await?;
    let mut approvals = v2::SetApprovals::default();
    approvals.is_on = true;
    calls.amend(Amendment::SetApprovals(approvals)).await?;

    let newest = calls.served().await?.remove(0);
    let mut exposure = Exposure::new(format);
    let mut run = Run {
        regions: vec![exposure.of(&newest.document)?; plan.nodes()],
        first_version: newest.release.version,
        random: Random(plan.seed),
        entries: BTreeMap::new(),
        ahead_ms: 0,
        plan,
        calls,
        orders,
        journal,
        format,
        exposure,
        newest,
    };
    for number in 1..=STEPS {
        let name = format!("step {number} of pending changes, {format}");
        run.note(name.clone());
        Box::pin(run.step()).await.context(name)?;
    }
    Box::pin(run.restore()).await.context("the restore of pending changes")
}

impl Run {
    async fn step(&mut self) -> Result<()> {
        // A flag with a queued change refuses a second one, so the other flag is more likely.
        let is_queued = |flag: &Flag| self.entries.values().any(|entry| entry.flag == *flag);
        let free = LAUNCHED.into_iter().find(|flag| !is_queued(flag));
        let any = LAUNCHED[self.random.below(LAUNCHED.len())];
        let flag = if self.random.one_in(2) { any } else { free.unwrap_or(any) };
        let by = OPERATORS[self.random.below(2)];
        let is_staged = self.calls.stage().await?.is_some();
        if is_staged && self.random.one_in(8) {
            self.send(by, What::Abort(v2::Abort::default()), options_with(Pace::Usual)).await?;
            self.hold_soon("an abort");
            // It may bring back users whom its rollout was taking out.
            self.regions[0] = self.regions.iter().flatten().copied().collect();
        } else if is_staged && !self.random.one_in(4) {
            for stage in self.calls.stage().await?.into_iter().flat_map(|first| first..=STAGES) {
                self.calls.advance(stage).await?;
            }
        } else {
            match self.random.below(20) {
                0..3 => self.act_alone(by, flag).await?,
                3 if self.random.one_in(2) => self.stop(by, flag).await?,
                3..8 => self.ask(by, flag).await?,
                8..12 => self.approve().await?,
                12..15 => self.pass().await?,
                15 | 16 => self.move_clocks().await,
                17 => self.resume_queue().await?,
                18 => self.orders.borrow_mut().push(Order::CrashLeader),
                _ => self.calls.move_leader(nodes::id(self.random.below(self.plan.nodes()))).await,
            }
        }
        self.settle().await
    }

    /// Tries one of the ways around an approval.
    async fn act_alone(&mut self, by: &str, flag: Flag) -> Result<()> {
        let share = self.share();
        let version = self.random.within(self.first_version..self.newest.release.version + 1);
        let mut rollback = v2::Rollback::default();
        let what = match self.random.below(9) {
            0 | 1 => put(self.format, &[flag.name], share),
            2 | 3 => document(self.format, [share, self.share()]),
            4 => stop_or_resume(flag, true),
            5 => self.change(flag, object_change::Change::Enabled(share > 40)),
            6 => self.change(flag, object_change::Change::AsInVersion(version)),
            7 => {
                let mut stop = v2::Edit::default();
                stop.id = flag.name.into();
                (stop.active, stop.value) = (Some(false), Some("true".into()));
                let mut objects = v2::Objects::default();
                objects.edits = vec![stop];
                What::Objects(objects)
            }
            _ if self.calls.stage().await?.is_some() => return Ok(()),
            _ => {
                rollback.to_version = if self.random.one_in(2) { version } else { 0 };
                What::Rollback(rollback)
            }
        };
        let is_rollback = matches!(what, What::Rollback(_));
        let is_disabling = matches!(&what, What::Objects(it) if it.changes.iter().any(|it| it.change == Some(object_change::Change::Enabled(false))));
        let pace = if self.random.one_in(2) && !is_rollback { Pace::Now } else { Pace::Usual };
        match self.send(by, what, options_with(pace)).await {
            Ok(answer) if is_rollback && answer.effect() == Effect::Released => self.hold_soon("a rollback"),
            Err(Error::Refused { reason, .. }) if reason == reason::APPROVAL_NEEDED => {
                ensure!(!is_disabling, "disabling a flag needs an approval");
                self.count("refused without an approval");
            }
            Ok(_) | Err(Error::Refused { .. } | Error::NotFound { .. }) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }

    async fn stop(&mut self, by: &str, flag: Flag) -> Result<()> {
        let answer = self
            .send(by, stop_or_resume(flag, false), options_with(Pace::Queue))
            .await
            .context("a stop is refused")?;
        ensure!(answer.effect() != Effect::Queued, "a stop is queued");
        for entry in self.entries.values_mut().filter(|it| it.flag == flag && !it.is_closing()) {
            entry.void = Some("a stop of its flag");
        }
        if answer.effect() == Effect::Released {
            self.hold_soon("a stop");
        }
        let served = self.calls.served().await?;
        for config in served {
            ensure!(
                self.exposure.of(&config.document)?.iter().all(|(name, _)| *name != flag.name),
                "a stop does not hold"
            );
        }
        Ok(())
    }

    async fn ask(&mut self, by: &'static str, flag: Flag) -> Result<()> {
        let mut timing = v2::Timing::default();
        timing.not_before_ms =
            [0, now_ms() + 15 * MINUTE_MS, now_ms() + 150 * MINUTE_MS][self.random.below(3)];
        let share = self.share();
        let is_stopped = self.json(flag).get("meridianStop").is_some();
        let (what, steps) = match self.random.below(4) {
            0..3 if is_stopped => (stop_or_resume(flag, true), vec![(Step::Resume, timing.not_before_ms)]),
            0 => (put(self.format, &[flag.name], share), vec![(Step::Share(share), timing.not_before_ms)]),
            1 => {
                timing.until_ms = timing.not_before_ms.max(now_ms()) + 85 * MINUTE_MS;
                let steps = vec![(Step::On, timing.not_before_ms), (Step::Off, timing.until_ms)];
                (self.change(flag, object_change::Change::Enabled(true)), steps)
            }
            _ => {
                let shares = [40, 60, 80];
                let mut ramp = v2::Ramp::default();
                ramp.shares = [0].into_iter().chain(shares).map(|share| share as f64).collect();
                let adjustment =
                    |share: &u64| json!({"set_share": {"number": 1, "share": share}}).to_string().into();
                ramp.adjustments = shares[1..].iter().map(adjustment).collect();
                (ramp.bake_ms, ramp.check) = (1_000, "errors".into());
                (timing.not_before_ms, timing.ramp) = (0, Some(ramp));
                (
                    put(self.format, &[flag.name], shares[0]),
                    shares.map(|share| (Step::Share(share), 0)).to_vec(),
                )
            }
        };
        let is_ramp = timing.ramp.is_some();
        let mut options = options_with(Pace::Queue);
        options.timing = Some(timing);
        let queued = match self.send(by, what, options).await {
            Ok(answer) => answer.queued.and_then(|queued| queued.change),
            Err(Error::Refused { .. }) => None,
            Err(error) => return Err(error.into()),
        };
        // A change that only waits for a rollout has needed no approval, so it must expose nobody.
        if let Some(change) = queued.filter(|it| it.wait() != Wait::Unspecified) {
            let entry = Entry {
                flag,
                by,
                steps,
                steps_done: 0,
                seen: self.json(flag),
                is_ramp,
                has_pass: false,
                is_approved: false,
                void: None,
                held: None,
                resumed_ms: 0,
            };
            self.entries.insert(change.number, entry);
        }
        Ok(())
    }

    async fn approve(&mut self) -> Result<()> {
        let Some((number, entry)) = self.entries.iter_mut().find(|(_, entry)| !entry.is_approved) else {
            return Ok(());
        };
        for by in [entry.by, OPERATORS[0], OPERATORS[1]] {
            ensure!(
                self.calls.amend_as(by, Amendment::Approve(*number)).await.is_err(),
                "{by} approves change {number}"
            );
        }
        self.calls.amend_as(APPROVER, Amendment::Approve(*number)).await?;
        entry.is_approved = true;
        self.journal.borrow_mut().note(format!("  change {number} is approved"));
        Ok(())
    }

    /// Also repeats the pass of an earlier step, as a slow check would.
    async fn pass(&mut self) -> Result<()> {
        for (number, entry) in self.entries.iter_mut().filter(|(_, entry)| entry.is_ramp) {
            let is_late = entry.steps_done > 0 && self.random.one_in(3);
            let mut pass = v2::PassRamp::default();
            (pass.number, pass.steps_done, pass.has_baked) =
                (*number, (entry.steps_done - usize::from(is_late)) as u32, true);
            self.journal.borrow_mut().note(format!("  {pass:?}"));
            entry.has_pass |= !is_late;
            self.calls.amend_as(OPERATORS[1], Amendment::PassRamp(pass)).await?;
        }
        Ok(())
    }

    async fn move_clocks(&mut self) {
        let jump_ms = if self.random.one_in(4) { 200 } else { 40 } * MINUTE_MS;
        self.note(format!("  the clocks jump by {} min", jump_ms / MINUTE_MS));
        self.ahead_ms += jump_ms as i64;
        for host in (0..self.plan.nodes()).chain([self.plan.host_of_applications(0)]) {
            machine::set_wall_clock(host, self.ahead_ms);
        }
        self.entries.values_mut().for_each(|entry| entry.has_pass = false);
        sleep(JUMP_TIME).await;
    }

    async fn resume_queue(&mut self) -> Result<()> {
        self.note("  the queue is resumed".to_owned());
        self.entries.values_mut().for_each(|entry| (entry.held, entry.resumed_ms) = (None, now_ms()));
        self.calls.resume_queue().await
    }

    /// The backup has changes that were removed after it.
    async fn restore(&mut self) -> Result<()> {
        std::fs::write(backup_path(&self.plan), self.calls.backup().await?)?;
        self.calls.empty_queue().await?;
        order_restore(&self.orders, &self.plan).await;
        self.calls = Calls::in_environment(&self.plan, ENVIRONMENT)?;
        self.calls.reconcile(None).await?;
        sleep(SETTLE).await;
        let queue = self.calls.details().await?.queue;
        for (number, _) in self.entries.iter().filter(|(_, entry)| !entry.is_closing()) {
            let change = queue.iter().find(|change| change.number == *number);
            let waits = change.is_some_and(|change| change.is_paused && change.approved_by.is_empty());
            ensure!(waits, "after a restore, change {number} is {change:?}");
        }
        Ok(())
    }

    fn hold_soon(&mut self, why: &'static str) {
        let is_soon = |entry: &Entry| entry.time_ms().is_some_and(|time_ms| time_ms < now_ms() + HOUR_MS);
        self.entries
            .values_mut()
            .filter(|entry| !entry.is_closing() && is_soon(entry))
            .for_each(|entry| entry.held = Some(why));
    }

    /// Judges what happens until no step is due.
    async fn settle(&mut self) -> Result<()> {
        for _ in 0..20 {
            sleep(SETTLE).await;
            let is_staged = self.calls.stage().await?.is_some();
            let Some(environment) = self.look().await? else { continue };
            let is_due = |change: &v2::QueuedChange| {
                change.wait() == Wait::Unspecified && !is_staged
                    || change.wait() == Wait::Time && change.wait_ends_ms < now_ms()
            };
            if !environment.queue.iter().any(is_due) {
                return Ok(());
            }
        }
        bail!("a step that is due does not happen")
    }

    /// `None` if a step has happened meanwhile.
    async fn look(&mut self) -> Result<Option<v2::Environment>> {
        let mut served = self.calls.served().await?;
        let environment = self.calls.details().await?;
        if self.calls.served().await?[0].release.version != served[0].release.version {
            return Ok(None);
        }
        let regions: Vec<_> =
            served.iter().map(|it| self.exposure.of(&it.document)).collect::<Result<_>>()?;
        let before = std::mem::replace(&mut self.regions, regions);
        self.newest = served.remove(0);
        let counts: Vec<_> = self.regions.iter().map(Exposed::len).collect();
        let waits: Vec<_> =
            environment.queue.iter().map(|it| (it.number, it.steps_done, it.wait())).collect();
        self.note(format!(
            "  = version {}, exposed {counts:?}, queue {waits:?}",
            self.newest.release.version
        ));

        let mut launched = Vec::new();
        for (number, mut entry) in std::mem::take(&mut self.entries) {
            let queued = environment.queue.iter().find(|it| it.number == number);
            let dropped = environment.dropped.iter().find(|it| it.number == number);
            let steps_done = queued.or(dropped).map_or(entry.steps.len(), |it| it.steps_done as usize);
            ensure!(steps_done >= entry.steps_done, "change {number} goes back");
            while entry.steps_done < steps_done {
                self.take_step(&mut entry).with_context(|| format!("change {number}: {entry:?}"))?;
                launched.extend(entry.is_approved.then_some(entry.flag.name));
            }
            if let Some(change) = queued.or(dropped) {
                ensure!(
                    !change.why.is_empty() || dropped.is_none() && !change.is_paused,
                    "change {number} halts in silence"
                );
                ensure!(
                    !entry.is_closing() || dropped.is_none() && !change.is_paused,
                    "the closing step of {number} halts"
                );
            }
            if queued.is_some() {
                let is_changed = !entry.is_closing() && self.json(entry.flag) != entry.seen;
                ensure!(
                    !is_changed && entry.void.is_none(),
                    "change {number} outlasts a change of its flag: {entry:?}"
                );
                self.entries.insert(number, entry);
            } else if dropped.is_some() {
                self.count("dropped changes");
            }
        }
        for (stage, (old, new)) in (1..).zip(before.iter().zip(&self.regions)) {
            let wrong =
                new.difference(old).find(|user| !launched.contains(&user.0) && !before[0].contains(user));
            ensure!(wrong.is_none(), "stage {stage} exposes {wrong:?} without an approval");
        }
        Ok(Some(environment))
    }

    fn take_step(&mut self, entry: &mut Entry) -> Result<()> {
        self.count("steps of the queue");
        if let Some(why) = entry.void.or(entry.held) {
            bail!("a step follows {why}");
        }
        if let Some(time_ms) = entry.time_ms() {
            ensure!(time_ms <= now_ms(), "a step is early");
            ensure!(
                entry.is_closing() || now_ms() < time_ms.max(entry.resumed_ms) + HOUR_MS + MINUTE_MS,
                "a step catches up"
            );
        }
        ensure!(!entry.is_ramp || std::mem::take(&mut entry.has_pass), "a ramp advances without a pass");
        let of_flag = |exposed: &Exposed| exposed.iter().filter(|(name, _)| *name == entry.flag.name).count();
        let exposed = of_flag(&self.regions[0]);
        match entry.steps[entry.steps_done].0 {
            // A stopped or disabled flag exposes nobody.
            Step::Share(share) if exposed > 0 => {
                let asked = self.exposure.of(content(self.format, [share; 2]).as_bytes())?;
                ensure!(exposed == of_flag(&asked), "a step exposes {exposed} users instead of {share} %");
            }
            Step::Off => ensure!(exposed == 0, "the closing step leaves users exposed"),
            Step::Share(_) | Step::Resume | Step::On => {}
        }
        entry.seen = self.json(entry.flag);
        entry.steps_done += 1;
        Ok(())
    }

    async fn send(&self, by: &str, what: What, mut options: v2::Options) -> Result<v2::WriteResponse, Error> {
        self.note(format!("  {by}: {what:?} {:?} {:?}", options.pace, options.timing));
        options.reason = "simulated".into();
        options.again = matches!(what, What::Document(_) | What::Objects(_));
        if matches!(what, What::Document(_)) {
            // The publisher knows of all edits, so their pins refuse no document.
            options.based_on = u64::MAX;
        }
        let mut request = v2::WriteRequest::default();
        (request.request_id, request.options, request.what) = (new_id(), Some(options), Some(what));
        self.calls.send(by, request).await.inspect_err(|error| self.note(format!("  {error}")))
    }

    fn change(&self, flag: Flag, change: object_change::Change) -> What {
        let mut objects = v2::Objects::default();
        objects.changes = vec![ObjectChange { id: flags::id(self.format, flag.name), change: Some(change) }];
        What::Objects(objects)
    }

    fn json(&self, flag: Flag) -> Value {
        flags::find(self.format, &self.newest.document, flag.name)
    }

    fn share(&mut self) -> u64 {
        SHARES[self.random.below(SHARES.len())]
    }

    fn note(&self, line: String) {
        self.journal.borrow_mut().note(line);
    }

    fn count(&self, what: &'static str) {
        self.journal.borrow_mut().count(what);
    }
}

fn document(format: Format, shares: [u64; 2]) -> What {
    let mut document = v2::Document::default();
    document.format = format.as_str().into();
    document.content = content(format, shares).into();
    What::Document(document)
}

/// The third flag is there for the evaluator, and never changes.
fn content(format: Format, shares: [u64; 2]) -> String {
    let shares = FLAGS.iter().zip(shares.into_iter().chain([100]));
    flags::document_of(
        format,
        shares.map(|(flag, share)| (flag.name.to_owned(), with_share(format, flag.name, share))).collect(),
    )
}
