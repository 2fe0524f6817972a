//! The model test of pending changes. Two publishers and an approver act while clocks jump and leaders die.
//!
//! 1. One publisher alone exposes no user, except by an abort.
//! 2. Stopping or disabling a flag needs no approval, and a stop is never queued.
//! 3. An author cannot approve, and a step gives what was asked for.
//! 4. Whoever takes a flag back drops its launches. Only a person, a restore or a delay of an hour pauses a change.
//! 5. Steps happen once, in order, neither early nor over an hour late.
//! 6. A closing step happens on time and in all regions. No publisher can remove it, and nothing drops the end of a sale.
//! 7. Each step of a ramp needs a pass of its own.
//! 8. A change leaves the queue only with its last step, or stays visible with a reason.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use meridian_chaos::random::Random;
use meridian_client::proto::admin::object_change;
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
use super::shop::{self, adjust};
use super::words::{APPROVER, Pace};
use super::{Order, backup_path, order_restore};
use crate::plan::Plan;
use crate::{machine, nodes};

const STEPS: u64 = 100;
const ENVIRONMENT: &str = "approved";
const SHARES: [u64; 4] = [20, 40, 60, 80];
pub(super) const MINUTE_MS: u64 = 60_000;
pub(super) const HOUR_MS: u64 = 60 * MINUTE_MS;

/// Their safe value is false.
const LAUNCHED: [Flag; 2] = [FLAGS[0], FLAGS[1]];

/// Lets a tick and the queue's task see what has happened.
const SETTLE: Duration = Duration::from_millis(1_500);

/// The cluster follows a jump of its clocks only after ten seconds.
const JUMP_TIME: Duration = Duration::from_secs(13);

#[derive(Clone, Copy, Debug)]
enum Step {
    Share(u64),
    /// A whole flag, which is merged with the edits since.
    Put,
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
    /// It has needed no approval.
    is_harmless: bool,
    is_ramp: bool,
    has_pass: bool,
    is_approved: bool,
    /// Why its next step must not happen, even after a resume.
    void: Option<&'static str>,
    is_paused: bool,
    resumed_ms: u64,
}

impl Entry {
    fn is_closing(&self) -> bool {
        self.is_end() || self.is_harmless && self.time_ms().is_some()
    }

    fn is_end(&self) -> bool {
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
        let flag = LAUNCHED[self.random.below(LAUNCHED.len())];
        let by = OPERATORS[self.random.below(2)];
        let is_staged = self.calls.stage().await?.is_some();
        if is_staged && self.random.one_in(8) {
            self.send(by, What::Abort(v2::Abort::default()), options_with(Pace::Usual)).await?;
            // It may bring back users whom its rollout was taking out.
            self.regions[0] = self.regions.iter().flatten().copied().collect();
        } else if is_staged && !self.random.one_in(4) {
            self.calls.finish_rollout().await?;
        } else {
            match self.random.below(20) {
                0..3 => self.act_alone(by, flag).await?,
                3 if self.random.one_in(2) => self.stop(by, flag).await?,
                3..8 => self.ask(by, flag).await?,
                8..12 => self.approve().await?,
                12..15 => self.pass().await?,
                15 | 16 => self.move_clocks().await,
                17 if self.random.one_in(3) => self.pause_queue().await?,
                17 => self.resume_queue().await?,
                18 => self.orders.borrow_mut().push(Order::CrashLeader),
                _ => self.calls.move_leader(nodes::id(self.random.below(self.plan.nodes()))).await,
            }
        }
        self.settle().await
    }

    /// Tries one of the ways around an approval.
    async fn act_alone(&mut self, by: &str, flag: Flag) -> Result<()> {
        for (number, _) in self.entries.iter().filter(|(_, entry)| entry.is_closing()) {
            let mut selection = v2::Selection::default();
            selection.objects = vec![number.to_string()];
            let removal = self.calls.amend_as(by, Amendment::RemoveQueued(selection)).await;
            ensure!(removal.is_err(), "{by} removes the closing step of {number}");
        }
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
        self.take_back(flag, "a stop of its flag");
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
            0 if self.random.one_in(2) => {
                (put(self.format, &[flag.name], share), vec![(Step::Put, timing.not_before_ms)])
            }
            0 => (adjust(flag.name, &set_share(share)), vec![(Step::Share(share), timing.not_before_ms)]),
            1 => {
                timing.until_ms = timing.not_before_ms.max(now_ms()) + 85 * MINUTE_MS;
                let steps = vec![(Step::On, timing.not_before_ms), (Step::Off, timing.until_ms)];
                (self.change(flag, object_change::Change::Enabled(true)), steps)
            }
            _ => {
                let shares = [40, 60, 80];
                let mut ramp = v2::Ramp::default();
                ramp.shares = [0].into_iter().chain(shares).map(|share| share as f64).collect();
                ramp.adjustments = shares[1..].iter().map(|it| set_share(*it).to_string().into()).collect();
                (ramp.bake_ms, ramp.check) = (1_000, "errors".into());
                (timing.not_before_ms, timing.ramp) = (0, Some(ramp));
                (
                    adjust(flag.name, &set_share(shares[0])),
                    shares.map(|share| (Step::Share(share), 0)).to_vec(),
                )
            }
        };
        let is_ramp = timing.ramp.is_some();
        let mut options = options_with(Pace::Queue);
        options.timing = Some(timing);
        let queued = match self.send(by, what, options).await {
            Ok(answer) => answer.queued.and_then(|queued| queued.change),
            Err(Error::Refused { .. } | Error::Invalid { .. }) => None,
            Err(error) => return Err(error.into()),
        };
        // A change that only waits for a rollout has needed no approval, so it must expose nobody.
        if let Some(change) = queued.filter(|it| it.wait() != Wait::Unspecified) {
            let entry = Entry {
                flag,
                by,
                steps,
                steps_done: 0,
                is_harmless: change.wait() != Wait::Approval,
                is_ramp,
                has_pass: false,
                is_approved: false,
                void: None,
                is_paused: false,
                resumed_ms: 0,
            };
            self.entries.insert(change.number, entry);
        }
        Ok(())
    }

    async fn approve(&mut self) -> Result<()> {
        let Some((number, entry)) =
            self.entries.iter_mut().find(|(_, entry)| !entry.is_approved && !entry.is_harmless)
        else {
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
        self.entries.values_mut().for_each(|entry| entry.has_pass = false);
        jump(&self.plan, jump_ms).await;
    }

    async fn pause_queue(&mut self) -> Result<()> {
        self.note("  the queue is paused".to_owned());
        self.entries.values_mut().for_each(|entry| entry.is_paused = !entry.is_closing());
        self.calls.amend(Amendment::PauseQueue(true)).await
    }

    async fn resume_queue(&mut self) -> Result<()> {
        self.note("  the queue is resumed".to_owned());
        self.entries.values_mut().for_each(|entry| (entry.is_paused, entry.resumed_ms) = (false, now_ms()));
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
        let v2::Environment { queue, dropped, .. } = self.calls.details().await?;
        for (number, _) in self.entries.iter().filter(|(_, entry)| !entry.is_closing()) {
            let change = queue.iter().find(|change| change.number == *number);
            let waits = change.is_some_and(|change| change.is_paused && change.approved_by.is_empty());
            ensure!(
                waits,
                "after a restore, change {number} is {change:?}, and these are dropped: {dropped:?}"
            );
        }
        Ok(())
    }

    fn take_back(&mut self, flag: Flag, why: &'static str) {
        let launches =
            self.entries.values_mut().filter(|it| it.flag == flag && !it.is_harmless && !it.is_end());
        launches.for_each(|entry| entry.void = Some(why));
    }

    /// Judges what happens until no step is due.
    async fn settle(&mut self) -> Result<()> {
        for _ in 0..20 {
            sleep(SETTLE).await;
            let is_staged = self.calls.stage().await?.is_some();
            let environment = self.look().await?;
            let is_due = |change: &v2::QueuedChange| {
                change.wait() == Wait::Unspecified && !is_staged
                    || change.wait() == Wait::Time && change.wait_ends_ms < now_ms()
            };
            let closes = |entry: &Entry| entry.is_closing() && entry.time_ms() < Some(now_ms());
            if !environment.queue.iter().any(is_due) && !self.entries.values().any(closes) {
                return Ok(());
            }
        }
        bail!("a step that is due does not happen")
    }

    async fn look(&mut self) -> Result<v2::Environment> {
        let (mut served, environment) = self.calls.served_with_details().await?;
        let regions: Vec<_> =
            served.iter().map(|it| self.exposure.of(&it.document)).collect::<Result<_>>()?;
        let before = std::mem::replace(&mut self.regions, regions);
        let version = std::mem::replace(&mut self.newest, served.remove(0)).release.version;
        let counts: Vec<_> = self.regions.iter().map(Exposed::len).collect();
        let waits: Vec<_> =
            environment.queue.iter().map(|it| (it.number, it.steps_done, it.wait())).collect();
        self.note(format!(
            "  = version {}, exposed {counts:?}, queue {waits:?}",
            self.newest.release.version
        ));

        // After two releases, the flags do not show what either has done.
        let is_alone = self.newest.release.version <= version + 1;
        let mut launched = Vec::new();
        for (number, mut entry) in std::mem::take(&mut self.entries) {
            let queued = environment.queue.iter().find(|it| it.number == number);
            let dropped = environment.dropped.iter().find(|it| it.number == number);
            let steps_done = queued.or(dropped).map_or(entry.steps.len(), |it| it.steps_done as usize);
            ensure!(steps_done >= entry.steps_done, "change {number} goes back");
            while entry.steps_done < steps_done {
                self.take_step(&mut entry, is_alone)
                    .with_context(|| format!("change {number}: {entry:?}"))?;
                launched.extend(entry.is_approved.then_some(entry.flag.name));
            }
            if let Some(change) = queued.or(dropped) {
                ensure!(
                    !change.why.is_empty() || dropped.is_none() && !change.is_paused,
                    "change {number} halts in silence"
                );
                ensure!(!entry.is_end() || dropped.is_none(), "the end of {number} is dropped");
            }
            if let Some(change) = queued {
                let is_late = entry.time_ms().is_some_and(|time_ms| time_ms + HOUR_MS < now_ms());
                let may_pause = !entry.is_closing() && (entry.is_paused || is_late);
                ensure!(may_pause || !change.is_paused, "change {number} is paused, because {}", change.why);
                ensure!(entry.void.is_none(), "change {number} outlasts the retreat of its flag: {entry:?}");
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
        Ok(environment)
    }

    fn take_step(&mut self, entry: &mut Entry, is_alone: bool) -> Result<()> {
        self.count("steps of the queue");
        if let Some(why) = entry.void.or(entry.is_paused.then_some("a pause")) {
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
            Step::Share(share) if exposed > 0 && is_alone => {
                let asked = self.exposure.of(content(self.format, [share; 2]).as_bytes())?;
                // A ramp leaves a share alone that a colleague has raised above its step.
                let fits = exposed == of_flag(&asked) || entry.is_ramp && exposed > of_flag(&asked);
                ensure!(fits, "a step exposes {exposed} users instead of {share} %");
            }
            Step::Off => {
                // Another sale may have begun its rollout since.
                let mut closed = self.regions.iter().skip(usize::from(!is_alone));
                ensure!(closed.all(|it| of_flag(it) == 0), "the closing step leaves users exposed");
            }
            Step::Share(_) | Step::Put | Step::Resume | Step::On => {}
        }
        entry.steps_done += 1;
        Ok(())
    }

    /// A write that leaves a flag fewer users has taken it back.
    async fn send(&mut self, by: &str, what: What, options: v2::Options) -> Result<v2::WriteResponse, Error> {
        self.note(format!("  {by}: {what:?} {:?} {:?}", options.pace, options.timing));
        let answer = self
            .calls
            .request(by, what, options)
            .await
            .inspect_err(|error| self.note(format!("  {error}")))?;
        if let Ok(served) = self.calls.served().await
            && served[0].release.version == answer.newest_version
            && let Ok(exposed) = self.exposure.of(&served[0].document)
        {
            for flag in LAUNCHED {
                if self.regions[0].difference(&exposed).any(|(name, _)| *name == flag.name) {
                    self.take_back(flag, "a retreat of its flag");
                }
            }
        }
        Ok(answer)
    }

    fn change(&self, flag: Flag, change: object_change::Change) -> What {
        shop::change(&flags::id(self.format, flag.name), change)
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

/// Moves all clocks ahead, and waits until the cluster has followed.
pub(super) async fn jump(plan: &Plan, jump_ms: u64) {
    for host in (0..plan.nodes()).chain([plan.host_of_applications(0)]) {
        machine::move_wall_clock(host, jump_ms);
    }
    sleep(JUMP_TIME).await;
}

fn set_share(share: u64) -> Value {
    json!({"set_share": {"number": 1, "share": share}})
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
