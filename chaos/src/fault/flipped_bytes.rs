//! Flips bits in a stopped node's newest snapshot and in its counters.
//!
//! The node must rebuild its state from the older snapshot and the log, and never serve damaged data. The
//! final comparison of all nodes' releases shows whether it did.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};

use super::Fault;
use crate::cluster::Cluster;
use crate::document::{Digest, digest};

/// One byte of each block changes, because a single byte might hit only obsolete data.
const BLOCK_BYTES: usize = 512;

const FLIPPED_BIT: u8 = 0x10;

pub(super) struct FlippedBytes {
    node: usize,
    count: usize,
    /// The snapshot, and its digest before the damage.
    snapshot: Option<(PathBuf, Digest)>,
}

impl FlippedBytes {
    pub(super) fn new(node: usize) -> Self {
        Self { node, count: 0, snapshot: None }
    }
}

/// Lists all files below a path. A missing directory has none.
fn files(path: &Path) -> Vec<PathBuf> {
    if path.is_file() {
        return vec![path.to_owned()];
    }
    fs::read_dir(path).into_iter().flatten().flatten().flat_map(|entry| files(&entry.path())).collect()
}

fn snapshot_index(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_suffix(".snapshot")?.split('-').next()?.parse().ok()
}

impl Fault for FlippedBytes {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        // A short run has too few entries for a node to take a snapshot by itself.
        cluster.snapshot(self.node).await?;
        cluster.kill(&[self.node]).await?;
        let data_dir = cluster.files.join(&cluster.nodes[self.node].name);
        let snapshots = files(&data_dir).into_iter().filter_map(|path| Some((snapshot_index(&path)?, path)));
        let (_, newest) = snapshots.max().context("the node has no snapshot")?;
        self.snapshot = Some((newest.clone(), digest(&fs::read(&newest)?)));
        for path in files(&data_dir.join("counters")).into_iter().chain([newest]) {
            let mut bytes = fs::read(&path)?;
            for block in bytes.chunks_mut(BLOCK_BYTES) {
                // Zeros are mostly unused space.
                let used: Vec<usize> = (0..block.len()).filter(|offset| block[*offset] != 0).collect();
                if !used.is_empty() {
                    block[used[cluster.random.below(used.len())]] ^= FLIPPED_BIT;
                    self.count += 1;
                }
            }
            fs::write(&path, bytes)?;
            File::open(&path)?.sync_all()?;
        }
        Ok(())
    }

    async fn prove(&mut self, _: &mut Cluster) -> anyhow::Result<String> {
        let (path, before) = self.snapshot.as_ref().context("no file was changed")?;
        ensure!(digest(&fs::read(path)?) != *before, "the snapshot is unchanged");
        Ok(format!("{} bytes of the newest snapshot and the counters changed", self.count))
    }

    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        cluster.revive(&[self.node])
    }

    async fn prove_healed(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        Ok(())
    }
}
