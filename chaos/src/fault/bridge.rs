//! Partitions the nodes into two sides that both reach one bridge node. With the bridge, each side of five
//! nodes has a majority.

use super::cut::Cut;
use crate::cluster::{Rig, both_ways};

pub(super) fn over(rig: &Rig, bridge: usize) -> Cut {
    let others: Vec<usize> = (0..rig.nodes.len()).filter(|node| *node != bridge).collect();
    let (one, other) = others.split_at(others.len() / 2);
    Cut::new(one.iter().flat_map(|one| other.iter().flat_map(|other| both_ways(*one, *other))).collect())
}
