//! The data directory that a node of 0.1.0 left, each file compressed. A node of today goes on from it. The
//! directories of later releases come from the daemon, and are in `node/tests/released`.

use std::fs::{self, File};
use std::path::Path;

use meridian_model::EnvironmentRef;

use crate::support::Cluster;

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released/data-1");

fn shop() -> EnvironmentRef {
    EnvironmentRef::parse("shop", "live").unwrap()
}

fn decompress(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let (path, target) = (entry.as_ref().unwrap().path(), to.join(entry.unwrap().file_name()));
        if path.is_dir() {
            decompress(&path, &target)
        } else {
            zstd::stream::copy_decode(File::open(path).unwrap(), File::create(target).unwrap()).unwrap()
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_opens_the_data_dir_of_the_first_release() {
    // The catalog of 0.1.0 is not needed while the snapshot is intact.
    for catalog in [true, false] {
        let mut cluster = Cluster::new(1);
        let disk = cluster.disk(1).to_owned();
        decompress(Path::new(RELEASED), &disk);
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
        assert_eq!(versions, [1, 2, 3], "with its catalog: {catalog}");
        cluster.stop(1).await;
    }
}
