//! A generated month of ordinary work. Colleagues schedule, ramp and run sales, and edit the same flags meanwhile.
//!
//! 1. Every step happens on its day, and changes the rule that it meant and nothing else. No change is paused.
//! 2. Only a stop or a lower share of its flag, or the removal of its rule, drops a launch, and each of these does.
//! 3. A closing step reaches all regions on time, also during a paused rollout.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use meridian_chaos::random::Random;
use meridian_client::proto::admin::change_rollout_request::Action;
use meridian_client::proto::admin::object_change;
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{self as v2, Wait};
use meridian_flags::objects::Index;
use meridian_flags::rule_model::Test;
use meridian_flags::{edits, formats, rules};
use meridian_model::Format;
use meridian_serve::now_ms;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::calls::{Calls, options_with};
use super::exposure::format_of;
use super::journal::Journal;
use super::operators::OPERATORS;
use super::pending::{HOUR_MS, MINUTE_MS, jump};
use super::shop::{self, COUNTRIES, USERS, adjust, amount, edit, in_country};
use super::words::Pace;
use crate::plan::Plan;

/// The days on which people work. They are few, because each jump of the clocks is slow.
const DAYS: u64 = 10;
const DAY_MS: u64 = 71 * HOUR_MS;
const TASKS_PER_DAY: u64 = 9;
const LAUNCHED: [&str; 2] = ["cart", "search"];

/// A setting. In Unleash's format it is a feature, which a sale switches on.
const PRICE: &str = "price";

/// Has no queued changes, and much trouble.
const OTHER: &str = "banner";

/// The part of a flag that a change sets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// The share of the rule for this country.
    Rule(&'static str),
    /// 1 if the user is allowed, and 0 if denied.
    User(usize),
    Price,
}

type Place = (&'static str, Part);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Launch,
    /// Lowers a share to 0.
    Closing,
    /// It is a closing step only where the leader can prove it harmless, so taking its flag back may drop it or not.
    Removal,
    Sale,
    Ramp,
}

#[derive(Debug)]
struct Entry {
    place: Place,
    kind: Kind,
    /// Each with its time. `None` removes the rule.
    steps: Vec<(Option<u64>, u64)>,
    steps_done: usize,
    is_taken_back: bool,
}

impl Entry {
    fn is_closing(&self) -> bool {
        self.kind == Kind::Closing || self.kind == Kind::Sale && self.steps_done > 0
    }

    fn must_drop(&self) -> bool {
        self.is_taken_back && self.kind != Kind::Removal
    }

    fn is_due(&self) -> bool {
        self.kind != Kind::Ramp && self.steps[self.steps_done].1 <= now_ms()
    }
}

struct Run {
    calls: Calls,
    journal: Rc<RefCell<Journal>>,
    random: Random,
    format: Format,
    first_ms: u64,
    day: u64,
    expected: BTreeMap<Place, u64>,
    entries: BTreeMap<u64, Entry>,
    /// In the order of the stages.
    served: Vec<Index>,
}

/// Runs last on the cluster that another model test has prepared, because it moves the clocks.
pub(super) async fn run(plan: Plan, journal: Rc<RefCell<Journal>>) -> Result<()> {
    let format = format_of(plan.seed);
    let calls = Calls::in_new_environment(&plan, "month").await?;
    let rules = json!({"rules": [in_country("DE", 10), in_country("FR", 10)]});
    let mut index = formats::empty_index(format);
    for name in LAUNCHED.into_iter().chain([OTHER]) {
        index = shop::add(&index, name, rules.clone())?;
    }
    index = if format == Format::Unleash {
        shop::with(&shop::add(&index, PRICE, json!({"rules": [{}]}))?, PRICE, edits::Change::Disable)?
    } else {
        let variants = [json!({"name": "usual", "value": amount(0)})];
        shop::add(&index, PRICE, json!({"value_type": "json", "variants": variants, "otherwise": "usual"}))?
    };
    calls.request(OPERATORS[0], shop::document(&index), options_with(Pace::Now)).await?;
    let shares = LAUNCHED.into_iter().flat_map(|flag| ["DE", "FR"].map(|it| ((flag, Part::Rule(it)), 10)));
    let mut run = Run {
        expected: shares.chain([((PRICE, Part::Price), 0)]).collect(),
        random: Random(plan.seed),
        entries: BTreeMap::new(),
        served: Vec::new(),
        first_ms: now_ms(),
        day: 0,
        calls,
        journal,
        format,
    };
    for day in 0..=DAYS {
        let name = format!("day {day} of the month, {format}");
        run.note(name.clone());
        run.day = day;
        Box::pin(run.work(&plan)).await.context(name)?;
    }
    ensure!(run.entries.is_empty(), "the month ends with {:?}", run.entries);
    Ok(())
}

impl Run {
    async fn work(&mut self, plan: &Plan) -> Result<()> {
        if self.day > 0 {
            let closing = self
                .entries
                .values()
                .filter(|it| it.is_closing() && it.steps[it.steps_done].1 <= self.morning_ms(self.day));
            let closing: Vec<_> = closing.map(|entry| entry.place).collect();
            jump(plan, self.morning_ms(self.day) - now_ms()).await;
            self.await_closing(&closing).await?;
        }
        self.settle().await?;
        // The last day lets the ramps end.
        for _ in 0..if self.day < DAYS { 1 } else { 3 } {
            self.pass_ramps().await?;
        }
        if self.day == DAYS {
            return Ok(());
        }
        for _ in 0..TASKS_PER_DAY {
            let flag = LAUNCHED[self.random.below(LAUNCHED.len())];
            let place = (flag, Part::Rule(COUNTRIES[self.random.below(COUNTRIES.len())]));
            match self.random.below(20) {
                0..7 => self.schedule(place).await?,
                7 | 8 => self.ramp(place).await?,
                9 | 10 => self.sale().await?,
                11..17 => self.edit(place).await?,
                17 if self.random.one_in(3) => self.stop(PRICE).await?,
                17 => self.stop(flag).await?,
                _ => self.trouble().await?,
            }
            self.settle().await?;
        }
        if self.random.one_in(2) {
            self.launch_other().await?;
            if self.random.one_in(2) {
                self.calls.change_rollout(Action::Pause, 0).await?;
            }
        }
        Ok(())
    }

    async fn schedule(&mut self, place: Place) -> Result<()> {
        let time_ms = self.time_ms(self.day);
        let share = self.expected.get(&place).copied();
        let is_alone = self.entries.values().all(|it| it.place != place);
        let (kind, value) = match self.random.below(4) {
            _ if !is_alone && (share.is_none() || self.is_ending(place)) => return Ok(()),
            0 if is_alone && share > Some(0) => {
                [(Kind::Closing, Some(0)), (Kind::Removal, None)][self.random.below(2)]
            }
            _ => (Kind::Launch, Some(self.highest(place) + self.random.within(1..9))),
        };
        let mut timing = v2::Timing::default();
        timing.not_before_ms = time_ms;
        self.queue(place, kind, vec![(value, time_ms)], timing).await
    }

    async fn ramp(&mut self, place: Place) -> Result<()> {
        let has_ramp = self.entries.values().any(|it| it.place.0 == place.0 && it.kind == Kind::Ramp);
        let Some(share) = self.expected.get(&place).filter(|_| !has_ramp && !self.is_ending(place)) else {
            return Ok(());
        };
        let shares = [2, 4, 6].map(|more| self.highest(place) + more);
        let mut ramp = v2::Ramp::default();
        ramp.shares = [*share].into_iter().chain(shares).map(|share| share as f64).collect();
        ramp.adjustments =
            shares[1..].iter().map(|it| self.adjustment(place, Some(*it)).to_string().into()).collect();
        (ramp.bake_ms, ramp.check) = (1_000, "errors".into());
        let mut timing = v2::Timing::default();
        timing.ramp = Some(ramp);
        self.queue(place, Kind::Ramp, shares.map(|share| (Some(share), 0)).to_vec(), timing).await
    }

    /// Begins after the sales that are planned, because two must not overlap.
    async fn sale(&mut self) -> Result<()> {
        let ends = self.entries.values().filter(|it| it.kind == Kind::Sale).map(|it| it.steps[1].1);
        let free = ends.max().map_or(self.day, |end_ms| self.day_of(end_ms));
        if free + 2 > DAYS {
            return Ok(());
        }
        let mut timing = v2::Timing::default();
        timing.not_before_ms = self.morning_ms(free + 1) - MINUTE_MS;
        timing.until_ms = self.time_ms(free + 1);
        let price = if self.format == Format::Unleash { 1 } else { 100 + free };
        let steps = vec![(Some(price), timing.not_before_ms), (None, timing.until_ms)];
        self.queue((PRICE, Part::Price), Kind::Sale, steps, timing).await
    }

    /// The edits that shift the numbers of rules, or add guards to them, are the ones that could misdirect a step.
    async fn edit(&mut self, mut place: Place) -> Result<()> {
        let share = self.expected.get(&place).copied();
        let value = match self.random.below(12) {
            0..5 => {
                place.1 = Part::User(self.random.below(USERS));
                Some(self.random.within(0..2))
            }
            5 | 6 if self.format != Format::Unleash => {
                place = (PRICE, Part::Price);
                Some(self.random.within(1..100))
            }
            // Nobody adds a rule that a colleague has scheduled.
            _ if share.is_none() && self.entries.values().any(|it| it.place == place) => return Ok(()),
            7 if share.is_some() => None,
            8 if share > Some(1) => share.map(|share| share / 2),
            _ => Some(share.unwrap_or(0) + self.random.within(1..6)).map(|share| share.min(100)),
        };
        self.send(self.change(place, value), options_with(Pace::Usual)).await?;
        let is_lower = matches!(place.1, Part::Rule(_)) && value.is_some() && value < share;
        for entry in self.entries.values_mut().filter(|it| it.place.0 == place.0) {
            entry.is_taken_back |=
                !entry.is_closing() && (is_lower || value.is_none() && entry.place == place);
        }
        self.set(place, value);
        Ok(())
    }

    async fn stop(&mut self, flag: &'static str) -> Result<()> {
        self.send(edit(flag, |it| it.active = Some(false)), options_with(Pace::Usual)).await?;
        self.entries.values_mut().for_each(|it| it.is_taken_back |= it.place.0 == flag && !it.is_closing());
        self.send(edit(flag, |it| it.resume = true), options_with(Pace::Usual)).await.map(drop)
    }

    /// Takes another flag back, which must leave the queue alone.
    async fn trouble(&mut self) -> Result<()> {
        self.launch_other().await?;
        let what = match self.random.below(3) {
            0 => {
                self.calls.finish_rollout().await?;
                return self.stop(OTHER).await;
            }
            1 => What::Abort(v2::Abort::default()),
            _ => {
                self.calls.finish_rollout().await?;
                What::Rollback(v2::Rollback::default())
            }
        };
        self.send(what, options_with(Pace::Usual)).await.map(drop)
    }

    async fn launch_other(&mut self) -> Result<()> {
        let allow = json!({"allow": {"users": [format!("tester-{}", self.random.next_u64())]}});
        self.send(adjust(OTHER, &allow), options_with(Pace::Usual)).await.map(drop)
    }

    async fn queue(
        &mut self,
        place: Place,
        kind: Kind,
        steps: Vec<(Option<u64>, u64)>,
        timing: v2::Timing,
    ) -> Result<()> {
        if kind != Kind::Sale && steps.iter().any(|(share, _)| *share > Some(100)) {
            return Ok(());
        }
        let mut options = options_with(Pace::Queue);
        options.timing = Some(timing);
        let answer = self.send(self.change(place, steps[0].0), options).await?;
        let number = answer.queued.and_then(|it| it.change).context("a schedule is not queued")?.number;
        let entry = Entry { place, kind, steps, steps_done: 0, is_taken_back: false };
        self.note(format!("  change {number}: {entry:?}"));
        self.entries.insert(number, entry);
        Ok(())
    }

    /// Lets each ramp make one step.
    async fn pass_ramps(&mut self) -> Result<()> {
        let ramps = self.entries.iter().filter(|(_, it)| it.kind == Kind::Ramp);
        for (number, steps_done) in ramps.map(|(number, it)| (*number, it.steps_done)).collect::<Vec<_>>() {
            for attempt in 0.. {
                if self.entries.get(&number).is_none_or(|it| it.steps_done > steps_done) {
                    break;
                }
                ensure!(attempt < 10, "ramp {number} does not advance");
                let mut pass = v2::PassRamp::default();
                (pass.number, pass.steps_done, pass.has_baked) = (number, steps_done as u32, true);
                self.calls.amend_as(OPERATORS[1], Amendment::PassRamp(pass)).await?;
                sleep(Duration::from_millis(400)).await;
                self.settle().await?;
            }
        }
        Ok(())
    }

    /// Nobody touches last night's rollout meanwhile.
    async fn await_closing(&mut self, closing: &[Place]) -> Result<()> {
        for attempt in 0.. {
            self.look().await?;
            if !self.entries.values().any(|it| it.is_closing() && it.is_due()) {
                break;
            }
            ensure!(attempt < 10, "a closing step is late: {:?}", self.entries);
            sleep(Duration::from_millis(300)).await;
        }
        for (stage, index) in (1..).zip(&self.served) {
            let found = self.read(index)?;
            let open = closing.iter().find(|place| found.get(place) != self.expected.get(place));
            ensure!(open.is_none(), "the closing step of {open:?} has not reached stage {stage}");
        }
        Ok(())
    }

    /// Finishes rollouts until no step is due.
    async fn settle(&mut self) -> Result<()> {
        for _ in 0..60 {
            self.calls.finish_rollout().await?;
            let is_due = self.look().await?.iter().any(|it| it.wait() == Wait::Unspecified);
            if !is_due && !self.entries.values().any(|it| it.is_due() || it.must_drop()) {
                if self.calls.stage().await?.is_none() {
                    return Ok(());
                }
            } else {
                sleep(Duration::from_millis(150)).await;
            }
        }
        bail!(
            "a step that is due does not happen, or a launch outlasts its flag's retreat: {:?}",
            self.entries
        )
    }

    /// Makes the steps that the queue has made, in the order of their times, and compares the flags. Returns the queue.
    async fn look(&mut self) -> Result<Vec<v2::QueuedChange>> {
        let (served, environment) = self.calls.served_with_details().await?;
        self.served = served
            .into_iter()
            .map(|it| formats::index(self.format, it.document))
            .collect::<Result<_, _>>()?;
        let mut entries: Vec<_> = std::mem::take(&mut self.entries).into_iter().collect();
        entries.sort_by_key(|(_, entry)| entry.steps[entry.steps_done].1);
        for (number, mut entry) in entries {
            let [queued, dropped] = [&environment.queue, &environment.dropped]
                .map(|changes| changes.iter().find(|it| it.number == number));
            let steps_done = queued.or(dropped).map_or(entry.steps.len(), |it| it.steps_done as usize);
            while entry.steps_done < steps_done {
                let (value, time_ms) = entry.steps[entry.steps_done];
                ensure!(
                    time_ms <= now_ms() && !entry.must_drop(),
                    "change {number} must not make a step: {entry:?}"
                );
                self.note(format!("  change {number} makes a step"));
                self.journal.borrow_mut().count("steps of the month");
                let before = self.expected.get(&entry.place).copied();
                let after = match entry.kind {
                    Kind::Ramp => value.max(before),
                    Kind::Closing => value.min(before),
                    Kind::Launch | Kind::Removal | Kind::Sale => value,
                };
                self.set(entry.place, after);
                if entry.kind == Kind::Sale {
                    entry.steps[1].0 = before;
                }
                entry.steps_done += 1;
            }
            if let Some(change) = dropped {
                // No write drops a closing step, so it stays even if a colleague has removed its rule.
                let is_idle = entry.kind == Kind::Closing && !self.expected.contains_key(&entry.place);
                ensure!(
                    entry.is_taken_back || is_idle,
                    "change {number} is dropped, because {}: {entry:?}",
                    change.why
                );
                self.journal.borrow_mut().count("dropped in the month");
            } else if let Some(change) = queued {
                ensure!(!change.is_paused, "change {number} is paused, because {}", change.why);
                self.entries.insert(number, entry);
            }
        }
        let found = self.read(&self.served[0])?;
        ensure!(found == self.expected, "the flags have {found:?} instead of {:?}", self.expected);
        Ok(environment.queue)
    }

    fn read(&self, index: &Index) -> Result<BTreeMap<Place, u64>> {
        let price = match &*shop::values(index, PRICE)?[0] {
            "false" => 0,
            "true" => 1,
            value => serde_json::from_str::<Value>(value)?["amount"].as_u64().context("no price")?,
        };
        let mut found = BTreeMap::from([((PRICE, Part::Price), price)]);
        for flag in LAUNCHED {
            found.extend(
                rules_of(index, flag).into_iter().flatten().map(|(part, share)| ((flag, part), share)),
            );
            let values = shop::values(index, flag)?.into_iter().enumerate();
            let users = values.map(|(user, value)| ((flag, Part::User(user)), u64::from(value == "true")));
            found.extend(users.filter(|(place, _)| self.expected.contains_key(place)));
        }
        Ok(found)
    }

    fn change(&self, place: Place, value: Option<u64>) -> What {
        if place.1 == Part::Price && self.format == Format::Unleash {
            return shop::change(PRICE, object_change::Change::Enabled(true));
        }
        adjust(place.0, &self.adjustment(place, value))
    }

    /// Names rules by the numbers that they have now.
    fn adjustment(&self, (flag, part): Place, value: Option<u64>) -> Value {
        let rules = rules_of(&self.served[0], flag);
        let number = rules.iter().position(|rule| rule.is_some_and(|it| it.0 == part)).map(|at| at + 1);
        match (part, value, number) {
            (Part::User(user), Some(1), _) => json!({"allow": {"users": [shop::user(user)]}}),
            (Part::User(user), ..) => json!({"deny": {"users": [shop::user(user)]}}),
            (Part::Price, ..) => json!({"value": {"value": {"text": value.map(amount)}}}),
            (Part::Rule(_), None, _) => json!({"remove_rule": {"number": number}}),
            (Part::Rule(_), Some(share), Some(_)) => json!({"set_share": {"number": number, "share": share}}),
            (Part::Rule(country), Some(share), None) => json!({"add_rule": in_country(country, share)}),
        }
    }

    fn set(&mut self, place: Place, value: Option<u64>) {
        self.expected.remove(&place);
        self.expected.extend(value.map(|value| (place, value)));
    }

    /// Any share above this is a launch, whichever of the planned steps come before it.
    fn highest(&self, place: Place) -> u64 {
        let planned = self.entries.values().filter(|it| it.place == place).flat_map(|it| &it.steps);
        planned.filter_map(|(share, _)| *share).chain(self.expected.get(&place).copied()).max().unwrap_or(0)
    }

    fn is_ending(&self, place: Place) -> bool {
        self.entries.values().any(|it| it.place == place && matches!(it.kind, Kind::Closing | Kind::Removal))
    }

    /// Shortly before one of the mornings after this day, because a launch that is an hour late is paused.
    fn time_ms(&mut self, after: u64) -> u64 {
        let day = self.random.within(after + 1..(after + 4).min(DAYS) + 1);
        self.morning_ms(day) - self.random.within(2 * MINUTE_MS..30 * MINUTE_MS)
    }

    fn morning_ms(&self, day: u64) -> u64 {
        self.first_ms + day * DAY_MS
    }

    fn day_of(&self, time_ms: u64) -> u64 {
        (time_ms - self.first_ms).div_ceil(DAY_MS)
    }

    /// Ordinary work is never refused.
    async fn send(&mut self, what: What, options: v2::Options) -> Result<v2::WriteResponse> {
        let by = OPERATORS[self.random.below(OPERATORS.len())];
        self.note(format!("  {by}: {what:?}"));
        Ok(self.calls.request(by, what, options).await?)
    }

    fn note(&self, line: String) {
        self.journal.borrow_mut().note(line);
    }
}

/// The country and the share of each rule. `None` for a rule about named users.
fn rules_of(index: &Index, flag: &str) -> Vec<Option<(Part, u64)>> {
    let flag = rules::find(index, flag).ok().and_then(|id| rules::read(index, &id)).unwrap_or_default();
    let country = |test: &Test| {
        let Test::Attribute { values, .. } = test else { return None };
        COUNTRIES.into_iter().find(|country| values == &[*country])
    };
    let rules = flag.rules.iter();
    rules
        .map(|rule| {
            Some((Part::Rule(rule.conditions.iter().find_map(|it| country(&it.test))?), rule.share as u64))
        })
        .collect()
}
