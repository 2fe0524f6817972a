//! Recovery after the loss of most voters, and restore from a backup.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::{Path, PathBuf};

use meridian_model::EnvironmentRef;
use meridian_replication::offline::recovery::{
    IneligibleError, Inspection, Restore, Stopped, Verdict, judge, restore, verify,
};
use meridian_replication::{Founder, Options, ReadError, Readiness};
use tempfile::TempDir;

use crate::support::{Cluster, TOKEN};

async fn with_shop(size: u64) -> (Cluster, EnvironmentRef) {
    let cluster = Cluster::started(size).await;
    let at = EnvironmentRef::parse("shop", "live").unwrap();
    cluster.create(&at).await;
    (cluster, at)
}

/// Inspects a stopped node, by way of the JSON that operators pass on.
async fn inspect(dir: &Path) -> Inspection {
    on_disk(dir, |stopped| {
        let text = serde_json::to_string(stopped.inspection()).unwrap();
        serde_json::from_str(&text).unwrap()
    })
    .await
}

/// Work on a stopped node blocks, and has no runtime around it.
async fn on_disk<T: Send + 'static>(dir: &Path, work: impl FnOnce(Stopped) -> T + Send + 'static) -> T {
    let dir = dir.to_owned();
    tokio::task::spawn_blocking(move || work(Stopped::open(&dir).unwrap())).await.unwrap()
}

async fn recover(dir: &Path, verdict: Verdict) {
    on_disk(dir, move |stopped| stopped.recover(&verdict, 0).unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_recovers_from_the_newest_survivor() {
    let (mut cluster, at) = with_shop(5).await;
    cluster.publish(&at, "1").await;
    for id in 1..=5 {
        cluster.served(id, &at, "1").await;
    }
    // Node 2 misses what the others agree on.
    cluster.stop(2).await;
    cluster.publish(&at, "2").await;
    cluster.served(1, &at, "2").await;
    cluster.stop_all().await;

    // Nodes 3, 4 and 5 are lost.
    let (first, second) = (inspect(cluster.disk(1)).await, inspect(cluster.disk(2)).await);
    assert!(first.last > second.last);
    assert_eq!(first.voter_sets, [[1, 2, 3, 4, 5]]);
    assert_eq!((first.heads[0].environment.as_str(), first.heads[0].version), ("shop/live", 2));
    let refused = judge(&second, std::slice::from_ref(&first)).unwrap_err();
    assert!(matches!(refused, IneligibleError::NotFurthest { furthest: 1, .. }), "{refused}");
    let verdict = judge(&first, &[second]).unwrap();
    assert_eq!(verdict.given_up, [3, 4, 5]);
    recover(cluster.disk(1), verdict.clone()).await;

    // Repeated, as after a crash at the very end.
    let again = inspect(cluster.disk(1)).await;
    assert_eq!(judge(&again, &[]).unwrap_err(), IneligibleError::Alone(1));
    assert_ne!(again.incarnation, first.incarnation);

    cluster.start(1).await;
    cluster.served(1, &at, "2").await;
    cluster.publish(&at, "3").await;
    cluster.served(1, &at, "3").await;
    let view = cluster.up[&1].catalog().view();
    let lost_ms = first.heads[0].time_ms;
    assert!(view.directory.environment(&at).unwrap().head > lost_ms && view.revision > lost_ms);
    let journal: Vec<String> = view.directory.fleet().events().map(|(_, event)| event.text.clone()).collect();
    assert!(journal.iter().any(|text| text.contains("recovered from node 1 alone")), "{journal:?}");
    for id in 2..=5 {
        assert!(view.directory.fleet().retired_at_ms(id).is_some(), "node {id} may come back");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_interrupted_recovery_is_repeated() {
    let (mut cluster, at) = with_shop(3).await;
    cluster.publish(&at, "1").await;
    cluster.served(1, &at, "1").await;
    cluster.stop_all().await;
    let before = inspect(cluster.disk(1)).await;
    let verdict = judge(&before, &[]).unwrap();
    // As if it had ended before the log was written: the vote and the identity are new.
    let saved = TempDir::new().unwrap();
    copy(&cluster.disk(1).join("group-1"), &saved.path().join("group-1"));
    recover(cluster.disk(1), verdict.clone()).await;
    fs::remove_dir_all(cluster.disk(1).join("group-1")).unwrap();
    copy(&saved.path().join("group-1"), &cluster.disk(1).join("group-1"));

    let half = inspect(cluster.disk(1)).await;
    assert_ne!(half.incarnation, before.incarnation);
    assert_eq!(judge(&half, &[]).unwrap(), verdict);
    recover(cluster.disk(1), verdict).await;
    cluster.start(1).await;
    cluster.publish(&at, "2").await;
    cluster.served(1, &at, "2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_interrupted_after_its_snapshot_is_finished_by_a_start() {
    let (mut cluster, at) = with_shop(3).await;
    cluster.publish(&at, "1").await;
    cluster.served(1, &at, "1").await;
    cluster.stop_all().await;
    let verdict = judge(&inspect(cluster.disk(1)).await, &[]).unwrap();
    let (log, saved) = (cluster.disk(1).join("group-1/log"), TempDir::new().unwrap());
    // A directory in place of the new identity file ends the first attempt after its vote.
    let obstacle = cluster.disk(1).join("identity.tmp");
    fs::create_dir(&obstacle).unwrap();
    let first = verdict.clone();
    on_disk(cluster.disk(1), move |stopped| stopped.recover(&first, 0).unwrap_err()).await;
    fs::remove_dir(obstacle).unwrap();
    copy(&log, saved.path());
    recover(cluster.disk(1), verdict).await;
    fs::remove_dir_all(&log).unwrap();
    copy(saved.path(), &log);

    cluster.start(1).await;
    cluster.served(1, &at, "1").await;
    cluster.publish(&at, "2").await;
    cluster.served(1, &at, "2").await;
}

/// The worst rehearsal: the copy runs at the address of its original.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovered_copy_and_restored_backup_retire_no_node() {
    let (mut cluster, at) = with_shop(3).await;
    cluster.ready(3).await;
    cluster.stop(3).await;
    let copied = TempDir::new().unwrap();
    copy(cluster.disk(3), copied.path());
    recover(copied.path(), judge(&inspect(copied.path()).await, &[]).unwrap()).await;
    let backed_up = TempDir::new().unwrap();
    let backup = cluster.up[&1].export().await.unwrap().path;
    restored(backup, into(backed_up.path(), 3, cluster.founders[&3].clone())).await.unwrap();

    cluster.start(3).await;
    cluster.publish(&at, "1").await;
    cluster.served(3, &at, "1").await;
    // Only a restart shows that the others have heard from node 3 since this publish.
    let hear = |cluster: &Cluster| [1, 2].map(|id| cluster.up[&id].hears_all_members());
    cluster.stop(3).await;
    cluster.until("node 3 is missed", async || hear(&cluster) == [false; 2]).await;
    cluster.start(3).await;
    cluster.until("node 3 is heard", async || hear(&cluster) == [true; 2]).await;

    for (rehearsal, objection) in [(&copied, "an older copy"), (&backed_up, "no recovery")] {
        cluster.stop(3).await;
        cluster.start_with(Options { data_dir: rehearsal.path().to_owned(), ..cluster.options(3) }).await;
        let objects = |cluster: &Cluster, id| {
            cluster.up[&id].status().rivals.iter().any(|it| it.objection.contains(objection))
        };
        cluster.until(objection, async || objects(&cluster, 1)).await;
        cluster.stop(2).await;
        cluster.start(2).await;
        cluster.until("a restarted node objects too", async || objects(&cluster, 2)).await;
    }
    cluster.stop(3).await;
    cluster.start(3).await;
    cluster.publish(&at, "2").await;
    cluster.served(3, &at, "2").await;
    cluster.until("the report ends", async || cluster.up[&1].status().rivals.is_empty()).await;
}

/// The owners of all files in a directory.
fn owners(dir: &Path) -> BTreeSet<u32> {
    let mut users = BTreeSet::from([fs::symlink_metadata(dir).unwrap().uid()]);
    if dir.is_dir() {
        fs::read_dir(dir).unwrap().for_each(|entry| users.extend(owners(&entry.unwrap().path())));
    }
    users
}

/// Gives a directory and all in it to a user.
fn give(dir: &Path, user: u32) {
    chown(dir, Some(user), Some(user)).unwrap();
    if dir.is_dir() {
        fs::read_dir(dir).unwrap().for_each(|entry| give(&entry.unwrap().path(), user));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn files_written_by_root_go_to_the_data_owner() {
    if !rustix::process::geteuid().is_root() {
        return meridian_testing::skip("only root can write what belongs to another user");
    }
    const SERVICE: u32 = 65_534;
    let (mut cluster, _) = with_shop(3).await;
    cluster.stop_all().await;
    give(cluster.disk(1), SERVICE);
    let verdict = judge(&inspect(cluster.disk(1)).await, &[]).unwrap();
    assert_eq!(owners(cluster.disk(1)), BTreeSet::from([SERVICE]), "after an inspection");
    recover(cluster.disk(1), verdict).await;
    assert_eq!(owners(cluster.disk(1)), BTreeSet::from([SERVICE]), "after a recovery");

    let (_dir, backup, _) = backup().await;
    let identity = TempDir::new().unwrap();
    let empty = identity.path().join("empty");
    fs::create_dir(&empty).unwrap();
    give(identity.path(), SERVICE);
    for data_dir in [empty, identity.path().join("new")] {
        let plan = into(&data_dir, 1, cluster.founders[&1].clone());
        restored(backup.clone(), plan).await.unwrap();
        assert_eq!(owners(&data_dir), BTreeSet::from([SERVICE]), "{}", data_dir.display());
    }
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, target) = (entry.as_ref().unwrap().path(), to.join(entry.unwrap().file_name()));
        if path.is_dir() { copy(&path, &target) } else { assert!(fs::copy(path, target).is_ok()) }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn inspection_refuses_running_node_and_empty_dir() {
    let (mut cluster, _) = with_shop(1).await;
    let running = cluster.disk(1).to_owned();
    let refused = tokio::task::spawn_blocking(move || Stopped::open(&running).unwrap_err().to_string());
    assert!(refused.await.unwrap().contains("in use by another process"));
    cluster.stop(1).await;

    let empty = TempDir::new().unwrap();
    let refused = Stopped::open(empty.path()).unwrap_err().to_string();
    assert!(refused.contains("holds no node's data"), "{refused}");
    assert_eq!(fs::read_dir(empty.path()).unwrap().count(), 0);
}

/// A backup of a cluster of one, with what it served last.
async fn backup() -> (TempDir, PathBuf, EnvironmentRef) {
    let (mut cluster, at) = with_shop(1).await;
    for text in ["1", "2"] {
        cluster.publish(&at, text).await;
    }
    let (export, second) = tokio::join!(cluster.up[&1].export(), cluster.up[&1].export());
    let export = export.unwrap();
    assert!(matches!(second, Err(ReadError::Busy)), "one at a time: {second:?}");
    assert!(export.revision > 0);
    let dir = TempDir::new().unwrap();
    let path = dir.path().join("backup");
    let copied = std::io::copy(&mut &export.file, &mut fs::File::create(&path).unwrap()).unwrap();
    assert_eq!(copied, export.size_bytes);
    cluster.stop(1).await;
    (dir, path, at)
}

fn into(data_dir: &Path, node_id: u64, own: Founder) -> Restore {
    Restore {
        cluster_id: "test".to_owned(),
        from_cluster: None,
        node_id,
        own,
        data_dir: data_dir.to_owned(),
        min_version: 0,
    }
}

async fn restored(path: PathBuf, plan: Restore) -> Result<(), String> {
    let done = tokio::task::spawn_blocking(move || {
        verify(&path)
            .and_then(|archive| restore(&archive, &plan))
            .map(drop)
            .map_err(|error| error.to_string())
    });
    done.await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restored_backup_starts_a_cluster() {
    let (_dir, path, at) = backup().await;
    let mut cluster = Cluster::new(1);
    let plan = into(cluster.disk(1), 1, cluster.founders[&1].clone());
    restored(path.clone(), plan.clone()).await.unwrap();
    let refused = restored(path, plan).await.unwrap_err();
    assert!(refused.contains("holds a node's data"), "{refused}");

    cluster.start(1).await;
    cluster.served(1, &at, "2").await;
    cluster
        .eventually("it is ready", async || (cluster.up[&1].readiness() == Readiness::Ready).then_some(()))
        .await;
    cluster.publish(&at, "3").await;
    cluster.served(1, &at, "3").await;
    let view = cluster.up[&1].catalog().view();
    assert_eq!(view.directory.environment(&at).unwrap().head, view.directory.version_floor() + 1);
    let old = view.directory.release(&at, 1).unwrap().clone();
    let document = cluster.up[&1].document(&old).await.unwrap().unwrap();
    assert_eq!(document.open().unwrap(), "1");
    cluster.stop(1).await;
    cluster.start(1).await;
    cluster.served(1, &at, "3").await;
}

/// Node 4 has replaced the founder 3, so the founders 1 and 2 never hear from all founders.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn founders_join_a_backup_that_a_later_node_has_restored() {
    let (_dir, path, at) = backup().await;
    let mut cluster = Cluster::new(3);
    cluster.invite(4, "ap-south", None, true);
    let own = cluster.guests[&4].own.clone();
    restored(path, into(cluster.disk(4), 4, own.clone())).await.unwrap();
    cluster.start(4).await;
    for id in [1, 2] {
        let mut options = cluster.options(id);
        options.join.seeds = vec![own.peer_address.clone()];
        options.join.token = Some(TOKEN.to_owned());
        options.own.grpc_address += ":1";
        cluster.start_with(options).await;
        cluster.served(id, &at, "2").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bad_backup_is_refused_and_nothing_is_touched() {
    let (_dir, path, _) = backup().await;
    let whole = fs::read(&path).unwrap();
    let bad = path.with_extension("bad");
    let own = Cluster::new(1).founders[&1].clone();
    let empty = TempDir::new().unwrap();
    let plan = into(empty.path(), 1, own);

    for at in (0..whole.len()).step_by(whole.len() / 40) {
        let mut flipped = whole.clone();
        flipped[at] ^= 0x20;
        fs::write(&bad, flipped).unwrap();
        let refused = restored(bad.clone(), plan.clone()).await.unwrap_err();
        assert!(refused.contains(&bad.display().to_string()), "byte {at}: {refused}");
        fs::write(&bad, &whole[..at]).unwrap();
        let refused = restored(bad.clone(), plan.clone()).await.unwrap_err();
        assert!(refused.contains("use another one"), "cut at {at}: {refused}");
    }
    let mut longer = fs::OpenOptions::new().append(true).open(&path).unwrap();
    longer.write_all(b"x").unwrap();
    assert!(restored(path.clone(), plan.clone()).await.is_err());
    fs::write(&path, &whole).unwrap();

    let other = Restore { cluster_id: "other".to_owned(), ..plan.clone() };
    let refused = restored(path.clone(), other.clone()).await.unwrap_err();
    assert!(
        refused.contains("is of cluster \"test\"") && refused.contains("--from-cluster test"),
        "{refused}"
    );
    assert_eq!(fs::read_dir(empty.path()).unwrap().count(), 0);

    let occupied = TempDir::new().unwrap();
    fs::write(occupied.path().join("notes.txt"), "mine").unwrap();
    let there = Restore { data_dir: occupied.path().to_owned(), ..plan };
    let refused = restored(path.clone(), there).await.unwrap_err();
    assert!(refused.contains("notes.txt"), "{refused}");
    assert_eq!(fs::read_dir(occupied.path()).unwrap().count(), 1);

    let meant = Restore { from_cluster: Some("test".to_owned()), ..other };
    restored(path, meant).await.unwrap();
}

/// As after a crash between the arrival of a snapshot and the purge of the log.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn survivor_with_snapshot_ahead_of_its_log_is_recovered() {
    let (mut cluster, at) = with_shop(3).await;
    cluster.ready(3).await;
    cluster.stop(3).await;
    cluster.publish(&at, "missed").await;
    cluster.served(1, &at, "missed").await;
    let revision = cluster.up[&1].export().await.unwrap().revision;
    cluster.stop(1).await;
    cluster.stop(2).await;
    copy(&cluster.disk(1).join("group-1/snapshots"), &cluster.disk(3).join("group-1/snapshots"));

    let verdict = judge(&inspect(cluster.disk(3)).await, &[]).unwrap();
    assert_eq!(verdict.last.index, revision);
    recover(cluster.disk(3), verdict).await;
    cluster.start(3).await;
    cluster.served(3, &at, "missed").await;
    cluster.publish(&at, "after").await;
}
