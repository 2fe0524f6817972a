//! Metrics that are read from the node's state at each scrape. Each appears once its source exists.

use std::fmt;
use std::time::Duration;

use meridian_replication::Handle;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::runtime::RuntimeMetrics;

use super::Scrape;
use super::process::Process;
use crate::derived::Kind;
use crate::lifecycle::{Health, Phase};
use crate::render::cache::Renderings;

#[derive(Debug)]
pub(super) struct NodeCollector {
    pub(super) health: Health,
    pub(super) renderings: Renderings,
    pub(super) runtime: Option<RuntimeMetrics>,
}

impl Collector for NodeCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let out = &mut Scrape(encoder);
        serving(out, &self.health)?;
        if let Some(handle) = self.health.handle() {
            raft(out, handle)?;
            storage(out, handle)?;
        }
        caches(out, &self.renderings)?;
        process(out, self.runtime.as_ref())
    }
}

fn serving(out: &mut Scrape<'_>, health: &Health) -> fmt::Result {
    let help = "1 if the node is ready for SDKs, else 0";
    out.gauge("meridian_ready", help, f64::from(u8::from(health.ready().is_ok())))?;
    let state = match health.service().phase() {
        Phase::Serving => 0.0,
        Phase::Draining { .. } => 1.0,
        Phase::Drained => 2.0,
        Phase::Stopping { .. } => 3.0,
    };
    out.gauge("meridian_service_state", "0 serving, 1 draining, 2 drained, 3 stopping", state)?;
    let help = "Rounds in which the stale node or edge made its clients reconnect";
    out.counter("meridian_let_go_rounds", help, health.service().now().rounds as f64)?;
    let Some(replica) = health.replica() else { return Ok(()) };
    let help = "1 while the node or edge cannot write to its disk and serves from memory, else 0";
    out.gauge("meridian_read_only", help, replica.is_read_only().into())?;
    let staleness = replica.staleness().map_or(f64::INFINITY, |staleness| staleness.as_secs_f64());
    let help = "Time for which the node may have missed commits; infinite until it hears from a leader";
    out.gauge("meridian_staleness_seconds", help, staleness)?;
    let view = replica.catalog().view();
    let fresh_as_of = view.fresh_as_of_ms() as f64 / 1_000.0;
    let help = "Unix time up to which the node has every commit";
    out.gauge("meridian_fresh_as_of_seconds", help, fresh_as_of)?;
    out.gauge("meridian_projects", "Projects", view.directory.project_count() as f64)?;
    let help = "Environments of all projects";
    out.gauge("meridian_environments", help, view.directory.environment_count() as f64)?;
    out.gauge("meridian_sdk_keys", "SDK keys of all environments", view.directory.key_count() as f64)
}

fn raft(out: &mut Scrape<'_>, handle: &Handle) -> fmt::Result {
    let committed = handle.committed_index();
    out.gauge("meridian_raft_committed_index", "Newest log entry known to be committed", committed as f64)?;
    let status = handle.status();
    out.gauge("meridian_raft_term", "Raft term; it rises with each election", status.term as f64)?;
    out.gauge("meridian_raft_leader_id", "Id of the known leader, or 0", status.leader as f64)?;
    let is_leader = u8::from(status.leader == status.node_id);
    out.gauge("meridian_raft_is_leader", "1 if this node leads, else 0", f64::from(is_leader))?;
    out.gauge("meridian_raft_last_index", "Newest entry in this node's log", status.last_index as f64)?;
    out.gauge("meridian_raft_applied_index", "Newest applied log entry", status.applied_index as f64)?;
    let help = "Good responses to readers in 30 days";
    out.gauge("meridian_reader_answers_good", help, status.answers_good as f64)?;
    let help = "Failed responses to readers in 30 days";
    out.gauge("meridian_reader_answers_failed", help, status.answers_failed as f64)?;
    if let Some(vitals) = status.vitals.as_ref().filter(|vitals| vitals.disk_total_bytes > 0) {
        let help = "Free space on the disk of the data directory";
        out.gauge("meridian_disk_free_bytes", help, vitals.disk_free_bytes as f64)?;
        out.gauge("meridian_data_bytes", "Size of the data directory", vitals.data_bytes as f64)?;
    }
    let cut_peers = status.drill.as_ref().map_or(0.0, |now| now.cut_from.len() as f64);
    out.gauge("meridian_drill_cut_peers", "Peers that a drill cuts this node off from", cut_peers)
}

fn storage(out: &mut Scrape<'_>, handle: &Handle) -> fmt::Result {
    let storage = handle.storage();
    let help = "Size of the Raft log's files, with purged entries";
    out.gauge("meridian_log_bytes", help, storage.log_bytes as f64)?;
    out.gauge("meridian_log_entries", "Entries in the Raft log", storage.log_entries as f64)?;
    let help = "Last entry in the newest snapshot, or 0";
    out.gauge("meridian_snapshot_index", help, storage.snapshot_index as f64)?;
    out.gauge("meridian_snapshot_bytes", "Size of the newest snapshot file", storage.snapshot_bytes as f64)?;
    let help = "1 while the node cannot write a snapshot and its log keeps growing";
    out.gauge("meridian_snapshot_postponed", help, storage.snapshot_postponed.into())?;
    let help = "Restarts of Raft within this process, after a disk fault or a panic";
    out.counter("meridian_raft_restarts", help, storage.raft_restarts as f64)?;
    out.gauge("meridian_catalog_bytes", "Always 0; kept for existing dashboards", 0.0)?;
    out.gauge("meridian_documents", "Documents of current and old versions", storage.documents as f64)?;
    let help = "Compressed size of the documents";
    out.gauge("meridian_documents_stored_bytes", help, storage.document_bytes as f64)?;
    out.gauge("meridian_catalog_blob_files", "Always 0; kept for existing dashboards", 0.0)?;
    out.gauge("meridian_catalog_syncs", "Always 0; kept for existing dashboards", 0.0)?;
    out.gauge("meridian_catalog_checkpoint_age_seconds", "Always 0; kept for existing dashboards", 0.0)
}

fn caches(out: &mut Scrape<'_>, renderings: &Renderings) -> fmt::Result {
    let usage = renderings.derived().usage();
    let kinds = Kind::ALL.map(|(kind, name)| (name, usage.bytes(kind)));
    let parts = kinds.into_iter().chain([("free", usage.free_bytes)]);
    let help = "Use of limits.cache_bytes by each kind of derived data, and what is free";
    out.gauges("meridian_cache_bytes", help, parts.map(|(name, bytes)| ([("kind", name)], bytes as f64)))?;
    let objects = [(Kind::Answer, "answers"), (Kind::Index, "indexes"), (Kind::Payload, "payloads")];
    let objects = objects.map(|(kind, name)| ([("cache", name)], usage.bytes(kind) as f64));
    out.gauges("meridian_object_cache_bytes", "Size of each cache for objects.", objects)?;
    let patches = renderings.patch_counts();
    out.gauge("meridian_render_cache_bytes", "Size of the render cache", renderings.bytes() as f64)?;
    out.counter("meridian_render_cache_asked", "Render cache lookups", renderings.counts().0 as f64)?;
    out.counter("meridian_render_cache_made", "Render cache misses", renderings.counts().1 as f64)?;
    let help = "Documents that streams have sent uncompressed, because their compression was late";
    out.counter("meridian_stream_compressions_late", help, renderings.late_compressions() as f64)?;
    out.gauge("meridian_patch_cache_bytes", "Size of the patch cache", patches.bytes as f64)?;
    out.counter("meridian_patch_cache_evicted", "Patches evicted from the cache", patches.evicted as f64)?;
    out.counter("meridian_patches_made", "Patches computed between two documents", patches.made as f64)?;
    let help = "Document pairs for which no patch is used";
    out.counter("meridian_patches_declined", help, patches.declined as f64)
}

fn process(out: &mut Scrape<'_>, runtime: Option<&RuntimeMetrics>) -> fmt::Result {
    if let Some(runtime) = runtime {
        out.gauge("meridian_runtime_workers", "Threads that serve requests", runtime.num_workers() as f64)?;
        let help = "Tasks on the serving threads";
        out.gauge("meridian_runtime_tasks", help, runtime.num_alive_tasks() as f64)?;
        let help = "Tasks in the global run queue";
        out.gauge("meridian_runtime_waiting", help, runtime.global_queue_depth() as f64)?;
        let busy = (0..runtime.num_workers()).map(|worker| runtime.worker_total_busy_duration(worker));
        let busy = busy.sum::<Duration>().as_secs_f64();
        out.counter("meridian_runtime_busy_seconds", "Busy time of all serving threads", busy)?;
    }
    let Some(process) = Process::read() else { return Ok(()) };
    out.counter("process_cpu_seconds", "Processor time of this process", process.cpu_seconds)?;
    out.gauge("process_resident_memory_bytes", "Resident memory", process.resident_bytes as f64)?;
    out.gauge("process_open_fds", "Open file descriptors", process.open_descriptors as f64)
}
