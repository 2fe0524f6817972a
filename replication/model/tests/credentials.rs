//! Rotation, expiry and revocation of keys and tokens.
#![allow(clippy::unwrap_used)]

mod fixture;

use fixture::*;
use meridian_model::bounds::{MAX_EXPIRED_PER_TICK, MAX_KEYS_PER_ENVIRONMENT, MAX_PROJECTS_PER_OPERATOR};
use meridian_model::{
    EnvironmentRef, KeyHash, KeyId, Mutation, Name, Outcome, QuotaOverride, QuotaTarget, Refusal, Role,
};

const QUOTA: QuotaOverride = QuotaOverride { requests_per_1000_s: 500, burst: 2 };

impl Cluster {
    fn keys(&self) -> Vec<KeyId> {
        self.state.directory().keys().map(|key| key.hash.id()).collect()
    }

    fn key_count(&self, at: &EnvironmentRef) -> u32 {
        self.state.directory().environment(at).unwrap().key_count
    }

    fn quota(&self, id: KeyId) -> Option<QuotaOverride> {
        self.state.directory().quota(&QuotaTarget::Key(id))
    }
}

#[test]
fn key_rotation_with_overlap_keeps_old_key_until_tick() {
    let mut cluster = Cluster::with_shop();
    cluster.done(new_key(1, None));
    cluster.done(Mutation::SetQuota { target: QuotaTarget::Key(id(1)), quota: Some(QUOTA) });
    cluster.tick(1_000);
    cluster.done(rotate_key(1, 2, 500));

    let directory = cluster.state.directory();
    let (old, new) = (directory.key(&hash(1)).unwrap(), directory.key(&hash(2)).unwrap());
    assert_eq!((old.expires_at_ms, new.expires_at_ms), (Some(1_500), None));
    assert_eq!((new.label.as_str(), &new.environment, new.created_at_ms), ("checkout", &shop(), 1_000));
    assert_eq!((cluster.quota(id(1)), cluster.quota(id(2))), (Some(QUOTA), Some(QUOTA)));
    assert_eq!(cluster.key_count(&shop()), 2);

    assert_eq!(cluster.tick(1_499), []);
    assert_eq!(cluster.keys(), [id(1), id(2)]);
    assert_eq!(cluster.tick(1_500), [shop()], "its streams look again");
    assert_eq!(cluster.keys(), [id(2)]);
    assert_eq!((cluster.quota(id(1)), cluster.quota(id(2))), (None, Some(QUOTA)));
    assert_eq!(cluster.key_count(&shop()), 1);
}

#[test]
fn key_rotation_without_overlap_revokes_at_once() {
    let mut cluster = Cluster::with_shop();
    cluster.done(new_key(1, None));
    cluster.done(Mutation::SetQuota { target: QuotaTarget::Key(id(1)), quota: Some(QUOTA) });
    assert_eq!(cluster.apply(rotate_key(1, 2, 0)).changes.touched, [shop()]);
    assert_eq!((cluster.keys(), cluster.key_count(&shop())), (vec![id(2)], 1));
    assert_eq!((cluster.quota(id(1)), cluster.quota(id(2))), (None, Some(QUOTA)));
}

#[test]
fn key_overlap_does_not_extend_expiry() {
    let mut cluster = Cluster::with_shop();
    cluster.done(new_key(1, Some(100)));
    cluster.done(rotate_key(1, 2, 5_000));
    assert_eq!(cluster.state.directory().key(&hash(1)).unwrap().expires_at_ms, Some(100));
    cluster.done(new_key(3, Some(u64::MAX)));
    cluster.tick(u64::MAX - 1);
    assert_eq!(cluster.keys(), [id(2), id(3)], "absurdly long is long, and not over at once");
}

#[test]
fn overlapping_keys_count_toward_bound() {
    let mut cluster = Cluster::with_shop();
    for n in 1..=MAX_KEYS_PER_ENVIRONMENT as u8 {
        cluster.done(new_key(n, None));
    }
    let what = "keys in one environment".to_owned();
    let full = Outcome::Refused(Refusal::LimitReached { what, limit: MAX_KEYS_PER_ENVIRONMENT as u64 });
    assert_eq!(cluster.apply(new_key(201, None)).outcome, full);
    assert_eq!(cluster.apply(rotate_key(1, 202, 1)).outcome, full);
    cluster.done(rotate_key(1, 203, 0));
    assert_eq!(cluster.key_count(&shop()) as usize, MAX_KEYS_PER_ENVIRONMENT);
}

#[test]
fn token_removal_touches_readable_environments() {
    let mut cluster = Cluster::default();
    let web = EnvironmentRef::parse("web", "prod").unwrap();
    cluster.create(&shop());
    cluster.create(&web);
    cluster.done(new_operator(1, vec![web.project.clone()], None));
    cluster.done(new_operator(2, vec![], Some(50)));
    cluster.done(rotate_operator(1, 3, 10, Some(1_000)));
    let new = cluster.state.directory().operator_by_id(id(3)).unwrap();
    assert_eq!((new.name.as_str(), new.role, new.expires_at_ms), ("grace", Role::Publisher, Some(1_000)));
    assert_eq!(new.projects, std::slice::from_ref(&web.project));

    assert_eq!(cluster.tick(10), std::slice::from_ref(&web));
    assert_eq!(cluster.tick(50), [shop(), web.clone()], "that one could read everything");
    assert_eq!(cluster.apply(Mutation::RevokeOperator { id: id(3) }).changes.touched, [web]);
    assert_eq!(cluster.state.directory().operators().count(), 0);
}

#[test]
fn operator_project_list_is_bounded() {
    let mut cluster = Cluster::default();
    let names = |count: usize| (0..count).map(|n| format!("p{n}").parse().unwrap()).collect::<Vec<Name>>();
    for project in names(MAX_PROJECTS_PER_OPERATOR + 1) {
        cluster.done(Mutation::CreateProject { project });
    }
    cluster.done(new_operator(1, names(MAX_PROJECTS_PER_OPERATOR), None));
    let refused = cluster.apply(new_operator(2, names(MAX_PROJECTS_PER_OPERATOR + 1), None)).outcome;
    assert!(matches!(refused, Outcome::Refused(Refusal::LimitReached { .. })), "{refused:?}");
}

#[test]
fn mass_expiry_spreads_over_ticks() {
    let mut cluster = Cluster::default();
    let many = MAX_EXPIRED_PER_TICK + 3;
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
    cluster.create(&shop());
    for (left, touched) in [(3, vec![shop()]), (0, vec![shop()]), (0, vec![])] {
        assert_eq!(cluster.tick(1_000), touched, "once, however many could read it");
        assert_eq!(cluster.state.directory().operators().count(), left);
    }
}
