//! Drops all peer traffic to a node. Its outgoing traffic and its clients are unaffected.

use super::cut::Cut;
use crate::cluster::{Rig, place_of};

pub(super) fn to(rig: &Rig, node: usize) -> Cut {
    Cut::new(rig.ways_around(&[node]).into_iter().filter(|(_, to)| *to == place_of(node)).collect())
}
