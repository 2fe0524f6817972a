//! Generated tests of repeated promotion, in each format. Staging and production are both edited between the copies, and
//! the evaluators judge what each user of production gets.

use std::collections::BTreeSet;

use fastrand::Rng;
use meridian_evaluation::explain::{Applies, Subject, Surroundings};
use meridian_flags::rule_model::{Rule, Test};
use meridian_flags::{formats, rules};
use meridian_model::Format;
use serde_json::{Value, json};

use super::hints::advised;
use super::support::{CommandOutput, Fixture};

const COUNTRIES: [&str; 4] = ["DE", "FR", "NZ", "US"];
const PLANS: [&str; 2] = ["free", "pro"];
const USERS: usize = 64;
const CONDITIONS: [&str; 6] =
    ["country=DE", "country=DE,FR", "country=NZ", "plan=pro", "plan=free", "country=FR --when plan=pro"];

/// A rule without its percentage: the values of its attributes, and the JSON that it gives.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Gist {
    conditions: Vec<(String, Vec<String>)>,
    gives: String,
}

/// The flag in one environment, as the evaluator of its format sees it.
struct Seen {
    /// Without the lists of users.
    rules: Vec<Gist>,
    exclusions: Vec<Gist>,
    named: BTreeSet<String>,
    /// What each user gets, and the rule that has decided it.
    users: Vec<(Value, Option<Gist>)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    NewRule,
    OwnRule,
    Refusal,
}

struct Team {
    staging: Fixture,
    live: Fixture,
    format: Format,
    /// What rules can give. The first is the safe value.
    values: &'static [&'static str],
    random: Rng,
    /// Each rule that staging has had.
    history: BTreeSet<Gist>,
    events: BTreeSet<Event>,
    log: Vec<String>,
}

fn seed() -> u64 {
    std::env::var("CI_SEED").map_or(0, |seed| seed.parse().unwrap())
}

fn user(number: usize) -> Value {
    json!({"id": format!("u{number}"), "country": COUNTRIES[number % 4], "plan": PLANS[number / 4 % 2]})
}

impl Gist {
    fn has(&self, user: &Value) -> bool {
        self.conditions.iter().all(|(name, values)| values.iter().any(|value| user[name] == **value))
    }
}

impl Seen {
    fn of(at: &Fixture, format: Format, safe: &str, users: usize) -> Self {
        let index = formats::index(format, at.run("get ENV").ok().into()).unwrap();
        let id = rules::find(&index, "cart").unwrap();
        let flag = rules::read(&index, &id).unwrap();
        let user_id = rules::vocabulary(format).unwrap().user_id;
        let tests = |rule: &Rule, is_of_ids: bool| -> Vec<_> {
            let tests = rule.conditions.iter().filter_map(|condition| match &condition.test {
                Test::Attribute { attribute, values, .. } => Some((attribute.clone(), values.clone())),
                _ => None,
            });
            tests.filter(|(attribute, _)| (attribute == user_id) == is_of_ids).collect()
        };
        let gist = |rule: &Rule| {
            let gives = flag.value(&rule.gives).unwrap().to_owned();
            (!rule.is_list).then(|| Gist { conditions: tests(rule, false), gives })
        };
        let subject = Subject::new(&index, &id).unwrap();
        let users = (0..users).map(|number| {
            let surroundings = Surroundings { now_ms: 0, id_list: &|_, _| None };
            let tried = subject.try_user(user(number).as_object().unwrap(), &surroundings).unwrap();
            let decides = |result| {
                result == Applies::Yes || result == Applies::OutsideShare && format != Format::Unleash
            };
            let rule = tried.rules.iter().position(|rule| decides(rule.result));
            (tried.value.unwrap(), rule.and_then(|position| gist(&flag.rules[position])))
        });
        let whole = flag.rules.iter().filter(|rule| rule.share == 100.0).filter_map(gist);
        Self {
            rules: flag.rules.iter().filter_map(gist).collect(),
            exclusions: whole.filter(|it| it.gives == safe && !it.conditions.is_empty()).collect(),
            named: flag.rules.iter().flat_map(|rule| tests(rule, true)).flat_map(|(_, ids)| ids).collect(),
            users: users.collect(),
        }
    }
}

impl Team {
    fn new(format: Format, values: &'static [&'static str]) -> Self {
        let name = format!("promotion-{format}-{}", values.len());
        let [staging, live] = ["from", "to"].map(|side| Fixture::empty(&format!("{name}-{side}")));
        let random = Rng::with_seed(seed() * 1_000 + name.len() as u64);
        let log = vec![format!("CI_SEED={}, {name}", seed())];
        let (history, events) = Default::default();
        let mut team = Self { staging, live, format, values, random, history, events, log };
        let is_setting = values.len() > 2;
        let first = if is_setting {
            format!("--value {}", values[0])
        } else {
            "--when country=DE --share 30".to_owned()
        };
        team.staging.run(&format!("flag create ENV cart --format {format} {first}")).ok();
        team.copy("").ok();
        for at in [&team.staging, &team.live].into_iter().filter(|_| is_setting) {
            at.run(&format!("flag value ENV cart --safe-value {}", values[0])).ok();
        }
        team.live.run("flag enable ENV cart").ok();
        team.remember_staging();
        team
    }

    fn see(&self, at: &Fixture) -> Seen {
        Seen::of(at, self.format, self.values[0], USERS)
    }

    fn remember_staging(&mut self) {
        self.history.extend(Seen::of(&self.staging, self.format, self.values[0], 0).rules);
    }

    fn copy(&mut self, options: &str) -> CommandOutput {
        self.run_live(&format!("flag copy {} ENV cart {options}", self.staging.environment))
    }

    fn run_live(&mut self, line: &str) -> CommandOutput {
        let output = self.live.run(line);
        self.log.push(format!("live: {line}\n{}{}", output.stdout, output.stderr));
        output
    }

    /// An edit may be refused, as the removal of a rule that does not exist is.
    fn edit(&mut self) -> String {
        let random = &mut self.random;
        let (user, share) = (random.usize(..16), random.choice([0, 20, 50, 100, 100]).unwrap());
        let (when, value) = (random.choice(CONDITIONS).unwrap(), random.choice(&self.values[1..]).unwrap());
        match random.usize(..10) {
            0 => format!("flag allow ENV cart u{user} --value {value}"),
            1 => format!("flag deny ENV cart u{user}"),
            2 => format!("flag ramp ENV cart {share} --everyone-else"),
            3 => format!("flag rule add ENV cart --when {when} --value {}", self.values[0]),
            4..7 => format!("flag rule add ENV cart --when {when} --share {share} --value {value}"),
            _ => format!("flag rule remove ENV cart {}", random.usize(1..4)),
        }
    }

    fn work(&mut self) {
        for _ in 0..2 {
            let line = self.edit();
            let output = self.staging.run(&line);
            self.log.push(format!("staging: {line}\n{}{}", output.stdout, output.stderr));
            self.remember_staging();
        }
        let line = self.edit();
        self.run_live(&line);
    }

    fn promote(&mut self) {
        let (source, before) = (self.see(&self.staging), self.see(&self.live));
        let history = self.history.clone();
        let is_own = |rule: &Gist| !history.contains(rule) && !rule.conditions.is_empty();
        let mut is_on = self.random.usize(..6) == 0;
        let mut output = self.copy(if is_on { "--on" } else { "" });
        let mut overrules = is_on;
        if output.code != 0 {
            overrules = output.stderr.contains("overrule its own rule");
            let is_outdated = |rule: &Gist| history.contains(rule) && !source.rules.contains(rule);
            let has_conflict = if overrules {
                before.rules.iter().any(is_own) && !source.exclusions.is_empty()
            } else {
                before.rules.iter().any(is_outdated)
            };
            self.check(!is_on && has_conflict, "a copy is refused that replaces no rule");
            self.events.insert(Event::Refusal);
            (output, is_on, overrules) = (self.run_live(advised(&output.stderr, "flag copy")), true, true);
            self.check(output.code == 0, "the advised command is refused");
        }
        let after = self.see(&self.live);
        let has_only_copies = after.rules == source.rules;
        for (number, ((had, rule), (has, _))) in before.users.iter().zip(&after.users).enumerate() {
            let (user, id) = (user(number), format!("u{number}"));
            let text = has.to_string();
            let is_excluded = source.exclusions.iter().any(|rule| rule.has(&user)) && text == self.values[0];
            let is_brought = is_on && source.named.contains(&id);
            let holds = if before.named.contains(&id) {
                has == had
            } else if is_brought {
                *has == source.users[number].0
            } else if rule.as_ref().is_some_and(is_own) {
                self.events.insert(Event::OwnRule);
                has == had || overrules && is_excluded
            } else if is_on {
                !has_only_copies || *has == source.users[number].0
            } else {
                has == had || is_excluded
            };
            self.check(holds, &format!("{user} had {had}, and has {has}"));
        }
        let has_users_of =
            |seen: &Seen, rule: &Gist| seen.rules.iter().any(|it| it.conditions == rule.conditions);
        for rule in source.rules.iter().filter(|rule| !has_users_of(&before, rule)) {
            let is_told = !is_on && output.stderr.contains("does not get this rule");
            self.check(has_users_of(&after, rule) || is_told, &format!("{rule:?} has not arrived"));
            self.events.insert(Event::NewRule);
        }
        let keeps_all =
            before.rules.iter().filter(|rule| is_own(rule)).all(|rule| after.rules.contains(rule));
        self.check(
            keeps_all && after.named.is_superset(&before.named),
            "production has lost something of its own",
        );
        let again = self.copy("--dry-run");
        self.check(again.code == 0 && !again.stdout.contains("is changed"), "a second copy has more to do");
    }

    #[track_caller]
    fn check(&self, holds: bool, what: &str) {
        assert!(holds, "{what}, after\n{}", self.log.join("\n"));
    }
}

fn promote_repeatedly(format: Format, values: &'static [&'static str]) {
    let mut team = Team::new(format, values);
    for round in 0..100 {
        // A short run can lack an event by chance, so it goes on until all three have occurred.
        if round >= 12 && team.events.len() == 3 {
            break;
        }
        team.work();
        team.promote();
    }
    assert_eq!(team.events, [Event::NewRule, Event::OwnRule, Event::Refusal].into());
}

#[test]
fn flagd_flag_keeps_what_production_has_of_its_own() {
    promote_repeatedly(Format::Flagd, &["false", "true"]);
}

#[test]
fn flagd_setting_keeps_what_production_has_of_its_own() {
    promote_repeatedly(Format::Flagd, &["10", "20", "30"]);
}

#[test]
fn statsig_gate_keeps_what_production_has_of_its_own() {
    promote_repeatedly(Format::Statsig, &["false", "true"]);
}

#[test]
fn statsig_config_keeps_what_production_has_of_its_own() {
    promote_repeatedly(Format::Statsig, &[r#"{"max":10}"#, r#"{"max":20}"#, r#"{"max":30}"#]);
}

#[test]
fn unleash_feature_keeps_what_production_has_of_its_own() {
    promote_repeatedly(Format::Unleash, &["false", "true"]);
}

#[test]
fn plain_json_gets_the_settings_and_keeps_its_switches() {
    let [staging, live] = ["from", "to"].map(|side| Fixture::empty(&format!("promotion-json-{side}")));
    let mut random = Rng::with_seed(seed());
    for round in 0..6 {
        let [source, present] = [&staging, &live].map(|at| {
            let cart = json!({"enabled": random.bool(), "gift": random.bool(), "max": random.u8(..)});
            let file = json!({"cart": cart});
            at.admin
                .with_file(
                    &format!("publish ENV FILE --format json{}", if round > 0 { " --over cart" } else { "" }),
                    &file,
                )
                .ok();
            cart
        });
        live.run(&format!("flag copy {} ENV cart", staging.environment)).ok();
        let expected = json!({"enabled": present["enabled"], "gift": present["gift"], "max": source["max"]});
        assert_eq!(live.served()["cart"], expected);
    }
}

#[test]
fn stop_neither_spreads_nor_hides_a_live_rule() {
    for format in [Format::Flagd, Format::Statsig, Format::Unleash] {
        let [staging, live] =
            ["from", "to"].map(|side| Fixture::empty(&format!("promotion-stop-{format}-{side}")));
        let copy = format!("flag copy {} ENV cart", staging.environment);
        let gets = |country: &str| {
            live.admin.json(&format!("flag try ENV cart id=u1 country={country}"))["published"]["value"]
                .take()
        };
        staging.run(&format!("flag create ENV cart --format {format} --when country=DE")).ok();
        staging.run("flag stop ENV cart --reason test").ok();
        live.run(&format!("{copy} --on")).ok();
        assert_eq!(gets("DE"), true, "{format}");
        live.run("flag stop ENV cart --reason test").ok();
        staging.run("flag rule remove ENV cart 1").ok();
        staging.run("flag rule add ENV cart --when country=FR").ok();
        let refused = live.run(&copy).fails(1, &["country is DE", "country is FR"]);
        live.run(advised(&refused, "flag copy")).ok();
        assert_eq!(gets("FR"), false, "{format}");
        live.run("flag resume ENV cart").ok();
        assert_eq!([gets("DE"), gets("FR")], [false, true], "{format}");
    }
}

#[test]
fn setting_arrives_without_a_safe_value_and_keeps_the_one_of_production() {
    let [staging, live] = ["from", "to"].map(|side| Fixture::empty(&format!("promotion-safe-{side}")));
    let copy = format!("flag copy {} ENV limit", staging.environment);
    let gets = || live.admin.json("flag try ENV limit id=u1")["published"]["value"].take();
    staging.run("flag create ENV limit --format flagd --value 1 --safe-value 2").ok();
    let first = live.run(&copy);
    assert_eq!(live.served()["flags"]["limit"].get("meridianSafeValue"), None);
    live.run(&advised(&first.stderr, "flag value").replace("VALUE", "50")).ok();
    live.run("flag enable ENV limit").ok();
    staging.run("flag value ENV limit 3").ok();
    assert!(live.run(&copy).stderr.contains("keeps its safe value 50"));
    assert_eq!(gets(), 3);
    live.run("flag value ENV limit 100").ok();
    staging.run("flag value ENV limit 4").ok();
    assert!(live.run(&format!("{copy} --on")).stderr.contains("keeps its own default 100"));
    assert_eq!(gets(), 100);
    live.run("flag stop ENV limit --reason test").ok();
    assert_eq!(gets(), 50);
}
