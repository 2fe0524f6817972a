//! Sums the traffic of members and edges, as far as a caller may see it.

use std::collections::BTreeMap;

use meridian_model::state::Directory;
use meridian_model::{EnvironmentRef, KeyId, Name};
use meridian_proto::admin_v2::{Traffic, TrafficSource};
use meridian_proto::relay::{KeyTraffic, RequestCounts};
use meridian_serve::adoption::parse;
use meridian_serve::now_ms;

use super::caller::Caller;
use crate::rollout::Survey;

/// These keep a response at about 300 KB, unless each source asks many edges.
const MAX_ENVIRONMENTS: usize = 50;
const MAX_KEYS_OF_ENVIRONMENT: usize = 5;
const MAX_ADDRESSES_OF_KEY: usize = 5;
const MAX_NODES_OF_SOURCE: usize = 10;
const MAX_UNCOUNTED: usize = 20;

/// A node reports its last 10 s, and an edge's report takes some more to arrive.
const MAX_REPORTED_AGE_MS: u64 = 60_000;

/// The survey must come from [`Survey::of_traffic`].
pub(crate) fn visible_traffic(caller: &Caller, survey: &Survey) -> Traffic {
    let view = caller.handle().catalog().view();
    let is_visible = |key: &&KeyTraffic| match key.environment.as_str() {
        // They belong to no project.
        "" => caller.operator.reads_whole_cluster(),
        name => parse(name).is_some_and(|at| {
            caller.sees_environment(&at)
                && (caller.operator.reads_whole_cluster() || !may_be_inherited(&view.directory, &at, key))
        }),
    };
    let mut traffic = Traffic::default();
    let mut environments = BTreeMap::<&str, Environment<'_>>::new();
    let reports = survey.traffic(|project| project.parse().is_ok_and(|name: Name| caller.sees_within(&name)));
    for report in reports {
        match report.traffic {
            Err(missing) => traffic.uncounted.push(missing),
            Ok(counted) => {
                let origin = Origin { node: &report.name, span_ms: counted.span_ms };
                for key in counted.keys.iter().filter(is_visible) {
                    environments.entry(&key.environment).or_default().add(key, origin);
                }
            }
        }
    }
    if let Some(more @ 1..) = traffic.uncounted.len().checked_sub(MAX_UNCOUNTED) {
        traffic.uncounted.truncate(MAX_UNCOUNTED);
        traffic.uncounted.push(format!("{more} more nodes or edges do not report their traffic"));
    }
    for (name, environment) in foremost(environments, MAX_ENVIRONMENTS, |it| &it.sum) {
        environment.list(name, &view.directory, &mut traffic.sources);
    }
    traffic
}

/// Whether the traffic may be that of a purged project of this name, which may have belonged to another team.
fn may_be_inherited(directory: &Directory, at: &EnvironmentRef, traffic: &KeyTraffic) -> bool {
    let age_ms = directory.project(&at.project).map_or(0, |it| now_ms().saturating_sub(it.created_at_ms));
    age_ms < MAX_REPORTED_AGE_MS && directory.known_key(KeyId(traffic.key.to_be_bytes())).is_none()
}

#[derive(Clone, Copy)]
struct Origin<'a> {
    node: &'a str,
    span_ms: u64,
}

#[derive(Default)]
struct Environment<'a> {
    sum: TrafficSource,
    keys: BTreeMap<u64, Key<'a>>,
}

#[derive(Default)]
struct Key<'a> {
    sum: TrafficSource,
    addresses: BTreeMap<&'a str, TrafficSource>,
}

impl<'a> Environment<'a> {
    fn add(&mut self, reported: &'a KeyTraffic, origin: Origin<'_>) {
        let key = self.keys.entry(reported.key).or_default();
        add(&mut self.sum, reported.counts.as_ref(), origin);
        add(&mut key.sum, reported.counts.as_ref(), origin);
        for address in &reported.addresses {
            add(key.addresses.entry(&address.address).or_default(), address.counts.as_ref(), origin);
        }
    }

    /// Appends its sum, and then each key with its addresses. Requests without a valid key have only addresses.
    fn list(self, name: &str, directory: &Directory, sources: &mut Vec<TrafficSource>) {
        let first = sources.len();
        sources.push(self.sum);
        for (id, key) in foremost(self.keys, MAX_KEYS_OF_ENVIRONMENT, |key| &key.sum) {
            let addresses = foremost(key.addresses, MAX_ADDRESSES_OF_KEY, |sum| sum);
            let addresses = addresses.into_iter().map(|(address, mut source)| {
                address.clone_into(&mut source.address);
                source
            });
            if name.is_empty() {
                sources.extend(addresses);
                continue;
            }
            let id = KeyId(id.to_be_bytes());
            // An edge could name the key of another project.
            let known = directory.known_key(id).filter(|key| key.environment.to_string() == name);
            for mut source in [key.sum].into_iter().chain(addresses) {
                source.key = id.to_string();
                source.key_label = known.map(|key| key.label.clone());
                sources.push(source);
            }
        }
        sources[first..].iter_mut().for_each(|source| name.clone_into(&mut source.environment));
    }
}

fn add(sum: &mut TrafficSource, counts: Option<&RequestCounts>, origin: Origin<'_>) {
    let Some(counts) = counts else { return };
    let rate = |count: u32| f64::from(count) * 1_000.0 / origin.span_ms.max(1) as f64;
    sum.admitted_per_second += rate(counts.admitted);
    sum.refused_per_second += rate(counts.refused);
    sum.refused_streams_per_second += rate(counts.refused_streams);
    sum.refused_light_per_second += rate(counts.refused_light);
    let is_known = meridian_ratelimit::Limit::ALL.iter().any(|limit| limit.as_str() == counts.limit);
    if is_known && !sum.limits.contains(&counts.limit) {
        sum.limits.push(counts.limit.clone());
    }
    if sum.nodes.len() < MAX_NODES_OF_SOURCE && sum.nodes.iter().all(|node| node != origin.node) {
        sum.nodes.push(origin.node.to_owned());
    }
}

/// Those that limits refuse come first, and then the heaviest.
fn foremost<K, V>(all: BTreeMap<K, V>, count: usize, sum: impl Fn(&V) -> &TrafficSource) -> Vec<(K, V)> {
    let requests =
        |it: &TrafficSource| it.admitted_per_second + it.refused_per_second + it.refused_streams_per_second;
    let mut all = Vec::from_iter(all);
    all.sort_by(|(_, a), (_, b)| {
        let (a, b) = (sum(a), sum(b));
        a.limits.is_empty().cmp(&b.limits.is_empty()).then(requests(b).total_cmp(&requests(a)))
    });
    all.truncate(count);
    all
}
