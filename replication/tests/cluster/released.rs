//! Data directories that nodes of earlier versions left, each file compressed. A node of today goes on from them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::support::Cluster;
use meridian_model::EnvironmentRef;
use meridian_proto::formats;

fn shop() -> EnvironmentRef {
    EnvironmentRef::parse("shop", "live").unwrap()
}

fn released(version: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/released/data-{version}"))
}

/// Brings every file below `from` to `to`, through `change`.
fn each_file(from: &Path, to: &Path, change: &dyn Fn(File, File)) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, target) = (entry.as_ref().unwrap().path(), to.join(entry.unwrap().file_name()));
        match path.is_dir() {
            true => each_file(&path, &target, change),
            false => change(File::open(path).unwrap(), File::create(target).unwrap()),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_opens_the_data_dir_of_every_release() {
    for version in 1..=formats::DATA_DIRECTORY {
        // The catalog of 31027b3 is not needed while the snapshot is intact.
        for catalog in [true, false] {
            let mut cluster = Cluster::new(1);
            let disk = cluster.disk(1).to_owned();
            each_file(&released(version), &disk, &|from, to| zstd::stream::copy_decode(from, to).unwrap());
            if !catalog {
                fs::remove_dir_all(disk.join("group-1/catalog")).unwrap();
            }
            cluster.start(1).await;
            cluster.served(1, &shop(), "2").await;
            cluster.publish(&shop(), "3").await;
            cluster.served(1, &shop(), "3").await;
            let view = cluster.up[&1].catalog().view();
            let versions: Vec<u64> =
                view.directory.releases(&shop(), 0..u64::MAX).map(|release| release.version).collect();
            assert_eq!(versions, [1, 2, 3], "version {version}, its catalog: {catalog}");
            cluster.stop(1).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "writes the disk of this version, for `just release-formats`"]
async fn write_the_disk_of_this_version() {
    let mut cluster = Cluster::started(1).await;
    cluster.create(&shop()).await;
    cluster.publish(&shop(), "1").await;
    cluster.served(1, &shop(), "1").await;
    // Leaves a snapshot, with the log before and after it.
    cluster.up[&1].export().await.unwrap();
    cluster.publish(&shop(), "2").await;
    cluster.stop(1).await;
    let released = released(formats::DATA_DIRECTORY);
    let _ = fs::remove_dir_all(&released);
    each_file(cluster.disk(1), &released, &|from, to| zstd::stream::copy_encode(from, to, 19).unwrap());
}
