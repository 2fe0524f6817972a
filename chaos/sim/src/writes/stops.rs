//! The model test of stops. Its model is one sentence: after an acknowledged stop, no client of a current node gets another
//! value, until the flag is resumed or deleted by name. That holds through publishes, rollbacks, aborts,
//! failovers, mirrors, and restores with a reconciliation. It asks the evaluator about what each region serves.
//! `unstopped` has the law of a resume, and `reviews` that of a review.
//!
//! Every other run of a format has a mirror.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use meridian_chaos::random::Random;
use meridian_client::proto::admin::{ObjectChange, object_change};
use meridian_client::proto::admin_v2::{self as v2, Effect, PinEffect, WriteResponse, write_request};
use meridian_client::{Config, Error};
use meridian_model::Format;
use tokio::time::sleep;

use super::calls::{Calls, mirror_source, new_id, options_with};
use super::flags::{self, FLAGS, Flag};
use super::journal::Journal;
use super::operators::OPERATORS;
use super::reviews;
use super::unstopped::{self, Unstopped};
use super::words::{MIRROR, Mirror, Pace, STAGES};
use super::{Order, backup_path, order_restore};
use crate::nodes;
use crate::plan::Plan;

const STEPS: u64 = 120;

#[derive(Clone, Debug)]
enum What {
    Stop(Flag, bool),
    Resume(Flag),
    Enable(Flag),
    Delete(Flag),
    Disable(Flag),
    /// Replaces the flag as a whole.
    Set(Flag, String),
    AsInVersion(Flag, u64),
    Publish {
        document: String,
        is_source: bool,
        over: Option<Flag>,
    },
    /// The mirror sends this document.
    Look(String),
    /// 0: the node chooses the version.
    Rollback(u64),
    Abort,
}

#[derive(Clone, Debug)]
struct Write {
    by: &'static str,
    what: What,
    pace: Pace,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stop {
    Everywhere,
    /// Only a rollout has had the flag, so a region may lack it.
    WhereItExists,
    /// The running rollout lifts it.
    Leaving,
}

struct Run {
    plan: Plan,
    calls: Calls,
    orders: Rc<RefCell<Vec<Order>>>,
    journal: Rc<RefCell<Journal>>,
    random: Random,
    format: Format,
    has_mirror: bool,
    stops: BTreeMap<Flag, Stop>,
    /// What the last stop of each flag gives.
    values: BTreeMap<Flag, bool>,
    unstopped: BTreeMap<Flag, Unstopped>,
    version: u64,
    /// What the regions served after the last step.
    served: Vec<Config>,
    has_backup: bool,
}

pub(super) async fn run(
    plan: Plan,
    orders: Rc<RefCell<Vec<Order>>>,
    journal: Rc<RefCell<Journal>>,
) -> Result<()> {
    let calls = Calls::new(&plan)?;
    calls.prepare(&plan).await.context("cannot prepare the cluster")?;
    let format = Format::ALL[(plan.seed / 4) as usize % Format::ALL.len()];
    let random = Random(plan.seed);
    let has_mirror = plan.seed / 16 % 2 == 1;
    let (stops, values, unstopped) = Default::default();
    let mut run = Run {
        plan,
        calls,
        orders,
        journal,
        random,
        format,
        has_mirror,
        stops,
        values,
        unstopped,
        version: 1,
        served: Vec::new(),
        has_backup: false,
    };
    let first =
        What::Publish { document: flags::document(format, &mut run.random), is_source: false, over: None };
    run.send(&Write { by: OPERATORS[0], what: first, pace: Pace::Now })
        .await?
        .context("the first publish")?;
    if has_mirror {
        run.calls.add_mirror(format).await?;
    }
    run.check().await?;
    for number in 1..=STEPS {
        run.note(format!("step {number} in {format}"));
        run.step().await.with_context(|| format!("step {number}"))?;
        run.check().await.with_context(|| format!("step {number}"))?;
    }
    Ok(())
}

impl Run {
    async fn step(&mut self) -> Result<()> {
        let stage = self.calls.stage().await?;
        let gap = Duration::from_millis(self.random.within(0..10));
        let write = self.draw(stage.is_some());
        match (self.random.below(21), stage) {
            // Plain JSON has no space for the mark that tells a stop from an author's switch.
            (20, _) if self.format != Format::Json => self.back_up_or_restore().await?,
            (0..6, Some(stage)) => {
                self.calls.advance(stage).await?;
                if stage == STAGES {
                    self.stops.retain(|_, stop| *stop != Stop::Leaving);
                }
            }
            (6..9, _) => {
                self.count("races");
                let flag = self.flag();
                let stop =
                    Write { by: OPERATORS[1], what: What::Stop(flag, flag.safe_value), pace: Pace::Now };
                let document = flags::document(self.format, &mut self.random);
                let what = What::Publish { document, is_source: false, over: None };
                let publish = Write { by: OPERATORS[0], what, pace: Pace::Now };
                let later = async {
                    sleep(gap).await;
                    self.send(&publish).await
                };
                let (stopped, published) = tokio::try_join!(self.send(&stop), later)?;
                self.follow(&publish, published, stage);
                self.follow(&stop, stopped, None);
            }
            (9..11, _) => {
                self.count("leader changes");
                let is_crash = self.random.one_in(2);
                let successor = nodes::id(self.random.below(self.plan.nodes()));
                let change = async {
                    sleep(gap).await;
                    if is_crash {
                        self.orders.borrow_mut().push(Order::CrashLeader)
                    } else {
                        self.calls.move_leader(successor).await
                    }
                };
                let (effect, ()) = tokio::join!(self.send(&write), change);
                self.follow(&write, effect?, stage);
            }
            (_, Some(_)) if write.pace == Pace::Now => {
                let effect = self.send_after_review(&write).await?;
                self.follow(&write, effect, stage);
            }
            _ => {
                let effect = self.send(&write).await?;
                self.follow(&write, effect, stage);
            }
        }
        Ok(())
    }

    /// An edge in the first region has kept the lost version.
    async fn back_up_or_restore(&mut self) -> Result<()> {
        self.has_backup = !self.has_backup;
        if self.has_backup {
            return Ok(std::fs::write(backup_path(&self.plan), self.calls.backup().await?)?);
        }
        self.count("restores");
        order_restore(&self.orders, &self.plan).await;
        self.calls = Calls::new(&self.plan)?;
        let document = flags::document(self.format, &mut self.random);
        let what = What::Publish { document, is_source: false, over: None };
        let early = self.send(&Write { by: OPERATORS[0], what, pace: Pace::Now }).await?;
        ensure!(early.is_none(), "a publish passes before the reconciliation");

        let lost = &self.served[0];
        self.calls.reconcile(Some(lost)).await?;
        // A stop leaves no mark in a document that lacks its flag, or whose author has switched the flag off too.
        let pinned = self.calls.stopped().await?;
        self.stops.retain(|flag, stop| {
            let is_marked = flags::find(self.format, &lost.document, flag.name).get("meridianStop").is_some();
            *stop != Stop::Leaving && (is_marked || pinned.contains(&flags::id(self.format, flag.name)))
        });
        self.stops.values_mut().for_each(|stop| *stop = Stop::WhereItExists);
        // Without its mark, a gate that gives true looks launched, so the stop of the backup stays with its own value.
        let restored = &self.calls.served().await?[0].document;
        for flag in self.stops.keys() {
            let gate = flags::find(self.format, &lost.document, flag.name);
            if gate.get("meridianStop").is_none() && gate["defaultValue"] == true {
                self.values.extend(
                    flags::evaluate(self.format, restored, flag.name)?[0].map(|value| (*flag, value)),
                );
            }
        }
        self.unstopped.clear();
        if self.has_mirror {
            self.calls.set_mirror(Mirror::Paused, Mirror::Following).await?;
        }
        Ok(())
    }

    fn draw(&mut self, is_running: bool) -> Write {
        let flag = self.flag();
        let version = self.version.saturating_sub(self.random.within(0..8)).max(1);
        let what = match self.random.below(20) {
            0..3 => What::Stop(flag, flag.safe_value != self.random.one_in(4)),
            3 => What::Enable(flag),
            4 | 12..15 => match self.stops.keys().next() {
                Some(&stopped) if self.random.one_in(2) => What::Resume(stopped),
                _ => What::Resume(flag),
            },
            15..19 if self.has_mirror => What::Look(flags::document(self.format, &mut self.random)),
            5 if self.random.one_in(2) => What::Delete(flag),
            5 => What::Disable(flag),
            6..8 => What::Set(flag, flags::object(self.format, flag.name, &mut self.random).to_string()),
            8 => What::AsInVersion(flag, version),
            9..11 => What::Rollback(if self.random.one_in(2) { 0 } else { version }),
            11 => What::Abort,
            _ => What::Publish {
                document: flags::document(self.format, &mut self.random),
                is_source: !self.has_mirror && self.random.one_in(2),
                over: self.random.one_in(10).then_some(flag),
            },
        };
        let pace = match (&what, self.random.below(3)) {
            (What::Rollback(_) | What::Abort | What::Look(_), _) => Pace::Usual,
            (What::Stop(..), choice) => [Pace::Usual, Pace::Now, Pace::Queue][choice],
            (_, 0) => Pace::Now,
            _ if !is_running => Pace::Usual,
            (What::Publish { .. }, _) => Pace::Replace,
            (What::Set(..) | What::AsInVersion(..), 1) => Pace::Queue,
            _ => Pace::Now,
        };
        let by = if matches!(what, What::Look(_)) { MIRROR } else { OPERATORS[self.random.below(2)] };
        Write { by, what, pace }
    }

    async fn send_after_review(&self, write: &Write) -> Result<Option<WriteResponse>> {
        let before = self.calls.served().await?;
        let mut dry_run = self.request(write);
        dry_run.options.get_or_insert_default().set_mode(v2::Mode::DryRun);
        let review = self.calls.send(write.by, dry_run).await;
        let answer = self.send(write).await?;
        if let (Ok(review), Some(_)) = (review, &answer) {
            review.consequences.iter().for_each(|_| self.count("checks of reviews"));
            reviews::check(self.format, &review, &before, &self.calls.served().await?)?;
        }
        Ok(answer)
    }

    /// `None` for a refusal.
    async fn send(&self, write: &Write) -> Result<Option<WriteResponse>> {
        let answer = self.calls.send(write.by, self.request(write)).await;
        let shown = answer.as_ref().map(|answer| (answer.effect(), answer.newest_version));
        self.note(format!("  {write:?}\n    {shown:?}"));
        match answer {
            Ok(answer) => {
                self.count("writes");
                Ok(Some(answer))
            }
            Err(Error::Refused { findings, reason, .. }) => {
                ensure!(!matches!(write.what, What::Stop(..)), "a stop is refused as {reason}");
                let by_stop =
                    findings.iter().find(|it| it.rule == "pin/stops" && it.message.contains(" stopped "));
                ensure!(by_stop.is_none(), "a stop refuses a write: {by_stop:?}");
                Ok(None)
            }
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(error).with_context(|| format!("{write:?} failed")),
        }
    }

    /// `stage` is that of the rollout before the write.
    fn follow(&mut self, write: &Write, answer: Option<WriteResponse>, stage: Option<usize>) {
        let Some(answer) = answer else { return };
        let effect = answer.effect();
        self.follow_unstopped(write, &answer, stage);
        let is_staged = write.pace != Pace::Now && effect == Effect::Released;
        let cuts_rollout = match write.what {
            What::Look(_) => answer.release.as_ref().is_some_and(|it| it.rollback_of > 0),
            What::Publish { .. } | What::Rollback(_) if effect == Effect::Released => stage.is_some(),
            _ => effect == Effect::Aborted,
        };
        if cuts_rollout {
            self.stops
                .values_mut()
                .filter(|stop| **stop == Stop::Leaving)
                .for_each(|stop| *stop = Stop::WhereItExists);
        }
        match write.what {
            What::Stop(flag, value) => {
                self.values.insert(flag, value);
                self.stops.insert(flag, Stop::WhereItExists);
            }
            What::Resume(flag) if stage.is_some() && self.must_wait(flag, &answer) => {
                self.count("resumes that wait");
                self.stops.insert(flag, Stop::Leaving);
            }
            What::Resume(flag) | What::Delete(flag) if is_staged => {
                self.stops.entry(flag).and_modify(|stop| *stop = Stop::Leaving);
            }
            What::Resume(flag) | What::Delete(flag) => {
                self.stops.remove(&flag);
            }
            _ => {}
        }
    }

    /// Whether the regions that lack the rollout have to keep the stop of a resumed flag.
    fn must_wait(&self, flag: Flag, answer: &WriteResponse) -> bool {
        let is_told = answer.warnings.iter().any(|warning| warning.rule == "stop/waits");
        let has_two_forms = if self.has_mirror { None } else { self.unstopped[&flag].has_two_forms() };
        self.stops.contains_key(&flag) && has_two_forms.unwrap_or(is_told)
    }

    /// Makes a write in the world without stops.
    fn follow_unstopped(&mut self, write: &Write, answer: &WriteResponse, stage: Option<usize>) {
        let effect = answer.effect();
        let is_now = write.pace == Pace::Now;
        let restored = match &answer.release {
            Some(release) if effect == Effect::Released => release.rollback_of,
            _ => 0,
        };
        for (flag, unstopped) in &mut self.unstopped {
            let id = flags::id(self.format, flag.name);
            let mut kept = answer.pins.iter().filter(|met| met.effect() == PinEffect::Kept);
            let is_kept =
                kept.any(|met| met.pin.as_ref().is_some_and(|pin| pin.id == id && pin.gives.is_empty()));
            let sent = |document: &str| {
                if is_kept { None } else { unstopped::form(self.format, document.as_bytes(), flag.name) }
            };
            match &write.what {
                _ if effect == Effect::Aborted => unstopped.newest = unstopped.settled.clone(),
                What::Look(_) if answer.hold.is_some() => unstopped.change(true, |_| None),
                What::Look(document) => unstopped.newest = sent(document),
                What::Resume(named) if named == flag => {
                    // A flag without a stop may get a queued change at any time.
                    unstopped.is_resumed = self.stops.contains_key(flag);
                    continue;
                }
                What::Stop(named, _) if named == flag => {}
                // A mirror keeps off what its source has off, whatever an operator has written.
                What::Publish { .. } | What::Rollback(_) if self.has_mirror => unstopped.newest = None,
                What::Publish { .. } if effect == Effect::Unchanged && stage.is_some() => {
                    unstopped.is_lost = true
                }
                What::Publish { document, .. } => unstopped.newest = sent(document),
                What::Rollback(_) if is_kept => unstopped.newest = None,
                What::Rollback(0) => unstopped.newest = unstopped.at(restored),
                What::Rollback(version) => unstopped.newest = unstopped.at(*version),
                What::Set(named, _) | What::AsInVersion(named, _)
                    if named == flag && (write.pace == Pace::Queue || self.has_mirror) =>
                {
                    unstopped.is_lost = true;
                }
                What::Set(named, json) if named == flag => {
                    unstopped.change(is_now, |_| serde_json::from_str(json).ok())
                }
                What::AsInVersion(named, version) if named == flag => {
                    let then = unstopped.at(*version);
                    unstopped.change(is_now, |_| then.clone());
                }
                What::Disable(named) if named == flag => {
                    unstopped.change(is_now, |form| flags::disabled(self.format, form.clone()?));
                }
                What::Enable(named) if named == flag => unstopped.change(is_now, |_| None),
                What::Delete(named) if named == flag => unstopped.delete(is_now),
                _ => continue,
            }
            unstopped.is_resumed = false;
        }
    }

    async fn check(&mut self) -> Result<()> {
        let served = self.calls.served().await?;
        self.version = served[0].release.version;
        self.note(format!("  = version {}, {:?}", self.version, self.stops));
        self.check_failovers(&served).await?;
        let is_running = self.calls.stage().await?.is_some();
        for (flag, stop) in &mut self.stops {
            self.journal.borrow_mut().count("checks of stops");
            let has_flag = |config: &Config| has_flag(self.format, config, *flag);
            if *stop == Stop::WhereItExists && !is_running && served.iter().all(has_flag) {
                *stop = Stop::Everywhere;
            }
            let is_bound = |config: &Config| match stop {
                Stop::Everywhere => true,
                Stop::WhereItExists => has_flag(config),
                Stop::Leaving => has_flag(config) && config.release.version != self.version,
            };
            for (stage, config) in (1..).zip(&served).filter(|(_, config)| is_bound(config)) {
                let values = flags::evaluate(self.format, &config.document, flag.name)?;
                ensure!(
                    values.iter().all(|value| value.as_ref() == self.values.get(flag)),
                    "{} is stopped, and the region of stage {stage} gives {values:?}",
                    flag.name
                );
            }
        }
        self.check_resumes(&served, is_running).await?;
        self.served = served;
        Ok(())
    }

    async fn check_failovers(&self, before: &[Config]) -> Result<()> {
        let away = self.calls.served_after_failover().await?;
        // The queue may release a version meanwhile.
        let after = self.calls.served().await?;
        for stage in 0..STAGES {
            let [before, away, after] = [before, &away, &after].map(|served| served[stage].release.version);
            ensure!(
                (before..=after).contains(&away),
                "a failover moves a client from version {before} to {away}"
            );
        }
        Ok(())
    }

    async fn check_resumes(&mut self, served: &[Config], is_running: bool) -> Result<()> {
        let stopped = self.calls.stopped().await?;
        let queue = self.calls.details().await?.queue;
        let newest = &served[0];
        // No region serves the settled document in the last stage.
        let settled = served.last().filter(|last| !is_running || last.release.version != self.version);
        for flag in FLAGS {
            let form = |config: &Config| {
                (config.release.version, unstopped::form(self.format, &config.document, flag.name))
            };
            let unstopped = self.unstopped.entry(flag).or_default();
            if stopped.contains(&flags::id(self.format, flag.name)) {
                if !is_running {
                    unstopped.settled.clone_from(&unstopped.newest);
                }
                unstopped.remember(self.version, settled.map(|config| config.release.version));
                continue;
            }
            if let Some(expected) = &unstopped.newest
                && unstopped.is_resumed
                && !unstopped.is_lost
            {
                self.journal.borrow_mut().count("checks of resumes");
                let found = flags::find(self.format, &newest.document, flag.name);
                // A flag that an operator has disabled gives false, whichever form of off was published.
                let is_disabled = self.calls.is_disabled(&flags::id(self.format, flag.name)).await?
                    && flags::evaluate(self.format, &newest.document, flag.name)?
                        .iter()
                        .all(|it| *it == Some(false));
                ensure!(
                    found == *expected || is_disabled,
                    "{} is resumed as {found}, and without its stop would be {expected}",
                    flag.name
                );
            }
            unstopped.follow(form(newest), settled.map(form));
            // A harmless change outlasts a stop.
            unstopped.is_lost = queue.iter().any(|it| it.ids.contains(&flags::id(self.format, flag.name)));
        }
        Ok(())
    }

    fn request(&self, Write { what, pace, .. }: &Write) -> v2::WriteRequest {
        let mut options = options_with(*pace);
        options.reason = "simulated".into();
        options.again = true;
        let change = |flag: &Flag, change| {
            let mut objects = v2::Objects::default();
            objects.changes =
                vec![ObjectChange { id: flags::id(self.format, flag.name), change: Some(change) }];
            write_request::What::Objects(objects)
        };
        let document = |content: &String| {
            let mut document = v2::Document::default();
            document.format = self.format.as_str().into();
            document.content = content.clone().into();
            write_request::What::Document(document)
        };
        let what = match what {
            What::Resume(flag) => {
                let mut resume = v2::Edit::default();
                resume.id = flag.name.into();
                resume.resume = true;
                let mut objects = v2::Objects::default();
                objects.edits = vec![resume];
                write_request::What::Objects(objects)
            }
            What::Look(content) => {
                options = v2::Options::default();
                options.expect_version = Some(self.version);
                options.mirror.get_or_insert_default().source = Some(mirror_source(self.format));
                document(content)
            }
            What::Stop(flag, value) => {
                let mut stop = v2::Edit::default();
                stop.id = flag.name.into();
                stop.active = Some(false);
                stop.value = Some(value.to_string());
                let mut objects = v2::Objects::default();
                objects.edits = vec![stop];
                write_request::What::Objects(objects)
            }
            What::Enable(flag) => change(flag, object_change::Change::Enabled(true)),
            What::Disable(flag) => change(flag, object_change::Change::Enabled(false)),
            What::Delete(flag) => change(flag, object_change::Change::Delete(true)),
            What::Set(flag, json) => change(flag, object_change::Change::Put(json.clone().into())),
            What::AsInVersion(flag, version) => change(flag, object_change::Change::AsInVersion(*version)),
            What::Publish { document: content, is_source, over } => {
                // The files are random, so they would mostly be refused for edits.
                options.based_on = self.version;
                options.over = over.iter().map(|flag| flag.name.to_owned()).collect();
                options.set_origin(if *is_source { v2::Origin::Apply } else { v2::Origin::Unspecified });
                document(content)
            }
            What::Rollback(version) => {
                let mut rollback = v2::Rollback::default();
                rollback.to_version = *version;
                write_request::What::Rollback(rollback)
            }
            What::Abort => write_request::What::Abort(v2::Abort::default()),
        };
        let mut request = v2::WriteRequest::default();
        request.request_id = new_id();
        request.options = Some(options);
        request.what = Some(what);
        request
    }

    fn flag(&mut self) -> Flag {
        FLAGS[self.random.below(FLAGS.len())]
    }

    fn note(&self, line: String) {
        self.journal.borrow_mut().note(line);
    }

    fn count(&self, what: &'static str) {
        self.journal.borrow_mut().count(what);
    }
}

fn has_flag(format: Format, config: &Config, flag: Flag) -> bool {
    !flags::find(format, &config.document, flag.name).is_null()
}
