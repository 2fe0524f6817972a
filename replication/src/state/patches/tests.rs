#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;

use meridian_model::command::Amendment;
use meridian_model::deletion::Owner;
use meridian_model::{Command, Mutation};
use proptest::prelude::*;

use super::*;
use crate::state::applied::AppliedState;
use crate::state::documents::missing;
use crate::storage::snapshot::{SnapshotDir, SnapshotFile};
use crate::types::{LeaderId, LogId};

/// A state with its newest snapshot, and the documents that a log after it would have.
struct Member {
    applied: AppliedState,
    snapshot: Option<SnapshotFile>,
    logged: BTreeMap<Digest, Bytes>,
    /// Each document that was ever published.
    published: BTreeMap<Digest, Bytes>,
    dir: tempfile::TempDir,
}

fn at(environment: usize) -> EnvironmentRef {
    EnvironmentRef::parse("shop", &format!("e{environment}")).unwrap()
}

fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    fastrand::Rng::with_seed(seed).fill(&mut noise);
    noise
}

/// Two documents of one family differ in a few bytes.
fn document(family: u64, edit: u16) -> Vec<u8> {
    let mut document = noise(family, 3_000);
    document.splice(1_000..1_000, edit.to_string().bytes());
    document
}

impl Member {
    fn new(state_version: u32) -> Self {
        let mut member = Self {
            applied: AppliedState::default(),
            snapshot: None,
            logged: BTreeMap::new(),
            published: BTreeMap::new(),
            dir: tempfile::tempdir().unwrap(),
        };
        member.apply(Mutation::RaiseStateVersion { version: state_version });
        member.apply(Mutation::CreateProject { project: at(0).project });
        member
    }

    fn apply(&mut self, mutation: Mutation) {
        let index = self.applied.next_index();
        self.applied.last = Some(LogId { leader_id: LeaderId { term: 1, node_id: 1 }, index });
        let changes = self.applied.state.apply(Command::by_cluster("test", mutation, index)).changes;
        self.logged.extend(changes.new_documents.iter().map(|new| (new.digest, wire::encode_document(new))));
    }

    fn publish(&mut self, environment: usize, plain: Vec<u8>) {
        let plain = Bytes::from(plain);
        let document = Document::seal(Format::Json, plain.clone());
        self.published.insert(document.digest, plain);
        self.release(environment, document);
    }

    fn release(&mut self, environment: usize, document: Document) {
        if self.applied.state.directory().environment(&at(environment)).is_none() {
            self.apply(Mutation::CreateEnvironment { environment: at(environment) });
        }
        self.apply(Mutation::Publish {
            environment: at(environment),
            document,
            expect_version: None,
            message: String::new(),
            keep_format: false,
            pace: Default::default(),
            overrides: Default::default(),
            settled: None,
        });
    }

    fn read(&self, digest: &Digest) -> Result<Stored, Error> {
        match self.logged.get(digest) {
            Some(logged) => Ok(Stored::whole(logged.clone())),
            None => self.snapshot.as_ref().unwrap().document(digest)?.ok_or_else(|| missing(digest)),
        }
    }

    /// Returns the number of documents that it has read.
    fn write_snapshot(&mut self) -> usize {
        self.apply(Mutation::Tick);
        let reads = std::cell::Cell::new(0);
        let read = |digest: &Digest| {
            reads.set(reads.get() + 1);
            self.read(digest)
        };
        let file =
            self.applied.save(&SnapshotDir::at(self.dir.path(), "test"), self.dir.path(), read).unwrap();
        assert!(AppliedState::load(&file).unwrap().state.tally() == self.applied.state.tally());
        self.snapshot = Some(file);
        self.logged.clear();
        reads.get()
    }

    fn assert_releases(&self) {
        let source =
            Source { path: self.dir.path(), read: &|digest| self.read(digest), last: &Default::default() };
        for History { rows, at, environment } in histories(self.applied.state.directory()) {
            for release in rows.releases(at, 0..Version::MAX) {
                let stored = self.read(&release.digest).unwrap();
                let is_patch = matches!(stored.form, Form::Patch { .. });
                assert!(!(is_patch && is_served(environment, release.version)), "{at} serves a patch");
                let encoded = source.whole(&release.digest, release.format, stored).unwrap();
                assert!(
                    wire::decode_document(encoded).unwrap().open().unwrap()
                        == self.published[&release.digest]
                );
            }
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// Few families and edits, so that environments share documents.
    Publish {
        family: u64,
        edit: u16,
    },
    Rollback {
        to_version: Version,
    },
    Keep(u32),
    Delete,
    Undelete,
    Purge,
    FinishUpgrade,
    Snapshot,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        12 => (prop_oneof![8 => Just(0), 1 => 1..3_u64], 0..30_u16).prop_map(|(family, edit)| Step::Publish { family, edit }),
        3 => (1..12_u64).prop_map(|to_version| Step::Rollback { to_version }),
        1 => (2..8_u32).prop_map(Step::Keep),
        1 => prop_oneof![Just(Step::Delete), Just(Step::Undelete), Just(Step::Purge)],
        1 => Just(Step::FinishUpgrade),
        3 => Just(Step::Snapshot),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_kept_release_has_its_bytes_after_each_snapshot(steps in prop::collection::vec((0..3_usize, step()), 1..90)) {
        let mut member = Member::new(5);
        for (place, step) in steps.into_iter().chain([(0, Step::FinishUpgrade), (0, Step::Snapshot)]) {
            let environment = at(place);
            let owner = Owner::parse("shop", environment.environment.as_str()).unwrap();
            let reason = String::new();
            match step {
                Step::Publish { family, edit } => member.publish(place, document(family, edit)),
                Step::Rollback { to_version } => member.apply(Mutation::Rollback {
                    environment,
                    to_version,
                    expect_version: None,
                    message: reason,
                    overrides: Default::default(),
                    kept: None,
                }),
                Step::Keep(count) => {
                    member.apply(Mutation::Amend { environment, amendment: Amendment::SetKeptReleases(count), reason });
                }
                Step::Delete => member.apply(Mutation::Delete { owner, expect_version: None, is_forced: true, reason }),
                Step::Undelete => member.apply(Mutation::Undelete { owner }),
                Step::Purge => member.apply(Mutation::Purge { owner }),
                Step::FinishUpgrade => member.apply(Mutation::RaiseStateVersion { version: 6 }),
                Step::Snapshot => {
                    member.write_snapshot();
                    member.assert_releases();
                }
            }
        }
    }
}

#[test]
fn snapshot_makes_only_the_patches_that_are_new() {
    let mut member = Member::new(6);
    for edit in 0..50 {
        member.publish(0, document(0, edit));
        member.publish(1, document(edit.into(), 99));
    }
    member.write_snapshot();
    let file = member.snapshot.clone().unwrap();
    assert!(file.documents_bytes() < 53 * 3_100, "one history is patches, and the other is whole");

    member.publish(0, document(0, 50));
    assert_eq!(member.write_snapshot(), 102, "it reads each document once, and the base of the new patch");
    member.assert_releases();
}

#[test]
fn chain_is_cut_at_fixed_versions() {
    let mut member = Member::new(6);
    // Only the size in the release counts for the plan.
    let size_bytes = MAX_CHAIN_BYTES / 5;
    for version in 1..=10 {
        member.release(0, Document { size_bytes, ..Document::seal(Format::Json, vec![version].into()) });
    }
    let plan = plan(member.applied.state.directory());
    let whole = (1..=10).rev().zip(plan).filter(|(_, planned)| planned.base.is_none());
    assert_eq!(whole.map(|(version, _)| version).collect::<Vec<_>>(), [10, 8, 4]);
}

#[test]
fn patch_that_makes_other_bytes_is_damage() {
    let [base, wanted, other] = [1, 2, 3].map(|edit| Document::seal(Format::Json, document(0, edit).into()));
    let frame = patch::make(&base.open().unwrap(), &other.open().unwrap()).unwrap();
    for frame in [frame.clone(), frame.slice(..frame.len() - 1)] {
        let read = |digest: &Digest| {
            if *digest == base.digest {
                Ok(Stored::whole(wire::encode_document(&base)))
            } else {
                Ok(Stored { form: Form::Patch { base: base.digest }, bytes: frame.clone() })
            }
        };
        let source = Source { path: Path::new("snapshot"), read: &read, last: &LastRebuilt::default() };
        assert!(source.plain(&wanted.digest).unwrap_err().is_damage());
    }
}
