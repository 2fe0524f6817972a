//! A launch keeps the staff's rule and ramps everyone else, and no hint on the way gives a flag to more users.

use fastrand::Rng;
use meridian_evaluation::explain::{Subject, Surroundings};
use meridian_flags::objects::Index;
use meridian_flags::rule_model::{Flag, Kind, Operator, Rule, Test, ValueType, Variant};
use meridian_flags::{formats, rules};
use meridian_model::Format;
use serde_json::{Value, json};

use crate::hints::advised;
use crate::support::{CommandOutput, Fixture};

const USERS: usize = 400;
const FLAGS_OF_EACH_FORMAT: usize = 20;

/// The users take turns. No generated rule names the last group.
const GROUPS: [&str; 4] = ["staff", "beta", "blocked", "customer"];

fn index(at: &Fixture, format: Format) -> Index {
    formats::index(format, at.run("get ENV").ok().into()).unwrap()
}

/// What each user gets from Meridian's own evaluator.
fn values(index: &Index, id: &str) -> Vec<Option<Value>> {
    let subject = Subject::new(index, id).unwrap();
    let value = |user: usize| {
        let context =
            json!({"id": format!("u{user}"), "email": format!("u{user}@{}.test", GROUPS[user % 4])});
        let surroundings = Surroundings { now_ms: 0, id_list: &|_, _| None };
        subject.try_user(context.as_object().unwrap(), &surroundings).unwrap().value
    };
    (0..USERS).map(value).collect()
}

/// A flag, with what the test knows of it.
struct Generated {
    flag: Flag,
    launched: Value,
    /// The groups that a rule with a condition covers.
    covered: Vec<&'static str>,
}

fn generate(random: &mut Rng, format: Format, name: &str) -> Generated {
    let (value_type, [old, new]) = match (format, random.u8(..4)) {
        (Format::Flagd, 0) => (ValueType::Text, [json!("old"), json!("new")]),
        (Format::Flagd, 1) => (ValueType::Number, [json!(10), json!(200)]),
        (Format::Statsig, 0) => (ValueType::Json, [json!({"size": 1}), json!({"size": 2})]),
        _ => (ValueType::Boolean, [json!(false), json!(true)]),
    };
    let mut flag = rules::blank(&formats::empty_index(format), name, Kind::Flag, value_type).unwrap();
    let variant = |name: &str, value: &Value| Variant { name: name.to_owned(), value: value.to_string() };
    if value_type != ValueType::Boolean {
        flag.variants = vec![variant("on", &new), variant("off", &old)];
        flag.safe_value = (random.u8(..5) > 0).then(|| old.to_string());
    }
    // Unleash can only switch on.
    let mut side = |on_in_4| if format == Format::Unleash || random.u8(..4) < on_in_4 { "on" } else { "off" };
    let sides = [side(3), side(3), side(1), side(3)];
    flag.otherwise =
        Some(if format != Format::Unleash && random.u8(..5) == 0 { "on" } else { "off" }.to_owned());
    let mut covered = Vec::new();
    for (group, gives) in GROUPS.into_iter().zip(sides) {
        if random.bool() {
            continue;
        }
        let mut rule = Rule { gives: gives.to_owned(), share: 20.0, ..Rule::default() };
        if group != "customer" {
            let operator = if random.u8(..10) == 0 { Operator::ContainsNone } else { Operator::EndsWith };
            rule.conditions = vec![Test::attribute("email", operator, vec![format!("@{group}.test")]).into()];
            rule.share = random.choice([100.0, 100.0, 100.0, 100.0, 100.0, 0.0, 30.0]).unwrap();
            covered.push(group);
        }
        flag.rules.push(rule);
    }
    Generated { flag, launched: new, covered }
}

/// Returns whether the ramp was made.
fn ramp_and_judge(at: &Fixture, format: Format, generated: &Generated, random: &mut Rng) -> bool {
    let id = &generated.flag.id;
    let before = values(&index(at, format), id);
    let switches =
        random.choice([None, None, Some(["disable", "enable"]), Some(["stop", "resume"])]).unwrap();
    if let Some([off, _]) = switches {
        let switched = at.run(&format!("flag {off} ENV {id}"));
        match switched.stderr.split('`').nth(1).and_then(|offered| offered.strip_prefix("meridian ")) {
            Some(with_value) if switched.code != 0 => at.run(&with_value.replace('\'', "")).ok(),
            _ => switched.ok(),
        };
    }
    let served = index(at, format);
    let percent = random.choice([0, 10, 50, 100]).unwrap();
    let ramped = at.run(&format!("flag ramp ENV {id} {percent} --everyone-else"));
    let story = format!("{percent} %, {switches:?}, {}: {ramped:#?}", served.text(served.get(id).unwrap()));
    let mut now = index(at, format);
    if ramped.code != 0 {
        assert!(ramped.code == 1 && ramped.stderr.contains("cannot be ramped for everyone else"), "{story}");
        assert_eq!(now.document(), served.document(), "{story}");
        return false;
    }
    let summary = rules::read(&now, id).unwrap().summary;
    assert!(ramped.stdout.ends_with(&format!(": {summary}\n")), "{summary}: {story}");
    if let Some([_, on]) = switches {
        assert_eq!(values(&now, id), values(&served, id), "an inactive flag has changed: {story}");
        at.run(&format!("flag {on} ENV {id}")).ok();
        now = index(at, format);
    } else if (1..100).contains(&percent) {
        assert!(summary.contains(&format!("{percent} %")), "{story}");
    }
    let after = values(&now, id);
    let (covered, others): (Vec<_>, Vec<_>) =
        (0..USERS).partition(|user| generated.covered.contains(&GROUPS[user % 4]));
    assert!(covered.iter().all(|user| after[*user] == before[*user]), "a rule has lost its users: {story}");
    let launched = others.iter().filter(|user| after[**user].as_ref() == Some(&generated.launched)).count();
    let (count, share) = (others.len() as f64, f64::from(percent) / 100.0);
    // Chance exceeds five standard deviations once in a million flags.
    let error = 5.0 * (count * share * (1.0 - share)).sqrt();
    assert!((launched as f64 - count * share).abs() <= error, "{launched} of {count} have it: {story}");
    true
}

#[test]
fn ramp_for_everyone_else_refuses_or_serves_what_it_says() {
    let seed = std::env::var("CI_SEED").map_or(0, |text| text.parse().unwrap());
    let mut random = Rng::with_seed(seed);
    let mut made = 0;
    for format in [Format::Statsig, Format::Flagd, Format::Unleash] {
        let at = Fixture::empty(&format!("launch-{format}"));
        let all: Vec<_> = (0..FLAGS_OF_EACH_FORMAT)
            .map(|number| generate(&mut random, format, &format!("f{number}")))
            .collect();
        let object = |Generated { flag, .. }: &Generated| {
            let json = rules::write(&formats::empty_index(format), flag, "salt").unwrap();
            (flag.id.clone(), serde_json::from_slice::<Value>(&json).unwrap())
        };
        at.admin
            .with_file(&format!("object set ENV FILE --format {format}"), &all.iter().map(object).collect())
            .ok();
        made += all.iter().filter(|generated| ramp_and_judge(&at, format, generated, &mut random)).count();
    }
    assert!((10..3 * FLAGS_OF_EACH_FORMAT).contains(&made), "seed {seed}: {made} ramps were made");
}

fn guarded(at: &Fixture, arguments: &str) -> CommandOutput {
    at.run(&format!("flag ramp ENV cart {arguments} --bake 1s --every 300ms --run true"))
}

fn users_with_cart(at: &Fixture) -> usize {
    values(&index(at, Format::Flagd), "flag/cart").iter().filter(|it| **it == Some(json!(true))).count()
}

#[test]
fn ramp_of_a_flag_for_the_staff_names_the_option_and_can_be_repeated() {
    let at = Fixture::empty("launch-staff");
    let staff = json!({"evaluator/staff": {"ends_with": [{"var": "email"}, "@staff.test"]}});
    at.admin.with_file("object set ENV FILE --format flagd", &staff).ok();
    at.run("flag create ENV cart --segment staff").ok();
    guarded(&at, "1,10,100").fails(1, &["no further user", "in segment staff", "--everyone-else"]);
    at.run("flag ramp ENV cart 100").fails(1, &["--everyone-else"]);
    guarded(&at, "50,10 --everyone-else").fails(2, &["and rise"]);
    assert_eq!(at.cluster.version(&at.environment), 2);

    let inside = at.run("flag ramp ENV cart 10 --in-rule");
    assert!(
        inside.stderr.contains("applies only if the user is in segment staff; --everyone-else"),
        "{inside:#?}"
    );
    inside.says(&["who gets cart now: 10 % in segment staff\n"]);
    at.run("flag ramp ENV cart 10 --everyone-else").fails(1, &["partial percentage"]);
    for _ in 0..2 {
        guarded(&at, "50,100").says(&["who gets cart now: everybody in segment staff\n"]);
    }
    for _ in 0..2 {
        guarded(&at, "1,10 --everyone-else")
            .says(&["who gets cart now: everybody in segment staff; else 10 %\n"]);
    }
}

#[test]
fn no_advice_after_a_copy_gives_the_flag_to_a_user() {
    let staging = Fixture::empty("launch-source");
    staging.run("flag create ENV cart --format flagd --share 100").ok();
    let at = Fixture::empty("launch-copied");
    let copied = at.run(&format!("flag copy {} ENV cart", staging.environment));
    let rehearsed = at.run("flag ramp ENV cart 10 --dry-run");
    let refused = guarded(&at, "1,10").fails(1, &["would jump to 100 %"]);
    for said in [&copied.stderr, &rehearsed.stderr, &refused] {
        assert!(
            advised(said, "flag").starts_with(&format!("flag ramp {} flag/cart 0 ", at.environment)),
            "{said}"
        );
        assert!(!said.contains("`meridian flag enable"), "{said}");
    }
    let lowered = at.run(advised(&refused, "flag ramp"));
    at.run(advised(&lowered.stderr, "flag enable")).ok();
    assert_eq!(users_with_cart(&at), 0);
    guarded(&at, "1,10").says(&["who gets cart now: 10 %\n"]);
}

#[test]
fn safe_value_decides_which_value_is_launched() {
    let at = Fixture::empty("launch-direction");
    let bank = |default: Value, safe: Value| {
        let targeting = json!({"fractional": [["old", 90], ["new", 10]]});
        let variants = json!({"old": "old", "new": "new"});
        json!({"state": "ENABLED", "variants": variants, "defaultVariant": default, "meridianSafeValue": safe, "targeting": targeting})
    };
    let flags = json!({
        "without-default": bank(Value::Null, json!("old")),
        "new-default": bank(json!("new"), json!("old")),
        "cart": bank(json!("old"), Value::Null),
    });
    at.admin.with_file("publish ENV FILE --format flagd", &json!({ "flags": flags })).ok();
    for name in ["without-default", "new-default"] {
        at.run(&format!("flag ramp ENV {name} 0")).ok();
        assert!(
            values(&index(&at, Format::Flagd), &format!("flag/{name}"))
                .iter()
                .all(|it| *it == Some(json!("old")))
        );
    }
    at.run("flag ramp ENV cart 20 --everyone-else").fails(1, &["meridianSafeValue"]);
    guarded(&at, "20").fails(1, &["meridianSafeValue"]);
    at.run("flag ramp ENV cart 20").fails(1, &["meridianSafeValue"]);
}

#[test]
fn ramp_of_a_setting_leaves_a_denied_user_out() {
    for (format, id) in [(Format::Flagd, "flag/limit"), (Format::Statsig, "config/limit")] {
        let at = Fixture::empty(&format!("launch-denied-{format}"));
        let create = format!("flag create ENV limit --format {format} --value 100 --field mb");
        at.run(&create).ok();
        let refused = at.run("flag deny ENV limit u0").fails(5, &["no safe value"]);
        at.run(&advised(&refused, "flag value").replace("VALUE", "50")).ok();
        at.run("flag ramp ENV limit 20 --dry-run").ok();
        at.run("flag deny ENV limit u0").ok();
        for (percent, expected) in
            [(100, USERS - 1..USERS), (20, 40..120), (0, 0..1), (100, USERS - 1..USERS)]
        {
            at.run(&format!("flag ramp ENV limit {percent}")).ok();
            let values = values(&index(&at, format), id);
            assert_eq!(values[0], Some(json!({"mb": 50})), "{format} at {percent} %");
            let reached = values.iter().filter(|it| **it == Some(json!({"mb": 100}))).count();
            assert!(expected.contains(&reached), "{format} at {percent} %: {reached}");
        }
    }
}

#[test]
fn edit_of_an_environment_that_git_owns_gives_a_warning() {
    let at = Fixture::empty("launch-in-git");
    at.write("ENV.statsig.json", crate::support::gates(&[("cart", true)]));
    at.run("apply DIR").ok();
    for (line, warns) in
        [("flag ramp ENV cart 5", true), ("flag create ENV banner", true), ("flag stop ENV cart", false)]
    {
        let said = at.run(line);
        assert_eq!((said.code, said.stderr.contains("git owns")), (0, warns), "{said:#?}");
    }
}
