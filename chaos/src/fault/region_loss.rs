//! Partitions a region's nodes from all other nodes and from all clients, including local ones.

use super::cut::Cut;
use crate::cluster::{Rig, place_of};

pub(super) fn of(rig: &Rig, lost: &[usize]) -> Cut {
    let mut ways = rig.ways_around(lost);
    for (clients, node) in
        rig.client_places.iter().flat_map(|place| lost.iter().map(move |node| (*place, *node)))
    {
        ways.extend([(clients, place_of(node)), (place_of(node), clients)]);
    }
    Cut::new(ways)
}
