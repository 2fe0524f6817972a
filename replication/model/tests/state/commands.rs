//! Proptest strategies for commands of every kind.

use meridian_model::id_list::{IdHashes, IdListChange, IdListRef};
use meridian_model::{
    Command, Document, EnvironmentRef, Format, KeyHash, Mutation, Name, QuotaOverride, QuotaTarget,
    RequestId, Role,
};
use proptest::prelude::*;

pub mod deletions;
pub mod facts;
pub mod issuers;
pub mod rollouts;

pub const REGIONS: [&str; 3] = ["us-east", "eu-west", "ap-south"];

fn environment() -> impl Strategy<Value = EnvironmentRef> {
    (0..2u8, 0..2u8).prop_map(|(p, e)| EnvironmentRef::parse(&format!("p{p}"), &format!("e{e}")).unwrap())
}

fn document() -> impl Strategy<Value = Document> {
    let format = prop_oneof![4 => Just(Format::Json), 1 => Just(Format::Flagd)];
    (0..4u8, format).prop_map(|(n, format)| Document::seal(format, format!("{{\"n\":{n}}}").into()))
}

fn nodes() -> impl Strategy<Value = Vec<u64>> {
    prop::collection::vec(1..5u64, 0..3)
}

fn id_list_mutation() -> impl Strategy<Value = Mutation> {
    let list = || {
        (environment(), prop::sample::select(&["a", "a-B"][..]))
            .prop_map(|(environment, name)| IdListRef { environment, name: name.parse().unwrap() })
    };
    let hashes = || {
        prop::sample::subsequence(&["hash-a", "hash-b", "hash-c"][..], 0..=2)
            .prop_map(|hashes| IdHashes::parse(hashes.concat().into()).unwrap())
    };
    let change = (hashes(), hashes(), prop::option::weighted(0.2, 0..2u64), any::<[bool; 2]>()).prop_map(
        |(added, removed, expect_checksum, [replace, accept_removal])| IdListChange {
            added,
            removed,
            replace,
            expect_checksum,
            accept_removal,
            message: "m".into(),
        },
    );
    prop_oneof![
        4 => (list(), change).prop_map(|(list, change)| Mutation::ChangeIdList { list, change }),
        1 => (list(), any::<bool>()).prop_map(|(list, accept_removal)| Mutation::DeleteIdList { list, accept_removal }),
    ]
}

fn mutation() -> impl Strategy<Value = Mutation> {
    let expected = prop::option::weighted(0.3, 0..6u64);
    // Few hashes, so that commands hit existing credentials and collide.
    let hash = || (0..6u8).prop_map(|n| KeyHash([n; 32]));
    let id = || hash().prop_map(|hash| hash.id());
    let soon = || prop::option::of(0..3_000u64);
    let role = prop_oneof![Just(Role::Edge), Just(Role::Reader), Just(Role::Publisher), Just(Role::Admin)];
    let projects = prop::sample::subsequence(&["p0", "p1"][..], 0..=2)
        .prop_map(|names| names.iter().map(|name| name.parse().unwrap()).collect::<Vec<Name>>());
    let target = prop_oneof![
        (0..2u8).prop_map(|n| QuotaTarget::Project(format!("p{n}").parse().unwrap())),
        id().prop_map(QuotaTarget::Key),
    ];
    let quota = prop::option::of(
        (1..9u64, 1..9u32)
            .prop_map(|(requests_per_1000_s, burst)| QuotaOverride { requests_per_1000_s, burst }),
    );
    let regions = prop::sample::subsequence(&REGIONS[..], 0..=2)
        .prop_map(|names| names.iter().map(|name| name.parse().unwrap()).collect::<Vec<Name>>());
    prop_oneof![
        4 => rollouts::mutation(),
        4 => id_list_mutation(),
        3 => Just(Mutation::Tick),
        2 => (0..2u8).prop_map(|n| Mutation::CreateProject { project: format!("p{n}").parse().unwrap() }),
        3 => environment().prop_map(|environment| Mutation::CreateEnvironment { environment }),
        2 => (environment(), hash(), soon(), 0..3usize).prop_map(|(environment, hash, valid_for_ms, n)| Mutation::CreateKey {
            environment, hash, prefix: "secret-a".into(), label: "app".into(), valid_for_ms,
            targets: meridian_model::Targets::new(["web", "ios"].into_iter().take(n)).ok(),
            kind: meridian_model::KeyKind::ALL[usize::from(hash.0[0]) % 4],
            no_history: hash.0[0] % 3 == 2,
            on_server: hash.0[0] % 12 == 2,
        }),
        2 => (id(), hash(), 0..3_000u64, soon()).prop_map(|(id, hash, overlap_ms, valid_for_ms)| {
            Mutation::RotateKey { id, hash, prefix: "secret-b".into(), overlap_ms, valid_for_ms }
        }),
        1 => id().prop_map(|id| Mutation::RevokeKey { id }),
        2 => (hash(), role, projects, soon()).prop_map(|(hash, role, projects, valid_for_ms)| {
            Mutation::CreateOperator { hash, prefix: "token-aa".into(), name: "ada".into(), role, projects, narrowing: Default::default(), valid_for_ms, ends_by_ms: None, is_extendable: false }
        }),
        2 => (id(), hash(), 0..3_000u64, soon()).prop_map(|(id, hash, overlap_ms, valid_for_ms)| {
            Mutation::RotateOperator { id, hash, prefix: "token-bb".into(), overlap_ms, valid_for_ms, moves_end: hash.0[0] % 4 == 1 }
        }),
        1 => id().prop_map(|id| Mutation::RevokeOperator { id }),
        2 => (id(), soon()).prop_map(|(id, valid_for_ms)| Mutation::Reinstate { id, valid_for_ms }),
        1 => (0..9u64).prop_map(|floor| Mutation::SkipVersions { floor }),
        2 => (target, quota).prop_map(|(target, quota)| Mutation::SetQuota { target, quota }),
        6 => (environment(), document(), expected.clone(), any::<bool>()).prop_map(
            |(environment, document, expect_version, keep_format)| {
                Mutation::Publish { environment, document, expect_version, message: "m".into(), keep_format, settled: None, pace: Default::default(), overrides: Default::default() }
            }
        ),
        2 => (environment(), 0..6u64, expected).prop_map(|(environment, to_version, expect_version)| {
            Mutation::Rollback { environment, to_version, expect_version, message: "back".into(), overrides: Default::default(), kept: None }
        }),
        2 => (environment(), 1..6u64, regions.clone()).prop_map(|(environment, version, regions)| {
            Mutation::MovePointer { environment, version, regions }
        }),
        1 => (regions, prop::option::of(1..9u64), prop::option::weighted(0.3, 0..4u64)).prop_map(
            |(regions, repair_after_ms, expect_version)| {
                Mutation::SetPlacement { regions, repair_after_ms, expect_version }
            }
        ),
        1 => (nodes(), any::<bool>()).prop_map(|(nodes, undrain)| Mutation::Drain { nodes, undrain }),
        1 => nodes().prop_map(|nodes| Mutation::Retire { nodes }),
        1 => Just(Mutation::Settle),
        1 => proptest::collection::btree_set((0..4_u32).prop_map(meridian_model::fleet::TokenPrefix), 0..3)
            .prop_map(|listed| Mutation::ListFirstTokens { listed }),
        1 => (1..=3u32).prop_map(|version| Mutation::RaiseStateVersion { version }),
        1 => Just(Mutation::Note { text: "a".repeat(1_023) + "ä" }),
    ]
}

pub fn command() -> impl Strategy<Value = Command> {
    command_of(mutation())
}

/// Request ids repeat, and the clock jumps both ways.
pub fn command_of(mutation: impl Strategy<Value = Mutation>) -> impl Strategy<Value = Command> {
    (0..200u8, 0..5_000u64, mutation).prop_map(|(id, time_ms, mutation)| Command {
        request_id: (!matches!(mutation, Mutation::Tick)).then_some(RequestId([id; 16])),
        actor: "ada".into(),
        origin: "192.0.2.1".into(),
        time_ms,
        mutation,
        facts: None,
    })
}

pub fn commands() -> impl Strategy<Value = Vec<Command>> {
    prop_oneof![2 => prop::collection::vec(command(), 0..120), 1 => rollouts::commands()]
}
