#![allow(clippy::unwrap_used)]
use std::collections::HashMap;
use std::fs;
use std::net::TcpListener;

use meridian_model::credential::Role;
use meridian_model::{
    Digest, Document, EnvironmentRef, Format, KeyHash, Mutation, QuotaOverride, QuotaTarget, RequestId, patch,
};
use meridian_testing::DEADLINE;
use tempfile::TempDir;
use tokio::time::timeout;

use super::*;
use crate::handle::Handle;
use crate::options::Options;
use crate::reads::catalog::Served;

/// A cluster of one node.
struct Member {
    handle: Handle,
    requests: std::sync::atomic::AtomicU8,
    _data_dir: TempDir,
}

impl Member {
    async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let data_dir = tempfile::tempdir().unwrap();
        let options = Options::lone(&listener, data_dir.path());
        let handle = crate::start(options, listener).unwrap();
        let leads = async {
            while handle.leader() != Some(1) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        timeout(DEADLINE, leads).await.unwrap();
        Self { handle, requests: 0.into(), _data_dir: data_dir }
    }

    async fn apply(&self, mutation: Mutation) -> u64 {
        let id = RequestId([self.requests.fetch_add(1, std::sync::atomic::Ordering::Relaxed); 16]);
        let applied =
            self.handle.propose(id, "ann".to_owned(), String::new(), mutation, DEADLINE).await.unwrap();
        assert!(!matches!(applied.outcome, meridian_model::Outcome::Refused(_)), "{:?}", applied.outcome);
        applied.revision
    }
}

/// Opens a new stream from `upstream` to an edge.
fn follow(upstream: &(impl Replica + Clone + 'static), receiver: &mut Receiver) -> Sender {
    let request = receiver.begin();
    let scope = Scope { region: request.region.parse().unwrap(), projects: Vec::new() };
    let held = request.held.as_chunks::<32>().0.iter().copied().map(Digest).collect();
    Sender::new(Arc::new(upstream.clone()), "test", scope, held, Some(Box::new(patcher)))
}

fn patcher(old: Arc<Served>, new: Arc<Served>) -> BoxFuture<'static, Option<bytes::Bytes>> {
    let frame = patch::make(&old.document.open().unwrap(), &new.document.open().unwrap());
    Box::pin(std::future::ready(frame.ok()))
}

fn at(environment: &str) -> EnvironmentRef {
    EnvironmentRef::parse("shop", environment).unwrap()
}

async fn open_in(dir: &Path, region: &str) -> Result<(EdgeReplica, Receiver), StartError> {
    let no_proofs: ProofSource = Box::new(|_| Box::pin(async { Err(BarrierError::NoLeader) }));
    open(dir, &"test".parse().unwrap(), &region.parse().unwrap(), no_proofs).await
}

async fn opened(dir: &Path) -> (EdgeReplica, Receiver) {
    open_in(dir, "us-east").await.unwrap()
}

/// Applies messages until this revision is served, and returns the number of documents in them.
async fn catch_up(sender: &mut Sender, receiver: &mut Receiver, revision: u64) -> usize {
    let mut documents = 0;
    loop {
        let message = timeout(DEADLINE, sender.next()).await.unwrap().unwrap();
        documents += message.documents.len();
        if let Taken::Shown(shown) = receiver.take(message).await.unwrap()
            && shown >= revision
        {
            return documents;
        }
    }
}

fn assert_same(expected: &View, found: &View) {
    let differs: Vec<_> = expected.difference(found).iter().map(|key| RowKey::decode(key).unwrap()).collect();
    assert!(differs.is_empty(), "{differs:?}");
    let served = |view: &View| -> HashMap<_, _> {
        let served = view.served.iter();
        served.map(|(at, served)| (at.clone(), (served.release.clone(), served.document.clone()))).collect()
    };
    assert_eq!(served(expected), served(found));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chained_edges_get_patches_and_refuse_one_without_its_base() {
    let member = Member::start().await;
    member.apply(Mutation::CreateProject { project: at("live").project }).await;
    member.apply(Mutation::CreateEnvironment { environment: at("live") }).await;
    let noise: String = std::iter::repeat_with(fastrand::alphanumeric).take(100_000).collect();
    let revision = member.apply(publish("live", &noise)).await;
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (first, mut to_first) = opened(dirs[0].path()).await;
    let (second, mut to_second) = opened(dirs[1].path()).await;
    let mut from_member = follow(&member.handle, &mut to_first);
    catch_up(&mut from_member, &mut to_first, revision).await;
    let mut from_first = follow(&first, &mut to_second);
    catch_up(&mut from_first, &mut to_second, revision).await;

    member.apply(publish("live", &format!("{noise}!"))).await;
    let mut patched = FollowResponse::default();
    for (sender, receiver) in [(&mut from_member, &mut to_first), (&mut from_first, &mut to_second)] {
        loop {
            patched = timeout(DEADLINE, sender.next()).await.unwrap().unwrap();
            receiver.take(patched.clone()).await.unwrap();
            if let [document] = &patched.documents[..] {
                break assert!(document.len() < 200, "{}", document.len());
            }
        }
    }
    assert_same(&member.handle.catalog().view(), &second.catalog().view());
    let refused = to_second.take(patched).await.unwrap_err().to_string();
    assert!(refused.contains("which is not here"), "{refused}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chained_edges_match_member() {
    let member = Member::start().await;
    let project = || "shop".parse().unwrap();
    member.apply(Mutation::CreateProject { project: project() }).await;
    for environment in ["live", "test"] {
        member.apply(Mutation::CreateEnvironment { environment: at(environment) }).await;
    }
    member.apply(publish("live", &"long ".repeat(100_000))).await;
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let [(first, mut to_first), (second, mut to_second)] =
        [opened(dirs[0].path()).await, opened(dirs[1].path()).await];
    assert!(matches!(first.readiness(), Readiness::NotReady(NotReady::NoCopy { .. })));
    let mut from_member = follow(&member.handle, &mut to_first);
    let mut from_first = follow(&first, &mut to_second);

    let hash = KeyHash::of("secret-of-live");
    let key = Mutation::CreateKey {
        environment: at("live"),
        hash,
        prefix: "secret".to_owned(),
        label: String::new(),
        targets: None,
        kind: meridian_model::KeyKind::Service,
        no_history: false,
        on_server: false,
        valid_for_ms: None,
    };
    let operator = Mutation::CreateOperator {
        hash: KeyHash::of("token"),
        prefix: "token".to_owned(),
        name: "ann".to_owned(),
        role: Role::Reader,
        projects: vec![project()],
        narrowing: Default::default(),
        valid_for_ms: None,
        ends_by_ms: None,
        is_extendable: false,
    };
    let quota = Some(QuotaOverride { requests_per_1000_s: 7_000, burst: 9 });
    let rollback = Mutation::Rollback {
        environment: at("live"),
        to_version: 1,
        expect_version: None,
        message: String::new(),
        overrides: Default::default(),
        kept: None,
    };
    let elsewhere = vec!["eu-west".parse().unwrap()];
    for (mutation, documents) in [
        (key, 1),
        (operator, 0),
        (Mutation::SetQuota { target: QuotaTarget::Project(project()), quota }, 0),
        (publish("live", "{}"), 1),
        (publish("test", "{}"), 1),
        (rollback, 1),
        // A pointer move in another region sends no document.
        (Mutation::MovePointer { environment: at("live"), version: 2, regions: elsewhere }, 0),
        (Mutation::RevokeKey { id: hash.id() }, 0),
        (Mutation::RevokeOperator { id: KeyHash::of("token").id() }, 0),
    ] {
        let shown = format!("{mutation:?}");
        let mut subscription = second.catalog().subscribe(&at("live"), ());
        let wakes = matches!(mutation, Mutation::RevokeKey { .. } | Mutation::RevokeOperator { .. });
        let revision = member.apply(mutation).await;
        assert_eq!(catch_up(&mut from_member, &mut to_first, revision).await, documents, "{shown}");
        catch_up(&mut from_first, &mut to_second, revision).await;
        let expected = member.handle.catalog().view();
        assert_same(&expected, &first.catalog().view());
        assert_same(&expected, &second.catalog().view());
        assert_eq!(second.readiness(), Readiness::Ready);
        if wakes {
            timeout(DEADLINE, subscription.changed()).await.expect("readers of a revoked key are woken");
        }
    }

    // An edge of that region gets its document from the member's disk.
    let dir = tempfile::tempdir().unwrap();
    let (far, mut to_far) = open_in(dir.path(), "eu-west").await.unwrap();
    let mut sender = follow(&member.handle, &mut to_far);
    catch_up(&mut sender, &mut to_far, 1).await;
    let version = |edge: &EdgeReplica| edge.catalog().view().served(&at("live")).unwrap().release.version;
    assert_eq!((version(&first), version(&far)), (3, 2));

    // A new stream omits the documents that the edge has.
    let mut again = follow(&member.handle, &mut to_first);
    assert_eq!(catch_up(&mut again, &mut to_first, 1).await, 0);
    assert_same(&member.handle.catalog().view(), &first.catalog().view());
    member.handle.stop().await;
}

#[tokio::test]
async fn edge_ahead_of_its_upstream_is_not_fresh() {
    for (revision, is_fresh) in [(89, false), (90, true)] {
        let dir = tempfile::tempdir().unwrap();
        let proof = crate::Proof { revision, staleness: Duration::ZERO, leader_clock_ms: 0 };
        let proofs: ProofSource = Box::new(move |_| Box::pin(async move { Ok(proof) }));
        let name = "test".parse().unwrap();
        let (edge, _) = open(dir.path(), &name, &name, proofs).await.unwrap();
        edge.catalog().replace(View { revision: 90, ..View::default() });
        assert_eq!((edge.barrier(DEADLINE).await.is_ok(), edge.staleness().is_some()), (is_fresh, is_fresh));
    }
}

/// The upstream's revision rises while its version jumps at random, as by restores and publishes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chained_edges_keep_a_lost_version_until_a_newer_one_or_a_deletion() {
    let member = Member::start().await;
    member.apply(Mutation::CreateProject { project: at("live").project }).await;
    // The first view lacks the environment, and the second one has no release.
    let mut views = vec![Arc::new(View::default())];
    let publishes = (1..=4).map(|number: u8| publish("live", &number.to_string()));
    for mutation in [Mutation::CreateEnvironment { environment: at("live") }].into_iter().chain(publishes) {
        member.apply(mutation).await;
        views.push(member.handle.catalog().view());
    }
    member.handle.stop().await;

    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let (upstream, _) = opened(dirs[0].path()).await;
    let mut random = fastrand::Rng::with_seed(1);
    let mut expected = 0;
    for start in 0..10 {
        let (first, mut to_first) = opened(dirs[1].path()).await;
        let (second, mut to_second) = opened(dirs[2].path()).await;
        assert_same(&views[expected], &first.catalog().view());
        let mut from_upstream = follow(&upstream, &mut to_first);
        let mut from_first = follow(&first, &mut to_second);
        for revision in (1..=6).map(|step| 6 * start + step) {
            let told = random.usize(..views.len());
            expected = if told == 0 { 0 } else { expected.max(told) };
            let view = View { revision, ..View::clone(&views[told]) };
            let changed = upstream.catalog().view().difference(&view);
            upstream.catalog().publish(view, [], changed.iter().map(Vec::as_slice));
            if random.bool() {
                from_upstream = follow(&upstream, &mut to_first);
            }
            catch_up(&mut from_upstream, &mut to_first, revision).await;
            catch_up(&mut from_first, &mut to_second, revision).await;
            assert_same(&views[expected], &first.catalog().view());
            assert_same(&views[expected], &second.catalog().view());
        }
    }
}

fn publish(environment: &str, text: &str) -> Mutation {
    let document = Document::seal(Format::Json, text.to_owned().into());
    Mutation::Publish {
        environment: at(environment),
        document,
        expect_version: None,
        message: String::new(),
        keep_format: false,
        settled: None,
        pace: Default::default(),
        overrides: Default::default(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edge_restart_never_serves_older_state() {
    let member = Member::start().await;
    member.apply(Mutation::CreateProject { project: "shop".parse().unwrap() }).await;
    member.apply(Mutation::CreateEnvironment { environment: at("live") }).await;
    let before = member.handle.catalog().view();
    let dir = tempfile::tempdir().unwrap();
    let (edge, mut receiver) = opened(dir.path()).await;
    let mut sender = follow(&member.handle, &mut receiver);
    for number in 1..=5 {
        let revision = member.apply(publish("live", &number.to_string())).await;
        catch_up(&mut sender, &mut receiver, revision).await;
    }
    let shown = edge.catalog().view();
    let refused = open_in(dir.path(), "us-east").await;
    assert!(refused.unwrap_err().to_string().contains("in use by another process"));
    drop((edge, receiver));

    let version = |edge: &EdgeReplica| edge.catalog().view().served(&at("live")).map(|it| it.release.version);
    let (edge, mut receiver) = opened(dir.path()).await;
    assert_same(&shown, &edge.catalog().view());
    assert_eq!((edge.readiness(), edge.staleness()), (Readiness::Ready, None));

    // The state of a lagging upstream is not served until it has caught up.
    let other_dir = tempfile::tempdir().unwrap();
    let (behind, _) = opened(other_dir.path()).await;
    behind.catalog().replace((*before).clone());
    let mut from_behind = follow(&behind, &mut receiver);
    let taken = receiver.take(from_behind.next().await.unwrap()).await.unwrap();
    assert!(matches!(taken, Taken::Behind { .. }), "{taken:?}");
    assert_eq!(version(&edge), Some(5));
    member.apply(publish("live", "6")).await;
    let newest = member.handle.catalog().view();
    behind.catalog().publish((*newest).clone(), [], [&*RowKey::Environment(at("live")).encode()]);
    catch_up(&mut from_behind, &mut receiver, newest.revision).await;
    assert_same(&newest, &edge.catalog().view());
    drop((edge, receiver));

    // A file that a power loss cut anywhere yields a complete state, or none.
    let path = dir.path().join("relayed");
    let whole = fs::read(&path).unwrap();
    let mut versions = Vec::new();
    for length in (0..=whole.len()).step_by(97).chain([whole.len() - 1, whole.len()]) {
        fs::write(&path, &whole[..length]).unwrap();
        let (edge, _) = opened(dir.path()).await;
        versions.push(version(&edge));
    }
    assert!(versions.is_sorted() && versions.first() == Some(&None) && versions.last() == Some(&Some(6)));
    assert!(versions.contains(&Some(3)), "{versions:?}");

    // Damage in the middle discards the file, because readers may have seen later states.
    let mut damaged = whole.clone();
    damaged[whole.len() / 3] ^= 1;
    fs::write(&path, &damaged).unwrap();
    let (edge, _) = opened(dir.path()).await;
    assert_eq!(version(&edge), None);
    assert!(path.with_extension("damaged").exists());
    member.handle.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn secret_imported_with_other_targets_replaces_its_key_in_one_change() {
    let (member, dir, hash) = (Member::start().await, tempfile::tempdir().unwrap(), KeyHash::of("secret"));
    member.apply(Mutation::CreateProject { project: "shop".parse().unwrap() }).await;
    member.apply(Mutation::CreateEnvironment { environment: at("live") }).await;
    let (edge, mut receiver) = opened(dir.path()).await;
    let mut sender = follow(&member.handle, &mut receiver);
    for targets in [None, meridian_model::Targets::new(["web"]).ok(), None] {
        let (environment, prefix, label) = (at("live"), String::new(), String::new());
        let key = Mutation::CreateKey {
            environment,
            hash,
            prefix,
            label,
            valid_for_ms: None,
            targets: targets.clone(),
            kind: meridian_model::KeyKind::Service,
            no_history: false,
            on_server: false,
        };
        catch_up(&mut sender, &mut receiver, member.apply(key).await).await;
        assert_eq!(edge.catalog().view().directory.key(&hash).unwrap().targets, targets);
        member.apply(Mutation::RevokeKey { id: hash.id() }).await;
    }
    member.handle.stop().await;
}
