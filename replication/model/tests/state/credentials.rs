//! Rotation, expiry and revocation of keys and tokens.

use meridian_model::bounds::{
    EXPIRED_KEPT_MS, EXPIRY_HOLD_MS, MAX_EXPIRED_PER_TICK, MAX_KEYS_PER_ENVIRONMENT,
    MAX_PROJECTS_PER_OPERATOR,
};
use meridian_model::{
    EnvironmentRef, KeyHash, KeyId, Mutation, Name, Outcome, QuotaOverride, QuotaTarget, Refusal, Role, State,
};

use crate::fixture::*;

const DAY_MS: u64 = 86_400_000;

const QUOTA: QuotaOverride = QuotaOverride { requests_per_1000_s: 500, burst: 2 };

impl Cluster {
    /// Key 1 with a quota and token 2, both valid for a day, in state version 2.
    fn with_expiring() -> Self {
        let mut cluster = Self::with_shop();
        cluster.done(Mutation::RaiseStateVersion { version: 2 });
        cluster.tick(0);
        cluster.done(new_key(1, Some(DAY_MS)));
        cluster.done(Mutation::SetQuota { target: QuotaTarget::Key(id(1)), quota: Some(QUOTA) });
        cluster.done(new_operator(2, Vec::new(), Some(DAY_MS)));
        cluster
    }

    /// Jumps to `from_ms`, and ticks each second for `for_ms`. The state then passes through a snapshot.
    fn tick_through(&mut self, from_ms: u64, for_ms: u64) {
        (from_ms..=from_ms + for_ms).step_by(1_000).for_each(|now_ms| drop(self.tick(now_ms)));
        self.state = State::from_rows(self.state.rows()).unwrap().expect_tally(self.state.tally()).unwrap();
    }

    fn expired(&self) -> Vec<KeyId> {
        self.state.directory().expired(None).map(|expired| expired.hash().id()).collect()
    }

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
            narrowing: Default::default(),
            valid_for_ms: Some(10),
            ends_by_ms: None,
            is_extendable: false,
        });
    }
    cluster.create(&shop());
    for (left, touched) in [(3, vec![shop()]), (0, vec![shop()]), (0, vec![])] {
        assert_eq!(cluster.tick(1_000), touched, "once, however many could read it");
        assert_eq!(cluster.state.directory().operators().count(), left);
    }
}

fn reinstate(n: u8, valid_for_ms: Option<u64>) -> Mutation {
    Mutation::Reinstate { id: id(n), valid_for_ms }
}

#[test]
fn clock_jump_holds_expiry_until_time_has_passed_evenly() {
    let mut cluster = Cluster::with_expiring();
    for from_ms in [400 * DAY_MS, 0, 800 * DAY_MS, 400 * DAY_MS] {
        cluster.tick_through(from_ms, EXPIRY_HOLD_MS - 1_000);
        assert_eq!(cluster.state.directory().clock_ms(), Some(cluster.now_ms));
        assert_eq!((cluster.keys(), cluster.expired()), (vec![id(1)], vec![]));
    }
    cluster.tick(400 * DAY_MS + EXPIRY_HOLD_MS);
    assert_eq!((cluster.keys(), cluster.expired()), (vec![], vec![id(1), id(2)]));
    assert_eq!(cluster.state.directory().expired(Some(id(1))).count(), 1);
}

#[test]
fn credentials_expired_by_wrong_clock_are_reinstated_unchanged() {
    let mut cluster = Cluster::with_expiring();
    let before = cluster.state.directory().clone();
    cluster.tick_through(400 * DAY_MS, EXPIRY_HOLD_MS);
    cluster.tick_through(1_000, EXPIRY_HOLD_MS);
    cluster.done(reinstate(1, None));
    cluster.done(reinstate(2, None));
    let after = cluster.state.directory();
    assert!(after.keys().eq(before.keys()) && after.operators().eq(before.operators()));
    assert_eq!(
        (cluster.quota(id(1)), cluster.key_count(&shop()), cluster.expired()),
        (Some(QUOTA), 1, vec![])
    );
}

#[test]
fn credential_past_its_lifetime_needs_a_new_one() {
    let mut cluster = Cluster::with_expiring();
    cluster.tick_through(DAY_MS, EXPIRY_HOLD_MS);
    let over = Outcome::Refused(Refusal::LifetimeOver(id(2).to_string()));
    assert_eq!(cluster.apply(reinstate(2, None)).outcome, over);
    cluster.done(reinstate(2, Some(50)));
    let token = cluster.state.directory().operator(&hash(2)).unwrap();
    assert_eq!((token.created_at_ms, token.expires_at_ms), (cluster.now_ms, Some(cluster.now_ms + 50)));
}

#[test]
fn expired_credential_is_gone_after_revocation_reuse_or_a_week() {
    type End = fn(&mut Cluster);
    let ends: [(u8, End); _] = [
        (1, |cluster| cluster.done(Mutation::RevokeKey { id: id(1) })),
        (2, |cluster| cluster.done(Mutation::RevokeOperator { id: id(2) })),
        (2, |cluster| cluster.done(new_key(2, None))),
        (1, |cluster| cluster.tick_through(cluster.now_ms, 1_000)),
    ];
    for (n, end) in ends {
        let mut cluster = Cluster::with_expiring();
        cluster.tick_through(DAY_MS, EXPIRY_HOLD_MS);
        cluster.tick_through(DAY_MS + EXPIRED_KEPT_MS - 1_000, EXPIRY_HOLD_MS);
        assert_eq!(cluster.expired(), [id(1), id(2)]);
        end(&mut cluster);
        let gone = Outcome::Refused(Refusal::NotExpired(id(n).to_string()));
        assert_eq!(cluster.apply(reinstate(n, Some(DAY_MS))).outcome, gone);
    }
}

#[test]
fn expired_key_is_kept_while_its_successor_is_valid() {
    for (version, kept) in [(9, vec![]), (10, vec![id(1)])] {
        let mut cluster = Cluster::with_shop();
        cluster.done(Mutation::RaiseStateVersion { version });
        cluster.tick(0);
        cluster.done(new_key(1, None));
        cluster.done(rotate_key(1, 2, 500));
        cluster.tick(1_000);
        assert_eq!(cluster.expired(), [id(1)]);
        for weeks in [2, 4] {
            cluster.tick_through(weeks * EXPIRED_KEPT_MS, EXPIRY_HOLD_MS);
            assert_eq!(cluster.expired(), kept, "state version {version}");
        }
        cluster.done(Mutation::RevokeKey { id: id(2) });
        cluster.tick_through(6 * EXPIRED_KEPT_MS, EXPIRY_HOLD_MS);
        assert_eq!(cluster.expired(), []);
    }
}

#[test]
fn narrow_token_keeps_its_row_kind_through_rotation_and_expiry() {
    use meridian_model::credential::Grant;
    use meridian_model::row::RowKey;
    let mut cluster = Cluster::with_shop();
    cluster.done(Mutation::RaiseStateVersion { version: 4 });
    cluster.tick(0);
    let Grant { role, projects, narrowing } =
        Grant::parse(Role::Publisher, &[shop().to_string()], true).unwrap();
    let create = Mutation::CreateOperator {
        hash: hash(1),
        prefix: String::new(),
        name: "ci".to_owned(),
        role,
        projects,
        narrowing: narrowing.clone(),
        valid_for_ms: None,
        ends_by_ms: None,
        is_extendable: false,
    };
    assert_eq!(create.state_version(), 4);
    cluster.done(create);
    cluster.done(rotate_operator(1, 2, 0, Some(2_000)));
    cluster.tick_through(1_000, 5_000);
    assert!(cluster.state.directory().operator(&hash(2)).is_none());
    cluster.done(Mutation::Reinstate { id: id(2), valid_for_ms: Some(DAY_MS) });
    cluster.tick_through(6_000, 1_000);

    let mut directory = cluster.state.directory().clone();
    assert_eq!(directory.operator(&hash(2)).unwrap().narrowing, narrowing);
    assert_eq!(directory.edge_keys().last(), Some(RowKey::NarrowOperator(hash(2))));
    // An older edge would read this row as a token for the whole project.
    let ordinary = RowKey::Operator(hash(2));
    assert_eq!(directory.edge_row(&ordinary), None);
    directory.remove_row(&ordinary);
    assert!(directory.operator(&hash(2)).is_some());
}
