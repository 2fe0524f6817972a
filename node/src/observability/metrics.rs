//! The registry behind `/metrics`.
//!
//! Components register their own counters. `node` and `raft` read the node's state at each scrape, and `push`
//! sends all metrics to an OTLP collector.

use std::fmt;
use std::hash::Hash;
use std::time::Duration;

use meridian_replication::reads::catalog::View;
use meridian_replication::{Handle, NodeStatus, Replica, StorageMetrics};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};
use tokio::runtime::{self, RuntimeMetrics};

use crate::config::Config;
use crate::lifecycle::Health;
use crate::lifecycle::Phase;
use crate::render::cache::Renderings;

mod format;
mod otlp;
pub(crate) mod process;
mod push;
mod raft;

pub use format::Format;
use process::Process;
pub(crate) use push::{Pusher, Pushes};

/// One number of the node.
struct Number {
    name: &'static str,
    unit: Option<Unit>,
    meaning: &'static str,
    read: Read,
}

/// Where a number is read.
enum Read {
    /// Known from the first moment.
    Health(fn(&Health) -> f64),
    /// Known once replication is up.
    Status(fn(&NodeStatus) -> f64),
    /// Known once replication is up.
    View(fn(&View) -> f64),
    /// Known once replication is up.
    Storage(fn(&StorageMetrics) -> f64),
    /// Known from the first moment.
    Renderings(fn(&Renderings) -> f64),
    /// Known where the system tells.
    Process(fn(&Process) -> f64),
    /// The same, and it only rises.
    ProcessTotal(fn(&Process) -> f64),
    /// Known where there is a runtime: of the threads that serve SDKs and operators.
    Runtime(fn(&RuntimeMetrics) -> f64),
    /// The same, and it only rises.
    RuntimeTotal(fn(&RuntimeMetrics) -> f64),
    /// It only rises.
    RenderingsTotal(fn(&Renderings) -> f64),
    /// Known once replication is up.
    Handle(fn(&Handle) -> f64),
    /// Known once there is a state to serve, on edges too.
    Replica(fn(&dyn Replica) -> f64),
}

const NUMBERS: [Number; 41] = [
    Number {
        name: "meridian_ready",
        unit: None,
        meaning: "1 if SDKs may be sent here, else 0",
        read: Read::Health(|health| f64::from(u8::from(health.ready().is_ok()))),
    },
    Number {
        name: "meridian_service_state",
        unit: None,
        meaning: "0 while this node is in service, 1 while it drains, 2 when it is drained, 3 while it stops",
        read: Read::Health(|health| match health.service().phase() {
            Phase::Serving => 0.0,
            Phase::Draining { .. } => 1.0,
            Phase::Drained => 2.0,
            Phase::Stopping { .. } => 3.0,
        }),
    },
    Number {
        name: "meridian_raft_term",
        unit: None,
        meaning: "Raft term; it rises with each election",
        read: Read::Status(|status| status.term as f64),
    },
    Number {
        name: "meridian_raft_leader_id",
        unit: None,
        meaning: "Id of the node that leads, as far as this one knows; 0 for none",
        read: Read::Status(|status| status.leader as f64),
    },
    Number {
        name: "meridian_raft_is_leader",
        unit: None,
        meaning: "1 if this node leads, else 0",
        read: Read::Status(|status| f64::from(u8::from(status.leader == status.node_id))),
    },
    Number {
        name: "meridian_raft_last_index",
        unit: None,
        meaning: "Newest entry in this node's log",
        read: Read::Status(|status| status.last_index as f64),
    },
    Number {
        name: "meridian_raft_applied_index",
        unit: None,
        meaning: "Newest log entry that readers of this node see",
        read: Read::Status(|status| status.applied_index as f64),
    },
    Number {
        name: "meridian_raft_committed_index",
        unit: None,
        meaning: "Newest log entry that this node knows to be committed",
        read: Read::Handle(|handle| handle.committed_index() as f64),
    },
    Number {
        name: "meridian_fresh_as_of",
        unit: Some(Unit::Seconds),
        meaning: "Unix time up to which this node holds everything that was committed",
        read: Read::View(|view| view.fresh_as_of_ms() as f64 / 1_000.0),
    },
    Number {
        name: "meridian_staleness",
        unit: Some(Unit::Seconds),
        meaning: "For how long this node may have missed something, by its own stopwatch; infinite until it heard from a leader",
        read: Read::Replica(|replica| {
            replica.staleness().map_or(f64::INFINITY, |staleness| staleness.as_secs_f64())
        }),
    },
    Number {
        name: "meridian_projects",
        unit: None,
        meaning: "Projects",
        read: Read::View(|view| view.directory.project_count() as f64),
    },
    Number {
        name: "meridian_environments",
        unit: None,
        meaning: "Environments of all projects",
        read: Read::View(|view| view.directory.environment_count() as f64),
    },
    Number {
        name: "meridian_sdk_keys",
        unit: None,
        meaning: "SDK keys of all environments",
        read: Read::View(|view| view.directory.key_count() as f64),
    },
    Number {
        name: "meridian_log",
        unit: Some(Unit::Bytes),
        meaning: "Files of the Raft log, purged entries included until their whole file goes",
        read: Read::Storage(|storage| storage.log_bytes as f64),
    },
    Number {
        name: "meridian_log_entries",
        unit: None,
        meaning: "Entries in the Raft log",
        read: Read::Storage(|storage| storage.log_entries as f64),
    },
    Number {
        name: "meridian_snapshot_index",
        unit: None,
        meaning: "Last log entry in the newest snapshot file; 0 without one",
        read: Read::Storage(|storage| storage.snapshot_index as f64),
    },
    Number {
        name: "meridian_snapshot",
        unit: Some(Unit::Bytes),
        meaning: "Size of the newest snapshot file",
        read: Read::Storage(|storage| storage.snapshot_bytes as f64),
    },
    Number {
        name: "meridian_snapshot_postponed",
        unit: None,
        meaning: "1 while the node cannot write a snapshot and its log keeps growing",
        read: Read::Storage(|storage| storage.snapshot_postponed.into()),
    },
    Number {
        name: "meridian_catalog",
        unit: Some(Unit::Bytes),
        meaning: "Always 0; kept for existing dashboards",
        read: Read::Storage(|_| 0.0),
    },
    Number {
        name: "meridian_documents",
        unit: None,
        meaning: "Stored documents, those of old releases included",
        read: Read::Storage(|storage| storage.documents as f64),
    },
    Number {
        name: "meridian_documents_stored",
        unit: Some(Unit::Bytes),
        meaning: "What the documents take, compressed",
        read: Read::Storage(|storage| storage.document_bytes as f64),
    },
    Number {
        name: "meridian_catalog_blob_files",
        unit: None,
        meaning: "Always 0; kept for existing dashboards",
        read: Read::Storage(|_| 0.0),
    },
    Number {
        name: "meridian_catalog_syncs",
        unit: None,
        meaning: "Always 0; kept for existing dashboards",
        read: Read::Storage(|_| 0.0),
    },
    Number {
        name: "meridian_catalog_checkpoint_age",
        unit: Some(Unit::Seconds),
        meaning: "Always 0; kept for existing dashboards",
        read: Read::Storage(|_| 0.0),
    },
    Number {
        name: "meridian_render_cache",
        unit: Some(Unit::Bytes),
        meaning: "Rendered documents that are kept for the next reader",
        read: Read::Renderings(|renderings| renderings.bytes() as f64),
    },
    Number {
        name: "meridian_render_cache_asked",
        unit: None,
        meaning: "Rendered documents that were asked for",
        read: Read::RenderingsTotal(|renderings| renderings.counts().0 as f64),
    },
    Number {
        name: "meridian_render_cache_made",
        unit: None,
        meaning: "Those of them that were not kept, and had to be made",
        read: Read::RenderingsTotal(|renderings| renderings.counts().1 as f64),
    },
    Number {
        name: "meridian_patch_cache",
        unit: Some(Unit::Bytes),
        meaning: "Patches between documents that are kept for the next reader",
        read: Read::Renderings(|renderings| renderings.patch_counts().bytes as f64),
    },
    Number {
        name: "meridian_patch_cache_evicted",
        unit: None,
        meaning: "Patches that had to make room for others",
        read: Read::RenderingsTotal(|renderings| renderings.patch_counts().evicted as f64),
    },
    Number {
        name: "meridian_patches_made",
        unit: None,
        meaning: "Patches that were made, each for all who hold the older document",
        read: Read::RenderingsTotal(|renderings| renderings.patch_counts().made as f64),
    },
    Number {
        name: "meridian_patches_declined",
        unit: None,
        meaning: "Pairs of documents between which the whole one goes",
        read: Read::RenderingsTotal(|renderings| renderings.patch_counts().declined as f64),
    },
    Number {
        name: "meridian_runtime_workers",
        unit: None,
        meaning: "Threads that serve SDKs and operators",
        read: Read::Runtime(|runtime| runtime.num_workers() as f64),
    },
    Number {
        name: "meridian_runtime_tasks",
        unit: None,
        meaning: "Tasks on these threads",
        read: Read::Runtime(|runtime| runtime.num_alive_tasks() as f64),
    },
    Number {
        name: "meridian_runtime_waiting",
        unit: None,
        meaning: "Tasks that came from elsewhere and wait for one of these threads",
        read: Read::Runtime(|runtime| runtime.global_queue_depth() as f64),
    },
    Number {
        name: "meridian_runtime_busy",
        unit: Some(Unit::Seconds),
        meaning: "For how long these threads were busy, all together",
        read: Read::RuntimeTotal(|runtime| {
            let busy = (0..runtime.num_workers()).map(|worker| runtime.worker_total_busy_duration(worker));
            busy.sum::<Duration>().as_secs_f64()
        }),
    },
    Number {
        name: "meridian_reader_answers_good",
        unit: None,
        meaning: "Answers to readers that were as they should be, in the last 30 days of this process",
        read: Read::Status(|status| status.answers_good as f64),
    },
    Number {
        name: "meridian_reader_answers_failed",
        unit: None,
        meaning: "Answers to readers that failed for a reason that lies with the service, in the same time",
        read: Read::Status(|status| status.answers_failed as f64),
    },
    Number {
        name: "meridian_drill_cut_peers",
        unit: None,
        meaning: "Peers that a drill cuts this node off from, else 0",
        read: Read::Status(|status| status.drill.as_ref().map_or(0.0, |now| now.cut_from.len() as f64)),
    },
    Number {
        name: "process_cpu",
        unit: Some(Unit::Seconds),
        meaning: "Processor time of this process",
        read: Read::ProcessTotal(|process| process.cpu_seconds),
    },
    Number {
        name: "process_resident_memory",
        unit: Some(Unit::Bytes),
        meaning: "Memory of this process that is in RAM",
        read: Read::Process(|process| process.resident_bytes as f64),
    },
    Number {
        name: "process_open_fds",
        unit: None,
        meaning: "File descriptors this process has open; each connection is one",
        read: Read::Process(|process| process.open_descriptors as f64),
    },
];

/// Creates these series at zero, because Prometheus sees no increase in a counter that appears with its first
/// event.
pub(crate) fn show<L, M>(family: &Family<L, M>, labels: impl IntoIterator<Item = L>)
where
    L: Clone + Eq + Hash,
    M: Default,
{
    labels.into_iter().for_each(|labels| drop(family.get_or_create(&labels)));
}

#[derive(Debug)]
pub struct Metrics {
    registry: Registry,
}

impl Metrics {
    pub fn new(config: &Config, health: Health, renderings: Renderings) -> Self {
        let mut registry = Registry::default();
        let labels = vec![
            ("version", env!("CARGO_PKG_VERSION").to_owned()),
            ("cluster_id", config.cluster_id.to_string()),
            ("node_id", config.node_id.to_string()),
            ("region", config.region.to_string()),
            ("zone", config.zone.to_string()),
        ];
        registry.register("meridian_build", "What runs here, and where", Info::new(labels));
        let runtime = runtime::Handle::try_current().ok().map(|runtime| runtime.metrics());
        registry.register_collector(Box::new(raft::Raft(health.clone())));
        registry.register_collector(Box::new(Numbers { health, renderings, runtime }));
        Self { registry }
    }

    /// Components register their metrics here before the first scrape.
    pub fn registry(&mut self) -> &mut Registry {
        &mut self.registry
    }

    pub fn text(&self, format: Format) -> String {
        let mut out = String::new();
        text::encode(&mut out, &self.registry).expect("writing to a string does not fail");
        format.convert(out)
    }
}

/// Reads [`NUMBERS`] when asked.
#[derive(Debug)]
struct Numbers {
    health: Health,
    renderings: Renderings,
    runtime: Option<RuntimeMetrics>,
}

impl Collector for Numbers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let status = self.health.handle().map(Handle::status);
        let view = self.health.replica().map(|replica| replica.catalog().view());
        let storage = self.health.handle().map(Handle::storage);
        let process = Process::read();
        for Number { name, unit, meaning, read } in &NUMBERS {
            let number = match read {
                Read::Health(read) => Some(read(&self.health)),
                Read::Status(read) => status.as_ref().map(read),
                Read::View(read) => view.as_deref().map(read),
                Read::Storage(read) => storage.as_ref().map(read),
                Read::Renderings(read) => Some(read(&self.renderings)),
                Read::Process(read) | Read::ProcessTotal(read) => process.as_ref().map(read),
                Read::Runtime(read) | Read::RuntimeTotal(read) => self.runtime.as_ref().map(read),
                Read::RenderingsTotal(read) => Some(read(&self.renderings)),
                Read::Handle(read) => self.health.handle().map(read),
                Read::Replica(read) => self.health.replica().map(read),
            };
            let Some(number) = number else { continue };
            let only_rises =
                matches!(read, Read::ProcessTotal(_) | Read::RuntimeTotal(_) | Read::RenderingsTotal(_));
            let kind = if only_rises { MetricType::Counter } else { MetricType::Gauge };
            let encoder = encoder.encode_descriptor(name, meaning, unit.as_ref(), kind)?;
            match only_rises {
                true => ConstCounter::new(number).encode(encoder)?,
                false => ConstGauge::new(number).encode(encoder)?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::admission::Admission;
    use crate::config::{Limits, Objectives};
    use crate::observability::slo::Levels;
    use crate::observability::telemetry;
    use crate::reads::consistency;
    use crate::render::cache::DEFAULT_CAPACITY_BYTES;
    use crate::{events, grpc, http, listener, tls};

    /// How the names of what is counted elsewhere begin.
    const COUNTED: [&str; 11] = [
        "meridian_admission_",
        "meridian_clock_",
        "meridian_demand_",
        "meridian_events_",
        "meridian_grpc_",
        "meridian_http_",
        "meridian_listener_",
        "meridian_telemetry_",
        "meridian_propagation",
        "meridian_slo_",
        "meridian_tls_",
    ];

    impl Number {
        /// As it is scraped.
        fn full_name(&self) -> String {
            match &self.unit {
                Some(unit) => format!("{}_{}", self.name, unit.as_str()),
                None => self.name.to_owned(),
            }
        }
    }

    /// What a scrape describes, in order.
    fn described(registry: &Registry) -> Vec<String> {
        let mut out = String::new();
        assert!(text::encode(&mut out, registry).is_ok());
        out.lines()
            .filter_map(|line| Some(line.strip_prefix("# TYPE ")?.split_once(' ')?.0.to_owned()))
            .collect()
    }

    #[test]
    fn every_name_is_used_once() {
        let mut registry = Registry::default();
        grpc::Metrics::register(&mut registry);
        crate::reads::streams::Streams::register(Admission::new(&Limits::default()), &mut registry);
        http::Metrics::register(&mut registry);
        consistency::Metrics::register(&mut registry);
        events::Metrics::register(&mut registry);
        listener::Metrics::register(&mut registry);
        Admission::new(&Limits::default()).register(&mut registry);
        tls::Metrics::register(&mut registry, None);
        telemetry::Metrics::register(&mut registry);
        Pushes::register(&mut registry);
        Levels::new("here".to_owned(), Objectives::default()).register(&mut registry);
        let mut names = described(&registry);
        assert!(names.iter().all(|name| COUNTED.iter().any(|prefix| name.starts_with(prefix))), "{names:?}");
        names.extend(NUMBERS.iter().map(Number::full_name));
        assert_eq!(names.iter().collect::<BTreeSet<_>>().len(), names.len(), "{names:#?}");
        // A counter with labels shows itself only once it counts, so its name is kept apart by the prefix.
        for number in &NUMBERS {
            assert!(COUNTED.iter().all(|prefix| !number.name.starts_with(prefix)), "{}", number.name);
        }
    }

    #[test]
    fn a_starting_node_shows_what_it_knows() {
        let mut registry = Registry::default();
        let renderings = Renderings::new(DEFAULT_CAPACITY_BYTES);
        registry.register_collector(Box::new(Numbers {
            health: Health::default(),
            renderings,
            runtime: None,
        }));
        let shown = described(&registry);
        for number in &NUMBERS {
            let known = match number.read {
                Read::Health(_) | Read::Renderings(_) | Read::RenderingsTotal(_) => true,
                Read::Process(_) | Read::ProcessTotal(_) => cfg!(target_os = "linux"),
                Read::Runtime(_) | Read::RuntimeTotal(_) => false,
                Read::Status(_) | Read::View(_) | Read::Storage(_) | Read::Handle(_) | Read::Replica(_) => {
                    false
                }
            };
            assert_eq!(shown.contains(&number.full_name()), known, "{} in {shown:?}", number.name);
        }
    }
}
