//! Proptest strategies for issuers, sign-ins, and tokens for single environments.

use meridian_model::credential::Grant;
use meridian_model::issuer::{Condition, Issuer, People, Rule, SignIn};
use meridian_model::{Command, KeyHash, Mutation, Name, Role};
use proptest::prelude::*;
use proptest::sample::select;

use super::command_of;

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// Two issuers and two rules, so that a sign-in often names those that the state has.
fn issuer() -> impl Strategy<Value = (Name, Issuer)> {
    select(&["ci", "company"][..]).prop_map(|id| {
        let people = People { scopes: vec!["email".into()], consoles: vec!["https://ops.example/".into()] };
        let issuer = Issuer {
            url: format!("https://{id}.example"),
            audience: "meridian".into(),
            people: (id == "company").then_some(people),
            valid_for_ms: 2_000,
            contact: "#platform".into(),
        };
        (name(id), issuer)
    })
}

fn rule() -> impl Strategy<Value = (Name, Rule)> {
    select(&[("narrow", "p0/e0", true), ("wide", "p0", false)][..]).prop_map(|(id, scope, is_policy_only)| {
        let conditions = vec![Condition { claim: "groups".into(), pattern: "shop-*".into() }];
        let grant = Grant::parse(Role::Publisher, &[scope.to_owned()], is_policy_only).unwrap();
        (name(id), Rule { conditions, grant })
    })
}

pub fn command() -> impl Strategy<Value = Command> {
    // These overlap with the hashes of other commands, which rotate and revoke them.
    let hash = || (3..12u8).prop_map(|n| KeyHash([n; 32]));
    let is_set = || prop::bool::weighted(0.8);
    command_of(prop_oneof![
        2 => (issuer(), is_set()).prop_map(|((name, issuer), is_set)| {
            Mutation::SetIssuer { name, issuer: is_set.then(|| Box::new(issuer)) }
        }),
        3 => (issuer(), rule(), is_set()).prop_map(|((issuer, _), (name, rule), is_set)| {
            Mutation::SetIssuerRule { issuer, name, rule: is_set.then_some(rule) }
        }),
        4 => (hash(), issuer(), rule()).prop_map(|(hash, (issuer_name, issuer), rule)| {
            let (prefix, name, subject) = ("token-cc".into(), "ada".into(), "1".into());
            Mutation::SignIn(Box::new(SignIn { hash, prefix, name, subject, issuer_name, issuer, rules: [rule].into() }))
        }),
        1 => hash().prop_map(|hash| Mutation::SignOut { id: hash.id() }),
        1 => (hash(), rule(), prop::option::of(0..9_000u64)).prop_map(|(hash, (_, rule), ends_by_ms)| {
            let Grant { role, projects, narrowing } = rule.grant;
            let (prefix, name) = ("token-dd".into(), "ada".into());
            Mutation::CreateOperator { hash, prefix, name, role, projects, narrowing, valid_for_ms: Some(2_000), ends_by_ms, is_extendable: ends_by_ms.is_some_and(|ms| ms % 3 == 0) }
        }),
    ])
}
