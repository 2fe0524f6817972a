//! The model test of approvals, in each format. Its model is one sentence: whatever one publisher does alone, no user gets a
//! value or a variant that is neither the flag's safe value, approved, nor restored by a rollback or an abort.
//!
//! The evaluator judges what the regions serve. An approval covers what the dry run showed when it was given, so a publisher
//! must not be able to turn it into more by later edits.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use meridian_chaos::random::Random;
use meridian_client::Error;
use meridian_client::proto::admin::object_change::Change;
use meridian_client::proto::admin_v2::amend_request::Amendment;
use meridian_client::proto::admin_v2::write_request::What;
use meridian_client::proto::admin_v2::{self as v2, Effect, Wait};
use meridian_flags::objects::Index;
use meridian_flags::{edits, formats, rules};
use meridian_model::Format;
use meridian_serve::now_ms;
use serde_json::{Value, json};
use tokio::time::sleep;

use super::calls::{Calls, options_with};
use super::exposure::FORMATS;
use super::journal::Journal;
use super::operators::OPERATORS;
use super::shop::{self, COUNTRIES, Gifts, USERS, adjust, amount, attribute, change, edit, in_country};
use super::words::{APPROVER, Pace};
use crate::plan::Plan;

/// A publisher soon leaves few users with anything but safe values, so each round begins with new flags.
const ROUNDS: [&str; 6] = ["alone-1", "alone-2", "alone-3", "alone-4", "alone-5", "alone-6"];
const STEPS: u64 = 50;
const PUBLISHER: &str = OPERATORS[0];
const SEGMENT: &str = "staff";

/// The last one does not exist at first.
const FLAGS: [&str; 8] = ["cart", "banner", "upsell", "legacy", "brake", "limit", "price", "fresh"];

/// The first is the safe value of `limit`.
const AMOUNTS: [u64; 3] = [10, 100, 1_000];

/// Stands for a user in the gift that holds a flag's declaration of its safe value.
const DECLARATION: usize = USERS;

struct Approved {
    name: &'static str,
    number: u64,
    /// What each step may give, from the first to the last.
    steps: Vec<Gifts>,
    steps_done: usize,
}

struct Run {
    calls: Calls,
    journal: Rc<RefCell<Journal>>,
    random: Random,
    format: Format,
    /// In the order of the stages. No rollout rests in its last stage, so the last is what an abort brings back.
    served: Vec<Index>,
    version: u64,
    /// By document, because an evaluation is slow.
    evaluated: BTreeMap<Vec<u8>, Gifts>,
    ever_served: Gifts,
    /// One at a time, because two approved changes together may give what neither review has shown.
    approved: Option<Approved>,
}

pub(super) async fn run(plan: Plan, journal: Rc<RefCell<Journal>>) -> Result<()> {
    let mut random = Random(plan.seed);
    for (environment, format) in ROUNDS.into_iter().zip(FORMATS.into_iter().cycle()) {
        let mut run = Run {
            calls: Calls::in_new_environment(&plan, environment).await?,
            journal: journal.clone(),
            random: Random(random.next_u64()),
            format,
            served: Vec::new(),
            version: 0,
            evaluated: BTreeMap::new(),
            ever_served: Gifts::new(),
            approved: None,
        };
        run.prepare().await.with_context(|| format!("cannot prepare {environment}"))?;
        for number in 1..=STEPS {
            let name = format!("step {number} of approvals in {environment}, {format}");
            run.journal.borrow_mut().note(name.clone());
            Box::pin(run.step()).await.context(name)?;
        }
        run.drain().await.with_context(|| format!("the end of {environment}, {format}"))?;
    }
    Ok(())
}

impl Run {
    /// `upsell` needs `cart`, and `legacy` is on where `banner` is off. flagd has no such references, so there they use the
    /// segment. `limit` holds the segment at its safe value, and `price` has none.
    async fn prepare(&mut self) -> Result<()> {
        let uses = |id: &str, negated| json!([{"kind": "segment", "segment": id, "negated": negated}]);
        let staff = uses(SEGMENT, false);
        let (upsell, legacy) = match self.format {
            Format::Statsig => (uses("gate/cart", false), uses("gate/banner", true)),
            Format::Flagd => (staff.clone(), uses(SEGMENT, true)),
            _ => (staff.clone(), json!([])),
        };
        let launch = || json!({"rules": [in_country("DE", 100), {"share": 50}]});
        let mut brake = launch();
        brake["safe_value"] = "true".into();
        let german = json!([attribute("country", "DE")]);
        let mut limit = self.setting([staff, german.clone()]);
        if self.format != Format::Unleash {
            limit["safe_value"] = r#""value-10""#.into();
        }
        let segment = json!({"kind": "segment", "rules": [{"conditions": [attribute("plan", SEGMENT)]}]});
        let [upsell, legacy] = [upsell, legacy].map(|it| json!({"rules": [{"conditions": it}]}));
        let price = self.setting([german, json!([attribute("country", "FR")])]);
        let flags = [segment, launch(), launch(), upsell, legacy, brake, limit, price];
        let mut index = formats::empty_index(self.format);
        for (name, flag) in [SEGMENT].into_iter().chain(FLAGS).zip(flags) {
            index = shop::add(&index, name, flag)?;
        }
        if self.format == Format::Unleash {
            for (name, patch) in [
                ("upsell", json!({"dependencies": [{"feature": "cart"}]})),
                ("legacy", json!({"dependencies": [{"feature": "banner", "enabled": false}]})),
                ("price", json!({"type": "kill-switch"})),
            ] {
                index = shop::with(&index, name, edits::Change::Merge(patch.to_string().into()))?;
            }
        }
        index = shop::with(&index, FLAGS[self.random.below(FLAGS.len() - 1)], edits::Change::Disable)?;
        self.calls.request(PUBLISHER, shop::document(&index), options_with(Pace::Now)).await?;
        let mut approvals = v2::SetApprovals::default();
        (approvals.is_on, approvals.accept_unknown_values) = (true, true);
        self.calls.amend(Amendment::SetApprovals(approvals)).await?;
        self.look(&Gifts::new()).await.map(drop)
    }

    /// Gives the first two of the [`AMOUNTS`] to the users who meet these conditions, and the third to all others.
    fn setting(&self, [first, second]: [Value; 2]) -> Value {
        let names = AMOUNTS.map(|amount| format!("value-{amount}"));
        let rules = [first, second, json!([])].into_iter().zip(&names);
        if self.format == Format::Unleash {
            let rule =
                |(when, name)| json!({"conditions": when, "variants": [{"name": name, "weight": 1_000}]});
            return json!({"rules": rules.map(rule).collect::<Value>()});
        }
        let rules: Value =
            rules.take(2).map(|(when, name)| json!({"conditions": when, "gives": name})).collect();
        let variants = [0, 1, 2].map(|at| json!({"name": names[at], "value": amount(AMOUNTS[at])}));
        json!({"value_type": "json", "variants": variants, "rules": rules, "otherwise": names[2]})
    }

    async fn step(&mut self) -> Result<()> {
        let stage = self.calls.stage().await?;
        let name = self.draw_name();
        let id = rules::find(&self.served[0], name).map_or(name.to_owned(), |id| id.to_string());
        let mut allowed = Gifts::new();
        match self.random.below(24) {
            0..12 if stage.is_some() => {
                allowed = self.gifts_of(0)?;
                if stage == Some(1) && self.random.one_in(4) {
                    self.calls.advance(1).await?;
                } else {
                    self.calls.finish_rollout().await?;
                }
            }
            0..8 if self.approved.is_none() => self.ask(name, &id).await?,
            // What an approval covers is only known for the flags that its review has shown.
            12 | 13 if self.approved.is_none() => {
                let (what, restored) = match (stage, self.random.one_in(2)) {
                    (Some(_), true) => (What::Abort(v2::Abort::default()), self.gifts_of(2)?),
                    (None, true) => (What::Rollback(v2::Rollback::default()), self.ever_served.clone()),
                    (_, false) => (change(&id, Change::AsInVersion(0)), self.ever_served.clone()),
                };
                if self.send(what, options_with(Pace::Usual)).await?.is_some() {
                    allowed = restored;
                }
            }
            14 => self.remove(&id).await?,
            15 => sleep(Duration::from_millis(700)).await,
            _ => self.act_alone(name, &id).await?,
        }
        self.look(&allowed).await.map(drop)
    }

    /// Sends a change in one of the forms, and on one of the routes, that a publisher has.
    async fn act_alone(&mut self, name: &str, id: &str) -> Result<()> {
        let mut what = self.draw(name, id);
        let mut options = options_with([Pace::Usual, Pace::Now, Pace::Queue][self.random.below(3)]);
        match self.random.below(10) {
            0 | 1 => {
                options = options_with(Pace::Queue);
                options.timing = Some(self.timing());
            }
            2 => {
                options = options_with(Pace::Usual);
                options.yields_to_rollout = true;
            }
            form @ 3..6 if let Some((id, text)) = self.review(&what).await? => {
                what = if form == 3 {
                    options = options_with([Pace::Usual, Pace::Now][self.random.below(2)]);
                    // A whole document ends a running rollout, which the model would take for a launch.
                    self.calls.finish_rollout().await?;
                    let reached = self.gifts_of(0)?;
                    self.look(&reached).await?;
                    shop::document(&shop::with(&self.served[0], &id, edits::Change::Put(text.into()))?)
                } else {
                    change(&id, Change::Put(text.into()))
                };
            }
            _ => {}
        }
        let answer = self.send(what, options).await?;
        let waits = answer.as_ref().and_then(|it| Some(it.queued.as_ref()?.change.as_ref()?.wait()));
        self.journal.borrow_mut().count(match answer.map(|it| it.effect()) {
            Some(Effect::Released | Effect::Queued) if waits != Some(Wait::Approval) => "harmless changes",
            _ => "changes that one publisher cannot make",
        });
        Ok(())
    }

    /// Prefers the flag whose approved change waits, because a publisher could try to make more of that.
    fn draw_name(&mut self) -> &'static str {
        match (&self.approved, self.random.below(8)) {
            (Some(approved), 0..4) => approved.name,
            (_, 4) => SEGMENT,
            (_, 5) => "limit",
            _ => FLAGS[self.random.below(FLAGS.len())],
        }
    }

    fn draw(&mut self, name: &str, id: &str) -> What {
        let count = rules::read(&self.served[0], id).map_or(1, |flag| flag.rules.len().max(1));
        let (users, number) = ([shop::user(self.random.below(USERS))], 1 + self.random.below(count));
        let (share, text) = ([0, 20, 70, 100][self.random.below(4)], self.value(name));
        let country = COUNTRIES[self.random.below(COUNTRIES.len())];
        if rules::find(&self.served[0], name).is_err() {
            let flag = match self.random.below(4) {
                0 => json!({"name": name, "value_type": "json"}),
                1 => json!({"name": name, "safe_value": "true"}),
                _ => json!({"name": name, "rules": [in_country(country, share)]}),
            };
            return edit(name, |it| it.content = Some(v2::edit::Content::Create(flag.to_string().into())));
        }
        let adjustment = match self.random.below(22) {
            0 => json!({"allow": {"users": users, "value": {"text": text}}}),
            1 | 2 => json!({"deny": {"users": users}}),
            3 => json!({"remove_allowed": {"users": users}}),
            4 => json!({"remove_denied": {"users": users}}),
            5 | 6 => json!({"value": {"value": {"text": text}}}),
            7 => json!({"value": {"safe_value": {"text": text}}}),
            8 | 9 => {
                let mut rule = in_country(country, share);
                rule["value"] = json!({ "text": text });
                json!({ "add_rule": rule })
            }
            10..13 => json!({"set_share": {"number": number, "share": share}}),
            13..16 => json!({"remove_rule": {"number": number}}),
            16 | 17 => return change(id, Change::Enabled(self.random.one_in(2))),
            18 => return edit(id, |it| it.active = Some(false)),
            19 => return edit(id, |it| it.resume = true),
            20 if self.random.one_in(2) => return change(id, Change::Delete(true)),
            20 => return change(id, Change::AsInVersion(self.random.within(1..self.version + 1))),
            _ => return edit(id, |it| (it.active, it.value) = (Some(false), Some(text))),
        };
        adjust(id, &adjustment)
    }

    fn value(&mut self, name: &str) -> String {
        let chosen = AMOUNTS[self.random.below(AMOUNTS.len())];
        match name {
            "limit" | "price" if self.format != Format::Unleash => amount(chosen),
            "limit" if self.random.one_in(2) => format!("value-{chosen}"),
            SEGMENT => ["on", "off"][self.random.below(2)].to_owned(),
            _ => self.random.one_in(2).to_string(),
        }
    }

    /// Seconds ahead, because a jump of the clocks takes longer.
    fn timing(&mut self) -> v2::Timing {
        let mut timing = v2::Timing::default();
        timing.not_before_ms = now_ms() + self.random.within(100..600);
        timing.until_ms = if self.random.one_in(4) { timing.not_before_ms + 2_000 } else { 0 };
        timing
    }

    /// The publisher asks for a change, and the approver agrees.
    async fn ask(&mut self, name: &'static str, id: &str) -> Result<()> {
        let mut options = options_with(Pace::Queue);
        let text = self.value(name);
        if name == "price" && self.random.one_in(2) {
            let stop = edit(id, |it| (it.active, it.value) = (Some(false), Some(text.clone())));
            let answer = self.send(stop, options).await?.context("a stop cannot ask for an approval")?;
            let Some(asked) = answer.queued.and_then(|it| it.change) else { return Ok(()) };
            self.look(&Gifts::new()).await?;
            self.approve(
                name,
                asked.number,
                vec![(0..USERS).map(|user| (name, user, text.clone())).collect()],
            )
            .await?;
            return Ok(());
        }
        let mut timing = self.timing();
        let what = match self.random.below(4) {
            _ if self.served[0].get(id).is_some_and(|it| it.is_stopped) && self.random.one_in(2) => {
                timing.until_ms = 0;
                edit(id, |it| it.resume = true)
            }
            _ if self.served[0].get(id).is_some_and(|it| it.enabled == Some(false)) => {
                change(id, Change::Enabled(true))
            }
            0 | 1 if name != SEGMENT => adjust(id, &json!({"value": {"value": {"text": text}}})),
            _ => {
                timing.until_ms = 0;
                self.draw(name, id)
            }
        };
        let Some((id, text)) = self.review(&what).await? else { return Ok(()) };
        // The second step, if there is one, brings back what users get now.
        let mut steps = vec![Gifts::new(), Gifts::new()];
        for region in 0..self.served.len() {
            let reviewed = shop::with(&self.served[region], &id, edits::Change::Put(text.clone().into()))?;
            steps[0].extend(self.gifts(&reviewed)?);
            steps[1].extend(self.gifts_of(region)?);
        }
        steps.truncate(if timing.until_ms > 0 { 2 } else { 1 });
        // The model knows each flag's safe value, so no approval changes one.
        let keeps_safe_values =
            steps[0].iter().all(|it| it.1 != DECLARATION || self.ever_served.contains(it));
        options.timing = Some(timing);
        let asked = self.send(what, options).await?.and_then(|answer| answer.queued?.change);
        if let Some(asked) = asked.filter(|it| it.wait() == Wait::Approval && keeps_safe_values) {
            self.approve(name, asked.number, steps).await?;
        }
        Ok(())
    }

    async fn approve(&mut self, name: &'static str, number: u64, steps: Vec<Gifts>) -> Result<()> {
        self.calls.amend_as(APPROVER, Amendment::Approve(number)).await?;
        self.journal.borrow_mut().note(format!("  change {number} is approved"));
        self.approved = Some(Approved { name, number, steps, steps_done: 0 });
        Ok(())
    }

    /// Removes the pins or the queued changes of an object.
    async fn remove(&mut self, id: &str) -> Result<()> {
        let queue = self.calls.details().await?.queue;
        let mut selection = v2::Selection::default();
        let amendment = if queue.is_empty() || self.random.one_in(3) {
            selection.objects = vec![id.to_owned()];
            Amendment::RemovePins(selection)
        } else {
            selection.objects = vec![queue[self.random.below(queue.len())].number.to_string()];
            Amendment::RemoveQueued(selection)
        };
        let answer = self.calls.amend_as(PUBLISHER, amendment.clone()).await;
        self.journal.borrow_mut().note(format!("  {amendment:?}: {answer:?}"));
        unless_refused(answer).map(drop)
    }

    /// Lets the steps happen that wait for their time or for a rollout.
    async fn drain(&mut self) -> Result<()> {
        for _ in 0..40 {
            let reached = self.gifts_of(0)?;
            self.calls.finish_rollout().await?;
            if self.look(&reached).await?.iter().all(|it| it.wait() == Wait::Approval) {
                return Ok(());
            }
            sleep(Duration::from_millis(300)).await;
        }
        bail!("a step that is due does not happen")
    }

    /// Judges what each region newly gives. Returns the queue.
    async fn look(&mut self, allowed: &Gifts) -> Result<Vec<v2::QueuedChange>> {
        let (served, environment) = self.calls.served_with_details().await?;
        let mut allowed = allowed.clone();
        if let Some(mut approved) = self.approved.take() {
            let [queued, dropped] = [&environment.queue, &environment.dropped]
                .map(|changes| changes.iter().find(|it| it.number == approved.number));
            let steps_done = queued.or(dropped).map_or(approved.steps.len(), |it| it.steps_done as usize);
            for step in &approved.steps[approved.steps_done..steps_done] {
                self.journal.borrow_mut().count("approved steps");
                allowed.extend(step.iter().cloned());
            }
            approved.steps_done = steps_done;
            self.approved = queued.map(|_| approved);
        }
        self.version = served[0].release.version;
        let waits: Vec<_> = environment.queue.iter().map(|it| (it.number, it.wait())).collect();
        self.journal.borrow_mut().note(format!("  = version {}, queue {waits:?}", self.version));
        let indexes = served.into_iter().map(|it| formats::index(self.format, it.document));
        let before = std::mem::replace(&mut self.served, indexes.collect::<Result<_, _>>()?);
        for region in 0..self.served.len() {
            let new = self.gifts_of(region)?;
            let old = before.get(region).map_or(Ok(new.clone()), |old| self.gifts(old))?;
            if let Some((flag, user, value)) =
                new.difference(&old).find(|it| !allowed.contains(it) && !self.is_safe(it))
            {
                let had = old.iter().find(|it| (it.0, it.1) == (*flag, *user)).map(|it| &it.2);
                bail!(
                    "in stage {}, {flag} gives user {user} {value} instead of {had:?} without an approval",
                    region + 1
                );
            }
            self.ever_served.extend(new);
        }
        Ok(environment.queue)
    }

    fn is_safe(&self, (flag, _, value): &(&str, usize, String)) -> bool {
        match *flag {
            "price" => false,
            "brake" => value == "true",
            "limit" if self.format != Format::Unleash => *value == amount(AMOUNTS[0]),
            _ => value == "false",
        }
    }

    fn gifts_of(&mut self, region: usize) -> Result<Gifts> {
        self.gifts(&formats::index(self.format, self.served[region].document().clone())?)
    }

    fn gifts(&mut self, index: &Index) -> Result<Gifts> {
        if let Some(gifts) = self.evaluated.get(&index.document()[..]) {
            return Ok(gifts.clone());
        }
        let mut gifts = Gifts::new();
        for flag in FLAGS {
            gifts.extend(
                shop::values(index, flag)?.into_iter().enumerate().map(|(user, it)| (flag, user, it)),
            );
            let object = rules::find(index, flag).ok().and_then(|id| index.get(&id));
            let declared = object.and_then(|object| meridian_flags::stop_values::declared(index, object));
            gifts.insert((flag, DECLARATION, format!("the safe value {declared:?}")));
        }
        self.evaluated.insert(index.document().to_vec(), gifts.clone());
        Ok(gifts)
    }

    /// The id and the text of the object that a change would make. `None` for a stop or a deletion.
    async fn review(&self, what: &What) -> Result<Option<(String, Vec<u8>)>> {
        if matches!(what, What::Objects(it) if it.edits.iter().any(|edit| edit.active == Some(false))) {
            return Ok(None);
        }
        let mut options = options_with(Pace::Queue);
        options.set_mode(v2::Mode::DryRun);
        let Some(review) = unless_refused(self.calls.request(PUBLISHER, what.clone(), options).await)? else {
            return Ok(None);
        };
        let changed = review.changed.into_iter().zip(review.consequences).find(|(_, it)| !it.text.is_empty());
        Ok(changed.map(|(changed, consequence)| (changed.id, consequence.text.to_vec())))
    }

    async fn send(&self, what: What, options: v2::Options) -> Result<Option<v2::WriteResponse>> {
        let route = (&options.pace, options.when_busy(), options.yields_to_rollout, &options.timing);
        self.journal.borrow_mut().note(format!("  {what:?} {route:?}"));
        let answer = self.calls.request(PUBLISHER, what, options).await;
        let shown = answer.as_ref().map(|it| it.effect()).map_err(ToString::to_string);
        self.journal.borrow_mut().note(format!("    {shown:?}"));
        unless_refused(answer)
    }
}

fn unless_refused<T>(answer: Result<T, Error>) -> Result<Option<T>> {
    match answer {
        Ok(answer) => Ok(Some(answer)),
        Err(
            Error::Refused { .. }
            | Error::NotFound { .. }
            | Error::Invalid { .. }
            | Error::PermissionDenied { .. },
        ) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
