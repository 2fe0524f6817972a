//! The model test of stops. Its model is one sentence: a stopped flag gives every user its safe value, until an operator
//! lifts the stop by name. It asks the evaluator about what each region serves, and never reads a stored field.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use meridian_chaos::random::Random;
use meridian_client::Error;
use meridian_client::proto::admin::{ObjectChange, object_change};
use meridian_client::proto::admin_v2::{self as v2, Effect, write_request};
use meridian_model::Format;
use tokio::time::sleep;

use super::Order;
use super::calls::{Calls, new_id, options_with};
use super::flags::{self, FLAGS, Flag};
use super::journal::Journal;
use super::operators::OPERATORS;
use super::words::{Pace, STAGES};
use crate::nodes;
use crate::plan::Plan;

const STEPS: u64 = 120;

#[derive(Clone, Debug)]
enum What {
    Stop(Flag),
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
    /// The running rollout brings it.
    Arriving,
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
    stops: BTreeMap<Flag, Stop>,
    version: u64,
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
    let mut run = Run { plan, calls, orders, journal, random, format, stops: BTreeMap::new(), version: 1 };
    let first =
        What::Publish { document: flags::document(format, &mut run.random), is_source: false, over: None };
    run.send(&Write { by: OPERATORS[0], what: first, pace: Pace::Now })
        .await?
        .context("the first publish")?;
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
        match (self.random.below(20), stage) {
            (0..6, Some(stage)) => {
                self.calls.advance(stage).await?;
                if stage == STAGES {
                    self.end_rollout(Stop::Leaving);
                }
            }
            (6..9, _) => {
                self.count("races");
                let stop = Write { by: OPERATORS[1], what: What::Stop(self.flag()), pace: Pace::Now };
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
                    match is_crash {
                        true => self.orders.borrow_mut().push(Order::CrashLeader),
                        false => self.calls.move_leader(successor).await,
                    }
                };
                let (effect, ()) = tokio::join!(self.send(&write), change);
                self.follow(&write, effect?, stage);
            }
            _ => {
                let effect = self.send(&write).await?;
                self.follow(&write, effect, stage);
            }
        }
        Ok(())
    }

    fn draw(&mut self, is_running: bool) -> Write {
        let flag = self.flag();
        let version = self.version.saturating_sub(self.random.within(0..8)).max(1);
        let what = match self.random.below(20) {
            0..3 => What::Stop(flag),
            3..5 => What::Enable(flag),
            5 if self.random.one_in(2) => What::Delete(flag),
            5 => What::Disable(flag),
            6..8 => What::Set(flag, flags::object(self.format, flag.name, &mut self.random).to_string()),
            8 => What::AsInVersion(flag, version),
            9..11 => What::Rollback(if self.random.one_in(2) { 0 } else { version }),
            11 => What::Abort,
            _ => What::Publish {
                document: flags::document(self.format, &mut self.random),
                is_source: self.random.one_in(2),
                over: self.random.one_in(10).then_some(flag),
            },
        };
        let pace = match (&what, self.random.below(3)) {
            (What::Rollback(_) | What::Abort, _) => Pace::Usual,
            (_, 0) => Pace::Now,
            _ if !is_running => Pace::Usual,
            (What::Publish { .. }, _) => Pace::Replace,
            (What::Set(..) | What::AsInVersion(..), 1) => Pace::Queue,
            _ => Pace::Now,
        };
        Write { by: OPERATORS[self.random.below(2)], what, pace }
    }

    /// `None` for a refusal.
    async fn send(&self, write: &Write) -> Result<Option<Effect>> {
        let answer = self.calls.send(write.by, self.request(write)).await;
        let shown = answer.as_ref().map(|answer| (answer.effect(), answer.newest_version));
        self.note(format!("  {write:?}\n    {shown:?}"));
        match answer {
            Ok(answer) => {
                self.count("writes");
                Ok(Some(answer.effect()))
            }
            Err(Error::Refused { findings, reason, .. }) => {
                let is_stop = matches!((&write.what, write.pace), (What::Stop(_), Pace::Now));
                ensure!(!is_stop, "a stop is refused as {reason}");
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
    fn follow(&mut self, write: &Write, effect: Option<Effect>, stage: Option<usize>) {
        let Some(effect) = effect else { return };
        let is_staged = write.pace != Pace::Now && effect == Effect::Released;
        match (&write.what, effect) {
            (_, Effect::Aborted) => self.end_rollout(Stop::Arriving),
            (What::Publish { .. } | What::Rollback(_), Effect::Released) if stage.is_some() => {
                self.stops.values_mut().for_each(|stop| *stop = Stop::Everywhere);
            }
            _ => {}
        }
        match write.what {
            What::Stop(flag) if is_staged => _ = self.stops.entry(flag).or_insert(Stop::Arriving),
            What::Stop(flag) => _ = self.stops.insert(flag, Stop::Everywhere),
            What::Enable(flag) | What::Delete(flag) if is_staged => {
                self.stops.entry(flag).and_modify(|stop| *stop = Stop::Leaving);
            }
            What::Enable(flag) | What::Delete(flag) | What::Publish { over: Some(flag), .. } => {
                self.stops.remove(&flag);
            }
            _ => {}
        }
    }

    fn end_rollout(&mut self, gone: Stop) {
        self.stops.retain(|_, stop| *stop != gone);
        self.stops.values_mut().for_each(|stop| *stop = Stop::Everywhere);
    }

    async fn check(&mut self) -> Result<()> {
        let served = self.calls.served().await?;
        self.version = served[0].release.version;
        self.note(format!("  = version {}, {:?}", self.version, self.stops));
        for (flag, _) in self.stops.iter().filter(|(_, stop)| **stop == Stop::Everywhere) {
            self.count("checks of stops");
            for (stage, config) in (1..).zip(&served) {
                let values = flags::evaluate(self.format, &config.document, flag.name)?;
                ensure!(
                    values.iter().all(|value| *value == Some(flag.safe_value)),
                    "{} is stopped, and the region of stage {stage} gives {values:?}",
                    flag.name
                );
            }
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
        let what = match what {
            What::Stop(flag) => {
                let mut stop = v2::Edit::default();
                stop.id = flag.name.into();
                stop.active = Some(false);
                stop.value = flag.safe_value.then(|| "true".to_owned());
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
                options.over = over.iter().map(|flag| flag.name.to_owned()).collect();
                options.set_origin(if *is_source { v2::Origin::Apply } else { v2::Origin::Unspecified });
                let mut document = v2::Document::default();
                document.format = self.format.as_str().into();
                document.content = content.clone().into();
                write_request::What::Document(document)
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
