//! Chooses the keys and addresses that a node reports: the refused first, and then the heaviest.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use meridian_proto::relay::{AddressTraffic, KeyTraffic, NodeTraffic, RequestCounts};

use super::window::{Counts, Credential, Window};
use crate::millis;

const MAX_ADDRESSES_OF_KEY: usize = 5;

/// A shorter time would turn the first request after a start into a high rate.
const MIN_SPAN: Duration = Duration::from_secs(1);

/// The older window comes first.
pub(super) fn of_windows(windows: [&Window; 2], span: Duration, max_keys: usize) -> NodeTraffic {
    let mut keys = HashMap::<_, Counts>::new();
    for (credential, counts) in windows.iter().flat_map(|window| &window.keys) {
        *keys.entry(credential).or_default() += counts.all;
    }
    let mut keys = Vec::from_iter(keys);
    keys.sort_by_key(|(credential, counts)| (Reverse(rank(counts)), *credential));
    // Each further key of a project counts half, so that one project does not fill the report.
    let mut listed = HashMap::<_, u32>::new();
    let mut ranked = Vec::new();
    for (credential, counts) in keys {
        let earlier = listed.entry(credential.as_ref().map(|it| &it.environment.project)).or_default();
        let (is_refused, requests) = rank(&counts);
        let weight = (u64::from(requests) << 32).checked_shr(*earlier).unwrap_or(0);
        ranked.push(((is_refused, weight), credential, counts));
        *earlier += 1;
    }
    ranked.sort_by_key(|(rank, ..)| Reverse(*rank));
    let keys = ranked.into_iter().take(max_keys).map(|(_, credential, counts)| KeyTraffic {
        environment: credential.as_ref().map(|it| it.environment.to_string()).unwrap_or_default(),
        key: credential.as_ref().map_or(0, |it| u64::from_be_bytes(it.key.0)),
        counts: Some(counts.into()),
        addresses: addresses(windows, credential),
    });
    NodeTraffic { span_ms: millis(span.max(MIN_SPAN)), keys: keys.collect() }
}

/// Leaves out an address of which a window may have missed more than it has counted, because its rate is unknown.
fn addresses(windows: [&Window; 2], credential: &Option<Credential>) -> Vec<AddressTraffic> {
    let counted = windows.iter().filter_map(|window| window.keys.get(credential));
    let mut addresses = BTreeMap::<String, Counts>::new();
    for address in counted.flat_map(|key| &key.addresses).filter(|it| it.counts.requests() > it.missed) {
        *addresses.entry(address.peer.to_string()).or_default() += address.counts;
    }
    let mut addresses = Vec::from_iter(addresses);
    addresses.sort_by_key(|(_, counts)| Reverse(rank(counts)));
    addresses.truncate(MAX_ADDRESSES_OF_KEY);
    let describe = |(address, counts): (_, Counts)| AddressTraffic { address, counts: Some(counts.into()) };
    addresses.into_iter().map(describe).collect()
}

fn rank(counts: &Counts) -> (bool, u32) {
    (counts.refusals() > 0, counts.requests())
}

impl From<Counts> for RequestCounts {
    fn from(Counts { admitted, refused, refused_streams, refused_light, limit }: Counts) -> Self {
        let limit = limit.map(|limit| limit.as_str().to_owned()).unwrap_or_default();
        Self { admitted, refused, refused_streams, refused_light, limit }
    }
}
