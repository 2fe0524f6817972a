//! Starts the forwarders and the relays of events.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use meridian_replication::Handle;
use meridian_serve::config::{Config, EventRelay, Vendor};
use meridian_serve::events::relay::Relays;
use meridian_serve::events::{Metrics, sink, statsig};
use meridian_serve::intake::Outboxes;
use meridian_serve::observability::telemetry;
use meridian_serve::reads::access::Access;

use super::supervisor::{Policy, Supervisor};

pub(super) fn start(
    config: &Config,
    member: Option<&Handle>,
    access: &Arc<Access>,
    metrics: &Metrics,
    tasks: &Supervisor,
) -> anyhow::Result<()> {
    let intake = &access.intake;
    let directory = config.data_dir.join("events");
    let spool_bytes = config.event_spool.bytes;
    let supervised = |(outbox, forwarding)| {
        tasks.spawn("event forwarder", Policy::Dispensable, forwarding);
        outbox
    };
    let mut outboxes = Outboxes::default();
    if let Some(settings) = config.event_sink.clone() {
        let resource = telemetry::resource(config);
        outboxes.sink = Some(supervised(sink::spawn(settings, resource, &directory, spool_bytes, metrics)?));
    }
    let for_upstream = directory.join("upstream");
    if let Some(upstream) = &intake.upstream
        && (config.event_spool.is_for_upstream || has_files(&for_upstream))
    {
        // Weak, because the access owns the outbox whose end stops this forwarder.
        let access = Arc::downgrade(access);
        let upstream = upstream.clone().serving(move |at| {
            access.upgrade().is_some_and(|it| it.replica.catalog().view().directory.environment(at).is_some())
        });
        let outbox = Some(supervised(upstream.spawn_spool(&for_upstream, spool_bytes, metrics)?));
        if config.event_spool.is_for_upstream {
            outboxes.upstream = outbox
        } else {
            outboxes.earlier_upstream = outbox
        }
    }
    let mut to_unleash = Vec::new();
    for relay in &config.event_relays {
        match relay.vendor {
            Vendor::Unleash => to_unleash.push(relay.clone()),
            Vendor::Statsig => {
                let outbox =
                    supervised(statsig::spawn(relay, &directory.join("relays"), spool_bytes, metrics)?);
                outboxes.vendors.insert(relay.environment.clone(), outbox);
            }
        }
    }
    warn_of_stranded_events(&directory, &outboxes);
    if let Some(member) = member
        && (outboxes.sink.is_some() || !outboxes.vendors.is_empty())
    {
        let yielding = outboxes.yield_to_publishes(member.clone(), tasks.stopping().clone());
        tasks.spawn("room of events", Policy::Dispensable, yielding);
    }
    intake.outboxes.get_or_init(|| outboxes);
    if !config.event_relays.is_empty() {
        let warning = warn_of_unknown_environments(config.event_relays.clone(), access.clone());
        let stopping = tasks.stopping().clone();
        tokio::spawn(async move { stopping.run_until_cancelled(warning).await });
    }
    if !to_unleash.is_empty() {
        let (relays, sending) = Relays::new(&to_unleash, metrics, tasks.stopping().clone())
            .context("cannot create an HTTP client for events.relay")?;
        tasks.spawn("event relays", Policy::Dispensable, sending);
        intake.relays.get_or_init(|| relays);
    }
    Ok(())
}

/// The files hold users' attributes, and no forwarder reads them.
fn warn_of_stranded_events(directory: &Path, outboxes: &Outboxes) {
    let relays = directory.join("relays");
    let used: Vec<_> = outboxes.vendors.keys().map(|at| relays.join(at.to_string())).collect();
    let of_relays =
        entries(&relays).flat_map(|project| entries(&project)).filter(|spool| !used.contains(spool));
    let of_sink = outboxes.sink.is_none().then(|| directory.to_owned());
    for spool in of_sink.into_iter().chain(of_relays).filter(|spool| has_files(spool)) {
        let directory = spool.display();
        tracing::warn!(%directory, "events wait for a sink or a relay that is gone: configure it again, or remove the files");
    }
}

/// A misspelt environment would otherwise relay nothing in silence.
async fn warn_of_unknown_environments(relays: Vec<EventRelay>, access: Arc<Access>) {
    while !access.stamper.look().1.is_current() {
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let view = access.replica.catalog().view();
    for EventRelay { environment, .. } in
        relays.iter().filter(|it| view.directory.environment(&it.environment).is_none())
    {
        tracing::warn!(%environment, "events.relay names an environment that does not exist: create it, or correct the name");
    }
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn has_files(directory: &Path) -> bool {
    entries(directory).any(|path| path.is_file())
}
