//! Issuers, and the tokens of sign-ins.

use meridian_model::audit::action;
use meridian_model::bounds::{MAX_SIGN_IN_MS, MAX_SIGN_INS_PER_PRINCIPAL};
use meridian_model::credential::Grant;
use meridian_model::issuer::{Condition, Issuer, People, Rule, SignIn};
use meridian_model::{Command, KeyHash, Mutation, Name, Outcome, Refusal, Role, State, wire};

use crate::fixture::{Cluster, new_operator, shop};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn issuer() -> Issuer {
    Issuer {
        url: "https://id.example.com".into(),
        audience: "meridian".into(),
        people: Some(People {
            scopes: vec!["email".into()],
            consoles: vec!["https://ops.example.com/".into()],
        }),
        valid_for_ms: MAX_SIGN_IN_MS,
        contact: "#platform".into(),
    }
}

pub fn rule(role: Role) -> Rule {
    Rule {
        conditions: vec![Condition { claim: "groups".into(), pattern: "shop".into() }],
        grant: Grant::parse(role, &["shop/live".to_owned()], false).unwrap(),
    }
}

pub fn set_rule(rule: Option<Rule>) -> Mutation {
    Mutation::SetIssuerRule { issuer: name("company"), name: name("shop"), rule }
}

pub fn set_issuer() -> Mutation {
    Mutation::SetIssuer { name: name("company"), issuer: Some(Box::new(issuer())) }
}

pub fn token(number: usize) -> KeyHash {
    KeyHash::of(&number.to_string())
}

pub fn sign_in(number: usize, subject: &str) -> Mutation {
    Mutation::SignIn(Box::new(SignIn {
        hash: token(number),
        prefix: "signin-a".into(),
        name: format!("{subject}@example.com"),
        subject: subject.into(),
        issuer_name: name("company"),
        issuer: issuer(),
        rules: [(name("shop"), rule(Role::Publisher))].into(),
    }))
}

fn trusting() -> Cluster {
    let mut cluster = Cluster::with_shop();
    cluster.done(Mutation::RaiseStateVersion { version: 4 });
    cluster.done(set_issuer());
    cluster.done(set_rule(Some(rule(Role::Publisher))));
    cluster
}

fn is_valid(cluster: &Cluster, number: usize) -> bool {
    cluster.state.directory().operator(&token(number)).is_some()
}

#[test]
fn issuers_and_sign_ins_survive_the_log_and_a_snapshot() {
    let sign_out = Mutation::SignOut { id: token(1).id() };
    for mutation in
        [set_issuer(), set_rule(Some(rule(Role::Reader))), set_rule(None), sign_in(1, "ada"), sign_out]
    {
        let command = Command::by_cluster("", mutation, 0);
        assert_eq!(wire::decode_command(wire::encode_command(&command)).unwrap(), command);
    }
    let mut cluster = trusting();
    cluster.done(sign_in(1, "ada"));
    assert!(cluster.state.rows().map(|(key, _)| key).is_sorted());
    assert_eq!(State::from_rows(cluster.state.rows()).unwrap(), cluster.state);
}

#[test]
fn lower_rule_lets_a_token_read_and_no_more() {
    let mut cluster = trusting();
    cluster.done(Mutation::RaiseStateVersion { version: 5 });
    let staff = Rule { grant: Grant::parse(Role::Reader, &[], false).unwrap(), ..rule(Role::Reader) };
    let set_staff = |rule| Mutation::SetIssuerRule { issuer: name("company"), name: name("staff"), rule };
    cluster.done(set_staff(Some(staff.clone())));
    let Mutation::SignIn(mut with_both) = sign_in(1, "ada") else { unreachable!() };
    with_both.rules.insert(name("staff"), staff);
    let with_both = Mutation::SignIn(with_both);
    assert_eq!(with_both.state_version(), 5);
    cluster.done(with_both);

    let ada = cluster.state.directory().operator(&token(1)).unwrap();
    assert!(ada.may(Role::Reader, None) && ada.may_in(Role::Publisher, &shop()));
    assert!(
        !ada.may(Role::Publisher, Some(&name("shop"))) && !ada.may_within(Role::Publisher, &name("blog"))
    );
    assert_eq!(State::from_rows(cluster.state.rows()).unwrap(), cluster.state);
    cluster.done(set_staff(None));
    assert!(!is_valid(&cluster, 1));
}

#[test]
fn sign_in_by_a_changed_rule_is_stale() {
    let mut cluster = trusting();
    cluster.done(sign_in(1, "ada"));
    cluster.done(set_rule(Some(rule(Role::Publisher))));
    assert!(is_valid(&cluster, 1), "the same content ends no token");
    cluster.done(set_rule(Some(rule(Role::Reader))));
    assert!(!is_valid(&cluster, 1));
    assert_eq!(cluster.apply(sign_in(2, "ada")).outcome, Outcome::Refused(Refusal::Stale));
}

#[test]
fn deleted_environment_of_a_rule_stops_no_sign_in() {
    let mut cluster = trusting();
    let owner = (&shop()).into();
    cluster.done(Mutation::Delete { owner, expect_version: None, is_forced: false, reason: String::new() });
    cluster.done(sign_in(1, "ada"));
}

#[test]
fn principal_loses_its_oldest_token_at_the_bound() {
    let mut cluster = trusting();
    cluster.done(sign_in(1_000, "bob"));
    for number in 0..=MAX_SIGN_INS_PER_PRINCIPAL {
        cluster.now_ms += 1;
        cluster.done(sign_in(number, "ada"));
    }
    assert_eq!([0, 1, 1_000].map(|number| is_valid(&cluster, number)), [false, true, true]);
}

#[test]
fn ten_thousand_sign_ins_a_day_take_no_capacity_from_others() {
    const PER_DAY: usize = 10_000;
    const DAYS: usize = 6;
    let mut cluster = trusting();
    let records = |cluster: &Cluster| {
        let records = cluster.state.directory().audit(0).filter_map(|(_, link)| link.record().ok());
        records.filter(|record| ![action::SIGN_IN, action::TRIM_AUDIT].contains(&&*record.action)).count()
    };
    let before = records(&cluster);
    for number in 0..DAYS * PER_DAY {
        cluster.tick(number as u64 * MAX_SIGN_IN_MS / PER_DAY as u64);
        cluster.done(sign_in(number, &format!("person-{}", number % 2_000)));
    }
    let directory = cluster.state.directory();
    assert_eq!((directory.sign_in_count(), directory.expired(None).count()), (PER_DAY, 0));
    assert_eq!(records(&cluster), before);
    cluster.done(new_operator(1, Vec::new(), None));
}
