//! Keys, tokens and their limits over time: how they follow one another, and how they end.
#![allow(clippy::unwrap_used)]

use meridian_model::command::{Command, Mutation};
use meridian_model::limits::{EXPIRED_PER_TICK, KEYS_PER_ENVIRONMENT, PROJECTS_PER_OPERATOR};
use meridian_model::state::{Applied, State};
use meridian_model::{
    EnvironmentRef, KeyHash, KeyId, LimitQuota, LimitTarget, Name, Outcome, Refusal, RequestId, Role,
};

const QUOTA: LimitQuota = LimitQuota { requests_per_1000_s: 500, burst: 2 };

#[derive(Default)]
struct Cluster {
    state: State,
    requests: u128,
    now_ms: u64,
}

impl Cluster {
    fn apply(&mut self, mutation: Mutation) -> Applied {
        self.requests += 1;
        let request_id = Some(RequestId(self.requests.to_be_bytes()));
        let (actor, origin) = ("ada".to_owned(), "192.0.2.1".to_owned());
        self.state.apply(Command { request_id, actor, origin, time_ms: self.now_ms, mutation })
    }

    fn done(&mut self, mutation: Mutation) {
        assert_eq!(self.apply(mutation).outcome, Outcome::Done);
    }

    fn tick(&mut self, now_ms: u64) -> Vec<EnvironmentRef> {
        self.now_ms = now_ms;
        let (actor, origin) = (String::new(), String::new());
        let tick = Command { request_id: None, actor, origin, time_ms: now_ms, mutation: Mutation::Tick };
        self.state.apply(tick).changes.touched
    }

    fn environment(&mut self, at: &EnvironmentRef) {
        if self.state.directory().project(&at.project).is_none() {
            self.done(Mutation::CreateProject { project: at.project.clone() });
        }
        self.done(Mutation::CreateEnvironment { environment: at.clone() });
    }

    fn keys(&self) -> Vec<KeyId> {
        self.state.directory().keys().map(|key| key.hash.id()).collect()
    }

    fn key_count(&self, at: &EnvironmentRef) -> u32 {
        self.state.directory().environment(at).unwrap().key_count
    }

    fn limit(&self, id: KeyId) -> Option<LimitQuota> {
        self.state.directory().limit(&LimitTarget::Key(id))
    }
}

fn hash(n: u8) -> KeyHash {
    KeyHash([n; 32])
}

fn id(n: u8) -> KeyId {
    hash(n).id()
}

fn shop() -> EnvironmentRef {
    EnvironmentRef::parse("shop", "live").unwrap()
}

fn new_key(n: u8, valid_for_ms: Option<u64>) -> Mutation {
    let (prefix, label) = ("secret-a".into(), "checkout".into());
    Mutation::CreateKey { environment: shop(), hash: hash(n), prefix, label, valid_for_ms }
}

fn rotate_key(from: u8, to: u8, overlap_ms: u64) -> Mutation {
    let prefix = "secret-b".into();
    Mutation::RotateKey { id: id(from), hash: hash(to), prefix, overlap_ms, valid_for_ms: None }
}

fn new_operator(n: u8, projects: Vec<Name>, valid_for_ms: Option<u64>) -> Mutation {
    let (prefix, name, role) = ("token-aa".into(), "grace".into(), Role::Publisher);
    Mutation::CreateOperator { hash: hash(n), prefix, name, role, projects, valid_for_ms }
}

#[test]
fn a_key_is_replaced_with_an_overlap() {
    let mut cluster = Cluster::default();
    cluster.environment(&shop());
    cluster.done(new_key(1, None));
    cluster.done(Mutation::SetLimit { target: LimitTarget::Key(id(1)), quota: Some(QUOTA) });
    cluster.tick(1_000);
    cluster.done(rotate_key(1, 2, 500));

    let directory = cluster.state.directory();
    let (old, new) = (directory.key(&hash(1)).unwrap(), directory.key(&hash(2)).unwrap());
    assert_eq!((old.expires_at_ms, new.expires_at_ms), (Some(1_500), None));
    assert_eq!((new.label.as_str(), &new.environment, new.created_at_ms), ("checkout", &shop(), 1_000));
    assert_eq!((cluster.limit(id(1)), cluster.limit(id(2))), (Some(QUOTA), Some(QUOTA)));
    assert_eq!(cluster.key_count(&shop()), 2);

    assert_eq!(cluster.tick(1_499), []);
    assert_eq!(cluster.keys(), [id(1), id(2)]);
    assert_eq!(cluster.tick(1_500), [shop()], "its streams look again");
    assert_eq!(cluster.keys(), [id(2)]);
    assert_eq!((cluster.limit(id(1)), cluster.limit(id(2))), (None, Some(QUOTA)));
    assert_eq!(cluster.key_count(&shop()), 1);
}

#[test]
fn a_key_is_replaced_at_once() {
    let mut cluster = Cluster::default();
    cluster.environment(&shop());
    cluster.done(new_key(1, None));
    cluster.done(Mutation::SetLimit { target: LimitTarget::Key(id(1)), quota: Some(QUOTA) });
    assert_eq!(cluster.apply(rotate_key(1, 2, 0)).changes.touched, [shop()]);
    assert_eq!((cluster.keys(), cluster.key_count(&shop())), (vec![id(2)], 1));
    assert_eq!((cluster.limit(id(1)), cluster.limit(id(2))), (None, Some(QUOTA)));
}

#[test]
fn an_overlap_does_not_make_a_key_live_longer() {
    let mut cluster = Cluster::default();
    cluster.environment(&shop());
    cluster.done(new_key(1, Some(100)));
    cluster.done(rotate_key(1, 2, 5_000));
    assert_eq!(cluster.state.directory().key(&hash(1)).unwrap().expires_at_ms, Some(100));
    cluster.done(new_key(3, Some(u64::MAX)));
    cluster.tick(u64::MAX - 1);
    assert_eq!(cluster.keys(), [id(2), id(3)], "absurdly long is long, and not over at once");
}

#[test]
fn keys_that_overlap_count_in_their_environment() {
    let mut cluster = Cluster::default();
    cluster.environment(&shop());
    for n in 1..=KEYS_PER_ENVIRONMENT as u8 {
        cluster.done(new_key(n, None));
    }
    let what = "keys in one environment".to_owned();
    let full = Outcome::Refused(Refusal::LimitReached { what, limit: KEYS_PER_ENVIRONMENT as u64 });
    assert_eq!(cluster.apply(new_key(201, None)).outcome, full);
    assert_eq!(cluster.apply(rotate_key(1, 202, 1)).outcome, full);
    cluster.done(rotate_key(1, 203, 0));
    assert_eq!(cluster.key_count(&shop()) as usize, KEYS_PER_ENVIRONMENT);
}

#[test]
fn a_token_is_replaced_and_revoked_where_it_could_read() {
    let mut cluster = Cluster::default();
    let web = EnvironmentRef::parse("web", "prod").unwrap();
    cluster.environment(&shop());
    cluster.environment(&web);
    cluster.done(new_operator(1, vec![web.project.clone()], None));
    cluster.done(new_operator(2, vec![], Some(50)));
    let rotate = Mutation::RotateOperator {
        id: id(1),
        hash: hash(3),
        prefix: "token-bb".into(),
        overlap_ms: 10,
        valid_for_ms: Some(1_000),
    };
    cluster.done(rotate);
    let new = cluster.state.directory().operator_by_id(id(3)).unwrap();
    assert_eq!((new.name.as_str(), new.role, new.expires_at_ms), ("grace", Role::Publisher, Some(1_000)));
    assert_eq!(new.projects, std::slice::from_ref(&web.project));

    assert_eq!(cluster.tick(10), std::slice::from_ref(&web));
    assert_eq!(cluster.tick(50), [shop(), web.clone()], "that one could read everything");
    assert_eq!(cluster.apply(Mutation::RevokeOperator { id: id(3) }).changes.touched, [web]);
    assert_eq!(cluster.state.directory().operators().count(), 0);
}

#[test]
fn an_operator_has_few_projects_or_all() {
    let mut cluster = Cluster::default();
    let names = |count: usize| (0..count).map(|n| format!("p{n}").parse().unwrap()).collect::<Vec<Name>>();
    for project in names(PROJECTS_PER_OPERATOR + 1) {
        cluster.done(Mutation::CreateProject { project });
    }
    cluster.done(new_operator(1, names(PROJECTS_PER_OPERATOR), None));
    let refused = cluster.apply(new_operator(2, names(PROJECTS_PER_OPERATOR + 1), None)).outcome;
    assert!(matches!(refused, Outcome::Refused(Refusal::LimitReached { .. })), "{refused:?}");
}

/// What expires on one day must not hold the log up: it goes over several ticks.
#[test]
fn a_tick_takes_away_only_so_much() {
    let mut cluster = Cluster::default();
    let many = EXPIRED_PER_TICK + 3;
    for n in 0..many {
        let mut hash = [0; 32];
        hash[..8].copy_from_slice(&(n as u64).to_be_bytes());
        cluster.done(Mutation::CreateOperator {
            hash: KeyHash(hash),
            prefix: String::new(),
            name: "ci".into(),
            role: Role::Reader,
            projects: Vec::new(),
            valid_for_ms: Some(10),
        });
    }
    cluster.environment(&shop());
    for (left, touched) in [(3, vec![shop()]), (0, vec![shop()]), (0, vec![])] {
        assert_eq!(cluster.tick(1_000), touched, "once, however many could read it");
        assert_eq!(cluster.state.directory().operators().count(), left);
    }
}
