//! Fills each kind of row to its bound, and takes the state through a snapshot, a backup and a restore.

use std::collections::BTreeSet;

use meridian_model::command::PendingChange;
use meridian_model::credential::Grant;
use meridian_model::facts::{ChangedId, ChangedIds, Facts, MAX_ACTIONS, ObjectEdit, Origin, SchemaChange};
use meridian_model::fleet::TokenPrefix;
use meridian_model::id_list::{IdHashes, IdListChange, IdListRef};
use meridian_model::issuer::{Condition, Issuer, People, Rule};
use meridian_model::pin::{Cause, Field, Pin, Pinned, StopValue};
use meridian_model::queue::plan::{Approval, Plan};
use meridian_model::queue::{ObjectChange, QueuedChange, QueuedObject};
use meridian_model::quota::{QuotaOverride, QuotaTarget};
use meridian_model::rollout::Loss;
use meridian_model::row::RowKey;
use meridian_model::{Digest, KeyKind, Name, State, Targets};
use meridian_proto::formats::{LARGE_ROWS_STATE_VERSION, LIST_PINS_STATE_VERSION, STATE};

use super::*;
use crate::offline::recovery::{Restore, restore, verify};
use crate::options::Founder;
use crate::storage::snapshot::newest_first;

/// The kinds of rows whose size depends on what users send. A new kind must be sorted into one of the two groups.
fn kind(key: &RowKey) -> Option<&'static str> {
    Some(match key {
        RowKey::Environment(_) => "environment",
        RowKey::Release(..) => "release",
        RowKey::Key(_) | RowKey::BoundKey(_) | RowKey::PublicKey(_) => "key",
        RowKey::Request(_) => "request",
        RowKey::Placement => "placement",
        RowKey::FirstTokens => "first tokens",
        RowKey::Schema(..) => "schema",
        RowKey::Event(_) => "event",
        RowKey::Operator(_) | RowKey::NarrowOperator(_) => "token",
        RowKey::Audit(_) => "audit record",
        RowKey::Repeats(_) => "repeats",
        RowKey::IdListChunk(..) => "chunk of a list",
        RowKey::Expired(_) => "expired credential",
        RowKey::Policy(_) => "policy",
        RowKey::Rollout(_) => "rollouts",
        RowKey::Pin(..) => "pin",
        RowKey::Pinning(_) => "pinning",
        RowKey::Queued(..) => "queued change",
        RowKey::Deletion(_) => "deletion",
        RowKey::Deleted(..) => "deleted row",
        RowKey::Issuer(_) => "issuer",
        RowKey::IssuerRule(..) => "rule of an issuer",
        RowKey::Clock
        | RowKey::Project(_)
        | RowKey::Drained(_)
        | RowKey::Retired(_)
        | RowKey::Quota(_)
        | RowKey::AuditHead
        | RowKey::StateVersion
        | RowKey::IdList(_)
        | RowKey::VersionFloor
        | RowKey::Purged(_)
        | RowKey::PurgedFloor => return None,
    })
}

const KINDS: usize = 22;

/// Commands that have passed the check, and the state that they lead to.
#[derive(Default)]
struct History {
    entries: Vec<Option<EntryPayload>>,
    state: State,
    time_ms: u64,
}

impl History {
    fn at(state_version: u32) -> Self {
        let mut history = Self::default();
        history.add(Mutation::RaiseStateVersion { version: state_version });
        history.add(Mutation::CreateProject { project: name(0) });
        history
    }

    fn add(&mut self, mutation: Mutation) {
        self.write(mutation, None);
    }

    fn write(&mut self, mutation: Mutation, facts: Option<Facts>) {
        let outcome = self.try_write(mutation, facts);
        assert!(
            !matches!(outcome, meridian_model::Outcome::Refused(_)),
            "{}: {outcome:?}",
            self.entries.len()
        );
    }

    fn try_write(&mut self, mutation: Mutation, facts: Option<Facts>) -> meridian_model::Outcome {
        self.time_ms += 1;
        let command =
            Command { facts: facts.map(Box::new), ..Command::by_cluster(text(), mutation, self.time_ms) };
        self.entries.push(Some(checked_command(command.clone()).expect("it is within its bounds")));
        self.state.apply(command).outcome
    }

    fn amend(&mut self, at: &EnvironmentRef, amendment: Amendment, facts: Option<Facts>) {
        self.write(Mutation::Amend { environment: at.clone(), amendment, reason: text() }, facts);
    }

    fn environment(&mut self, number: usize) -> EnvironmentRef {
        let environment = EnvironmentRef { project: name(0), environment: name(number) };
        self.add(Mutation::CreateEnvironment { environment: environment.clone() });
        environment
    }

    fn publish(&mut self, at: &EnvironmentRef, facts: Option<Facts>) {
        let mut mutation = publish(1, text());
        if let Mutation::Publish { environment, document, overrides, .. } = &mut mutation {
            *environment = at.clone();
            *document = Document::seal(Format::Json, self.time_ms.to_string().into());
            overrides.reason = text();
        }
        self.write(mutation, facts);
    }

    /// Adds ids as `list add` does, in steps of these sizes.
    fn add_ids(&mut self, at: &EnvironmentRef, steps: &[usize]) {
        for count in steps {
            let (mutation, facts) = addition(at, self.time_ms << 20, *count);
            self.write(mutation, Some(facts));
        }
    }

    /// The state of a node that was restored from a backup of these commands, and that of the node itself.
    fn restored(self) -> [State; 2] {
        let [node, new_node] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let state = store_in(node.path(), self.entries);
        let backup = newest_first(&open(node.path()).data_dir.dirs().snapshots).unwrap().remove(0);
        let [region, zone, peer_address, grpc_address] = ["r", "z", "a:1", "a:2"].map(str::to_owned);
        let into = Restore {
            cluster_id: "test".into(),
            from_cluster: None,
            node_id: 1,
            own: Founder { region, zone, peer_address, grpc_address },
            data_dir: new_node.path().into(),
            min_version: 0,
        };
        restore(&verify(&backup).unwrap(), &into).unwrap();
        [open(new_node.path()).applied.state, state]
    }
}

fn text() -> String {
    "x".repeat(bounds::MAX_TEXT_BYTES)
}

fn name(number: usize) -> Name {
    format!("n{number:063}").parse().unwrap()
}

fn names(count: usize) -> Vec<Name> {
    (0..count).map(name).collect()
}

fn id(number: usize) -> String {
    format!("flag/{number:0width$}", width = bounds::MAX_OBJECT_ID_BYTES - 5)
}

fn facts() -> Facts {
    Facts::new(Origin::Objects, text())
}

fn pin(id: &str, pinned: Pinned) -> Pin {
    Pin {
        id: id.into(),
        cause: Cause::ByHand,
        pinned,
        version: 0,
        origin: Origin::Objects,
        is_emergency: true,
        by: "x".repeat(bounds::MAX_AUDIT_TEXT_BYTES),
        principal: "0123456789abcdef".into(),
        reason: "x".repeat(bounds::MAX_AUDIT_TEXT_BYTES),
        time_ms: 0,
        last_publisher: None,
        ends_with: None,
        was_off_at_source: false,
        stop: None,
        is_reminder: false,
    }
}

fn addition(at: &EnvironmentRef, first: u64, count: usize) -> (Mutation, Facts) {
    let added: BTreeSet<_> = (first..).take(count).collect();
    let list = IdListRef { environment: at.clone(), name: "x".repeat(128).parse().unwrap() };
    let change = IdListChange { added: IdHashes::of(&added), message: text(), ..IdListChange::default() };
    let pin = pin(&format!("list/{}", list.name.as_str()), Pinned::Ids { added, removed: BTreeSet::new() });
    (Mutation::ChangeIdList { list, change }, Facts { new_pins: vec![pin], ..facts() })
}

/// A release that stops and changes as many flags as it records, the largest schema, and the largest request.
fn fill_flags(history: &mut History, at: &EnvironmentRef) {
    let field = |number: usize| Field { path: vec![format!("{number:0120}")], was: Some([1; 16]) };
    let stop = |number| {
        let fields = (0..bounds::MAX_PINNED_FIELDS).map(field).collect();
        let stop = StopValue { value: Digest::of(b"1"), shown: text(), timeline: Default::default() };
        let pinned = Pinned::Object { was: vec![Some([1; 16]); 2], fields };
        Pin { cause: Cause::Off, stop: Some(stop), ..pin(&id(number), pinned) }
    };
    let changed = |number| ChangedId { id: id(number).into(), edit: ObjectEdit::Set };
    let changed: Vec<_> = (0..bounds::MAX_CHANGED_IDS).map(changed).collect();
    let all = Facts {
        changed: Some(ChangedIds::new(0, &changed)),
        new_pins: (0..MAX_ACTIONS).map(stop).collect(),
        undid: vec![text(); MAX_ACTIONS],
        schemas: vec![SchemaChange { id: id(0), text: Some("x".repeat(bounds::MAX_SCHEMA_BYTES)) }],
        ..facts()
    };
    history.publish(at, Some(all));

    let object = |bytes: usize| QueuedObject {
        id: id(MAX_ACTIONS).into(),
        digest: Some(Digest([2; 32])),
        change: ObjectChange::Put(vec![b'1'; bytes].into()),
    };
    let mut change = QueuedChange {
        ticket: RequestId([7; 16]),
        token: KeyHash([1; 32]),
        by: text(),
        principal: "0123456789abcdef".into(),
        objects: vec![object(0)],
        message: text(),
        overrides: Default::default(),
        time_ms: 0,
        is_paused: false,
        plan: Plan { approval: Approval::Wanted, ..Plan::default() },
        halt: None,
        basis: None,
    };
    change.objects = vec![object(MAX_QUEUED_CHANGE_BYTES - change.size_bytes())];
    history.amend(at, Amendment::Enqueue(Box::new(change)), None);
    let (number, _) = history.state.directory().queue(at).next().unwrap();
    history.amend(at, Amendment::Pending(PendingChange::Approve { number, principal: text() }), None);
}

/// The row of an environment holds three rollouts, each with the texts of many commands.
fn fill_rollouts(history: &mut History, at: &EnvironmentRef) {
    let regions = names(bounds::MAX_REGION_POINTERS);
    let stages = regions.chunks(regions.len() / bounds::MAX_STAGES).map(<[_]>::to_vec).collect();
    let required_checks = names(bounds::MAX_REQUIRED_CHECKS);
    let policy = Some(Policy { stages, bake_s: 1, required_checks, ..Policy::default() });
    history.publish(at, None);
    history.add(Mutation::SetRolloutPolicy { name: name(0), policy });
    history.add(Mutation::UseRolloutPolicy { environment: at.clone(), policy: Some(name(0)) });
    let last = bounds::MAX_STAGES as u32 + 1;
    for end in [Step::Abort, Step::Advance { stage: last }, Step::Pause { stage: last }] {
        history.publish(at, None);
        let version = history.state.directory().head(at);
        let loss = |region: &Name| {
            Step::Lost(Loss { version, region: region.clone(), key: u64::MAX, clients: 1, is_canary: false })
        };
        let advances = (1..last).map(|stage| Step::Advance { stage });
        let losses = regions.iter().take(bounds::MAX_LOSSES).map(loss);
        for step in advances.chain(losses).chain(Signal::ALL.map(Step::Verdict)).chain([end]) {
            history.add(Mutation::StepRollout { environment: at.clone(), version, step, reason: text() });
        }
    }
}

fn fill_credentials(history: &mut History, at: &EnvironmentRef) {
    let targets = (0..bounds::MAX_TARGETS_PER_KEY)
        .map(|it| format!("{it:0width$}", width = bounds::MAX_TARGET_NAME_BYTES));
    let targets = Some(Targets::new(targets).unwrap());
    for (hash, valid_for_ms) in [(KeyHash([1; 32]), None), (KeyHash([2; 32]), Some(1))] {
        history.add(Mutation::CreateKey {
            environment: at.clone(),
            hash,
            prefix: text(),
            label: text(),
            valid_for_ms,
            targets: targets.clone(),
            kind: KeyKind::Service,
            no_history: true,
            on_server: false,
        });
    }
    let quota = Some(QuotaOverride::new(1.0, 1).unwrap());
    history.add(Mutation::SetQuota { target: QuotaTarget::Key(KeyHash([2; 32]).id()), quota });
    history.add(Mutation::Tick);

    let mut scopes = Vec::new();
    for project in names(bounds::MAX_PROJECTS_PER_OPERATOR + 1).into_iter().skip(1) {
        scopes.push(format!("{project}/{}", name(0)));
        history.add(Mutation::CreateProject { project: project.clone() });
        history.add(Mutation::CreateEnvironment {
            environment: EnvironmentRef { project, environment: name(0) },
        });
    }
    let grant = Grant::parse(Role::Publisher, &scopes, true).unwrap();
    let Grant { role, projects, narrowing } = grant.clone();
    history.add(Mutation::CreateOperator {
        hash: KeyHash([3; 32]),
        prefix: "token".into(),
        name: "x".repeat(bounds::MAX_OPERATOR_NAME_CHARACTERS),
        role,
        projects,
        narrowing,
        valid_for_ms: None,
        ends_by_ms: None,
        is_extendable: false,
    });
    // The admin API takes 16 texts of 256 bytes in each list.
    let item = || "x".repeat(256);
    let people = Some(People { scopes: vec![item(); 16], consoles: vec![item(); 16] });
    let issuer = Issuer { url: item(), audience: item(), people, valid_for_ms: 1, contact: item() };
    history.add(Mutation::SetIssuer { name: name(0), issuer: Some(Box::new(issuer)) });
    let rule = Some(Rule { conditions: vec![Condition { claim: item(), pattern: item() }; 2], grant });
    history.add(Mutation::SetIssuerRule { issuer: name(0), name: name(0), rule });
}

fn fill_cluster(history: &mut History) {
    let regions = names(bounds::MAX_PLACEMENT_REGIONS);
    history.add(Mutation::SetPlacement { regions, repair_after_ms: None, expect_version: None });
    history.add(Mutation::Note { text: text() });
    for tokens in [0..1_000, 1_000..2_000] {
        history.add(Mutation::ListFirstTokens { listed: tokens.map(TokenPrefix).collect() });
    }
    // A refusal leaves the row that counts its repeats.
    history.try_write(Mutation::CreateProject { project: name(0) }, None);
}

/// The sizes of the additions to a list, which together reach the bound of its pin.
fn steps() -> impl Strategy<Value = Vec<usize>> {
    let size = prop_oneof![1..=bounds::MAX_PINNED_IDS, 5_000..20_000_usize];
    prop::collection::vec(size, 0..5).prop_map(|mut steps| {
        steps.push(bounds::MAX_HELD_IDS - steps.iter().sum::<usize>());
        // The log merges all earlier pins when it makes the next one.
        [steps, vec![bounds::MAX_PINNED_IDS]].concat()
    })
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 4, ..ProptestConfig::with_cases(2) })]

    /// A leader of 0.7.0 leaves the same rows at its state version.
    #[test]
    fn rows_at_their_bounds_are_backed_up_and_restored(steps in steps(), version in LIST_PINS_STATE_VERSION..=STATE) {
        let mut history = History::at(version);
        let [live, deleted, staged] = [0, 1, 2].map(|number| history.environment(number));
        for at in [&live, &deleted] {
            fill_flags(&mut history, at);
            history.add_ids(at, &steps);
        }
        fill_rollouts(&mut history, &staged);
        fill_credentials(&mut history, &live);
        fill_cluster(&mut history);
        history.add(Mutation::Delete { owner: (&deleted).into(), expect_version: None, is_forced: true, reason: text() });

        let [restored, state] = history.restored();
        for state in [&restored, &state] {
            let kinds: BTreeSet<_> = state.rows().filter_map(|(key, _)| kind(&RowKey::decode(&key).unwrap())).collect();
            prop_assert_eq!(kinds.len(), KINDS, "{:?}", kinds);
        }
        let pins = |state: &State| state.directory().pins(&live).map(|(_, pin)| pin.clone()).collect::<Vec<_>>();
        let is_full = |pin: &Pin| matches!(&pin.pinned, Pinned::Ids { added, .. } if added.len() == bounds::MAX_HELD_IDS);
        prop_assert!(pins(&restored) == pins(&state) && pins(&state).iter().any(|pin| is_full(pin)));
    }

    #[test]
    fn first_large_row_needs_its_state_version(sizes in prop::collection::vec(1..3_000_usize, 30)) {
        let mut history = History::at(LIST_PINS_STATE_VERSION);
        let at = history.environment(0);
        let mut ids = 0;
        for count in sizes.into_iter().chain([10_000]) {
            ids += count;
            let (_, facts) = addition(&at, 0, count);
            if history.state.directory().state_version_of_rows(&at, &facts) == LARGE_ROWS_STATE_VERSION {
                break;
            }
            history.add_ids(&at, &[count]);
            prop_assert!(history.state.rows().all(|(key, row)| key.len() + row.len() <= MAX_SMALL_ROW_BYTES));
        }
        prop_assert!(ids > 7_000, "{} ids need no new state version", ids);
    }
}
