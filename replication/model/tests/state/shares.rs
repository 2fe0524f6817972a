//! The share of each project in each replicated bound. `shop` floods, and `blog` must not notice.

use meridian_model::audit::{self, Record};
use meridian_model::bounds::{
    AUDIT_TRIM_INTERVAL, MAX_AUDIT_RECORDS, MAX_EXPIRED, MAX_REMEMBERED_REQUESTS, MAX_REPEATS_MS,
    REPEATS_END_AFTER_MS,
};
use meridian_model::id_list::{IdHashes, IdListChange, IdListRef};
use meridian_model::rollout::Policy;
use meridian_model::row::RowKey;
use meridian_model::share::Shared;
use meridian_model::{
    EnvironmentRef, KeyHash, Mutation, Outcome, Owner, QuotaOverride, QuotaTarget, Refusal, RequestId, State,
    wire,
};

use crate::fixture::*;

fn blog() -> EnvironmentRef {
    EnvironmentRef::parse("blog", "live").unwrap()
}

fn numbered(project: &str, number: usize) -> EnvironmentRef {
    EnvironmentRef::parse(project, &number.to_string()).unwrap()
}

/// Differs from every [`hash`].
fn nth_hash(number: usize) -> KeyHash {
    let mut hash = [0xee; 32];
    hash[..8].copy_from_slice(&(number as u64).to_be_bytes());
    KeyHash(hash)
}

fn list(environment: EnvironmentRef, name: &str) -> IdListRef {
    IdListRef { environment, name: name.parse().unwrap() }
}

fn add_ids(list: IdListRef, ids: std::ops::Range<u64>) -> Mutation {
    let packed: Vec<_> = ids.flat_map(|id| id.to_be_bytes().into_iter().skip(2)).collect();
    let added = IdHashes::parse(packed.into()).unwrap();
    Mutation::ChangeIdList { list, change: IdListChange { added, ..Default::default() } }
}

/// Aims a mutation of the fixture at another environment.
fn at(other: EnvironmentRef, mut mutation: Mutation) -> Mutation {
    let (Mutation::Publish { environment, .. } | Mutation::CreateKey { environment, .. }) = &mut mutation
    else {
        panic!("{mutation:?} has no environment")
    };
    *environment = other;
    mutation
}

impl Cluster {
    fn with_two(state_version: u32) -> Self {
        let mut cluster = Self::with_shop();
        cluster.create(&blog());
        cluster.done(Mutation::RaiseStateVersion { version: state_version });
        cluster
    }

    /// Stores a row under further keys, because so many commands would take long.
    fn copy(&mut self, from: &RowKey, to: impl Iterator<Item = RowKey>) {
        let from = from.encode();
        let (_, row) = self.state.rows().find(|(key, _)| *key == from).unwrap();
        let copies = to.map(|key| (key.encode(), row.clone()));
        self.state = State::from_rows(self.state.rows().chain(copies)).unwrap();
    }

    #[track_caller]
    fn passes(&mut self, mutation: Mutation) {
        let outcome = self.apply(mutation).outcome;
        assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    }

    #[track_caller]
    fn exceeds(&mut self, mutation: Mutation, what: Shared, held: u64) {
        let refusal = Refusal::ShareReached { project: "shop".to_owned(), what, held };
        assert_eq!(self.apply(mutation).outcome, Outcome::Refused(refusal));
        assert!(State::from_rows(self.state.rows()).unwrap() == self.state, "a restart counts alike");
    }

    fn records(&self) -> Vec<Record> {
        self.state.directory().audit(0).map(|(_, link)| link.record().unwrap()).collect()
    }
}

#[test]
fn environments_have_shares_and_deleted_ones_count() {
    let create = |project, number| Mutation::CreateEnvironment { environment: numbered(project, number) };
    let mut cluster = Cluster::with_two(4);
    cluster.copy(&RowKey::Environment(shop()), (3..10_000).map(|n| RowKey::Environment(numbered("shop", n))));
    cluster.passes(create("shop", 0));
    cluster.exceeds(create("shop", 1), Shared::Environments, 9_999);
    let owner = Owner::from(&shop());
    cluster.done(Mutation::Delete {
        owner: owner.clone(),
        expect_version: None,
        is_forced: false,
        reason: String::new(),
    });
    cluster.exceeds(create("shop", 1), Shared::Environments, 9_999);
    cluster.done(Mutation::Purge { owner });
    cluster.passes(create("shop", 1));
    cluster.passes(create("blog", 1));
}

#[test]
fn shares_begin_at_state_version_4_and_take_nothing_away() {
    let create = |number| Mutation::CreateEnvironment { environment: numbered("shop", number) };
    let mut cluster = Cluster::with_two(3);
    cluster.copy(&RowKey::Environment(shop()), (2..12_000).map(|n| RowKey::Environment(numbered("shop", n))));
    cluster.passes(create(0));
    cluster.done(Mutation::RaiseStateVersion { version: 4 });
    cluster.exceeds(create(1), Shared::Environments, 12_000);
    let owner = Owner::from(&shop());
    cluster.done(Mutation::Delete {
        owner: owner.clone(),
        expect_version: None,
        is_forced: false,
        reason: String::new(),
    });
    cluster.done(Mutation::Undelete { owner });
    cluster.passes(publish("{}", None));
}

#[test]
fn tokens_have_shares_in_each_of_their_projects() {
    let mut cluster = Cluster::with_two(4);
    cluster.done(new_operator(1, names(&["shop"]), None));
    cluster.copy(&RowKey::Operator(hash(1)), (1..5_000).map(|n| RowKey::Operator(nth_hash(n))));
    cluster.exceeds(new_operator(2, names(&["blog", "shop"]), None), Shared::Tokens, 5_000);
    cluster.exceeds(rotate_operator(1, 2, 1, None), Shared::Tokens, 5_000);
    cluster.done(rotate_operator(1, 2, 0, None));
    cluster.done(new_operator(3, names(&["blog"]), None));
    cluster.done(new_operator(4, Vec::new(), None));
}

#[test]
fn quotas_of_keys_have_shares() {
    let quota = Some(QuotaOverride { requests_per_1000_s: 1_000, burst: 1 });
    let limit = |n| Mutation::SetQuota { target: QuotaTarget::Key(id(n)), quota };
    let mut cluster = Cluster::with_two(4);
    for mutation in [new_key(1, None), limit(1), new_key(2, None), at(blog(), new_key(3, None))] {
        cluster.done(mutation);
    }
    cluster.copy(&RowKey::Key(hash(1)), (1..5_000).map(|n| RowKey::Key(nth_hash(n))));
    let copies = (1..5_000).map(|n| RowKey::Quota(QuotaTarget::Key(nth_hash(n).id())));
    cluster.copy(&RowKey::Quota(QuotaTarget::Key(id(1))), copies);
    cluster.exceeds(limit(2), Shared::Quotas, 5_000);
    cluster.exceeds(rotate_key(1, 4, 1), Shared::Quotas, 5_000);
    cluster.done(limit(3));
    cluster.done(Mutation::SetQuota { target: QuotaTarget::Project(shop().project), quota });
}

#[test]
fn lists_have_shares() {
    let mut cluster = Cluster::with_two(4);
    cluster.passes(add_ids(list(shop(), "a"), 0..0));
    let copies = (1..5_000).map(|n| RowKey::IdList(list(numbered("shop", n), "a")));
    cluster.copy(&RowKey::IdList(list(shop(), "a")), copies);
    cluster.exceeds(add_ids(list(shop(), "b"), 0..1), Shared::Lists, 5_000);
    cluster.passes(add_ids(list(blog(), "b"), 0..1));
}

#[test]
fn ids_have_shares_and_a_few_more_still_fit() {
    let mut cluster = Cluster::with_two(4);
    cluster.passes(add_ids(list(shop(), "a"), 0..10_000));
    cluster.passes(add_ids(list(blog(), "a"), 0..10_000));
    let fill = |cluster: &mut Cluster, project: &str, lists: std::ops::Range<usize>| {
        let copies = lists.map(|n| RowKey::IdList(list(numbered(project, n), "a")));
        cluster.copy(&RowKey::IdList(list(shop(), "a")), copies);
    };
    fill(&mut cluster, "blog", 1..400);
    fill(&mut cluster, "shop", 1..300);
    cluster.exceeds(add_ids(list(shop(), "b"), 0..11), Shared::Ids, 3_000_000);
    cluster.passes(add_ids(list(shop(), "b"), 0..10));
    // Small additions have taken all that they can.
    fill(&mut cluster, "shop", 300..540);
    cluster.exceeds(add_ids(list(shop(), "b"), 10..11), Shared::Ids, 5_400_010);
    cluster.passes(add_ids(list(blog(), "blocked"), 0..1));
}

#[test]
fn running_rollouts_have_shares() {
    let mut cluster = Cluster::with_two(4);
    let policy = Policy { stages: vec![names(&["eu"])], bake_s: 60, ..Policy::default() };
    cluster.done(Mutation::SetRolloutPolicy { name: "default".parse().unwrap(), policy: Some(policy) });
    for number in 0..500 {
        cluster.done(Mutation::CreateEnvironment { environment: numbered("shop", number) });
        for text in ["1", "2"] {
            cluster.passes(at(numbered("shop", number), publish(text, None)));
        }
    }
    cluster.passes(publish("1", None));
    cluster.exceeds(publish("2", None), Shared::Rollouts, 500);
    for text in ["1", "2"] {
        cluster.passes(at(blog(), publish(text, None)));
    }
    assert!(cluster.state.directory().running_rollout(&blog()).is_some());
}

#[test]
fn flood_of_requests_forgets_its_own() {
    let mut cluster = Cluster::with_two(4);
    cluster.apply_as(1_000, at(blog(), publish("1", None)));
    cluster.apply_as(1_001, publish("1", None));
    cluster.apply_as(1_002, publish("2", None));
    cluster.copy(&RowKey::Request(8), (9..=MAX_REMEMBERED_REQUESTS as u64).map(RowKey::Request));
    cluster.passes(publish("3", None));
    let knows = |request: u128| cluster.state.request(RequestId(request.to_be_bytes())).is_some();
    assert_eq!([1, 1_000, 1_001].map(knows), [true, true, false]);
}

#[test]
fn flood_of_expired_keys_forgets_its_own() {
    let mut cluster = Cluster::with_two(4);
    cluster.done(at(blog(), new_key(1, Some(1))));
    cluster.done(new_key(2, Some(2)));
    cluster.tick(1);
    cluster.tick(2);
    cluster.copy(&RowKey::Expired(hash(2)), (0..MAX_EXPIRED).map(|n| RowKey::Expired(nth_hash(n))));
    cluster.tick(3);
    assert_eq!(cluster.state.directory().expired(None).count(), MAX_EXPIRED);
    cluster.done(Mutation::Reinstate { id: id(1), valid_for_ms: Some(1_000) });
}

#[test]
fn flood_of_audit_records_drops_its_own_and_the_chain_holds() {
    let mut cluster = Cluster::with_two(4);
    let is_other = |record: &Record| record.project == "blog" || record.action == "note";
    let mut others = cluster.records().iter().filter(|record| is_other(record)).count();
    for round in 0..(MAX_AUDIT_RECORDS + 2 * AUDIT_TRIM_INTERVAL as usize) / 3 {
        // The records of a token and of an unknown key name no project.
        cluster.done(new_operator(1, names(&["shop"]), None));
        cluster.done(Mutation::RevokeOperator { id: id(1) });
        cluster.apply(Mutation::RevokeKey { id: nth_hash(round).id() });
        if round % 100 == 0 {
            cluster.passes(at(blog(), publish("{}", None)));
            cluster.done(Mutation::Note { text: String::new() });
            others += 2;
        }
    }
    let records = cluster.records();
    assert_eq!(records.iter().filter(|record| is_other(record)).count(), others);
    assert!((MAX_AUDIT_RECORDS..MAX_AUDIT_RECORDS + AUDIT_TRIM_INTERVAL as usize).contains(&records.len()));

    let head = cluster.state.directory().audit_head();
    let mut rows: Vec<_> =
        cluster.state.directory().audit(0).map(|(n, link)| (n, wire::audit_row(link))).collect();
    assert_eq!(audit::check(&rows, Some(head)).map(|span| span.head), Ok(head));
    rows.remove(20);
    assert_eq!(audit::check(&rows, Some(head)).unwrap_err().fault, audit::Fault::Unsealed);
    assert!(State::from_rows(cluster.state.rows()).unwrap() == cluster.state, "a restart trims alike");
}

#[test]
fn repeated_refusal_is_recorded_once_and_its_count_later() {
    let mut cluster = Cluster::with_two(4);
    let before = cluster.records().len();
    let added = |cluster: &Cluster| {
        let line = |it: &Record| format!("{} {} {} by {}", it.action, it.project, it.subject, it.actor);
        cluster.records()[before..].iter().map(line).collect::<Vec<_>>()
    };
    for number in 0..500 {
        cluster.apply(publish(&number.to_string(), Some(7)));
    }
    cluster.apply(at(blog(), publish("1", Some(7))));
    cluster.tick(REPEATS_END_AFTER_MS - 1);
    assert_eq!(added(&cluster), ["publish shop shop/live by ada", "publish blog blog/live by ada"]);
    cluster.state = State::from_rows(cluster.state.rows()).unwrap();
    cluster.tick(REPEATS_END_AFTER_MS);
    assert_eq!(added(&cluster)[2..], ["repeat-refusal shop shop/live by ada"]);
    assert_eq!(
        cluster.records()[before + 2].detail,
        format!("499 more like publish in record {}", before + 1)
    );

    for now_ms in (REPEATS_END_AFTER_MS..=REPEATS_END_AFTER_MS + MAX_REPEATS_MS).step_by(5_000) {
        cluster.tick(now_ms);
        cluster.apply(publish("1", Some(7)));
    }
    assert_eq!(added(&cluster).len(), 6, "a refusal that never stops has a count too, and begins anew");
}
