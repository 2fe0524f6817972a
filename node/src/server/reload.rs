//! Reloads address lists, limits and certificates on SIGHUP. An invalid configuration changes no setting.

use std::collections::BTreeSet;
use std::io;

use meridian_replication::Handle;
use meridian_replication::platform::offload;
use meridian_serve::config::{Config, ConfigError, Loaded, Setting, Sources};
use tokio::signal::unix::{Signal, SignalKind, signal};

use super::frontend::Frontend;
use super::supervisor::{Policy, Supervisor};

/// Reads the configuration of a node or of an edge.
pub type Load = fn(Sources) -> Result<Loaded, ConfigError>;

#[derive(Debug)]
pub struct Reloader {
    hangups: Signal,
    load: Load,
    sources: Sources,
    /// The settings at the start.
    settings: Vec<Setting>,
}

impl Reloader {
    /// Catches SIGHUP from now on. A signal during the start takes effect after it. Needs a runtime.
    pub fn new(load: Load, sources: Sources, settings: Vec<Setting>) -> io::Result<Self> {
        Ok(Self { hangups: signal(SignalKind::hangup())?, load, sources, settings })
    }

    pub(super) fn spawn(
        self,
        config: &Config,
        frontend: &Frontend,
        member: Option<Handle>,
        tasks: &Supervisor,
    ) {
        let Self { mut hangups, load, sources, settings } = self;
        let (network, admission) = (config.network.clone(), frontend.admission.clone());
        let (tls, stopping) = (frontend.tls.clone(), tasks.stopping().clone());
        tasks.spawn("reload", Policy::Dispensable, async move {
            while stopping.run_until_cancelled(hangups.recv()).await.flatten().is_some() {
                tls.poll_now();
                let sources = sources.clone();
                match offload(move || load(sources)).await? {
                    Ok(new) => {
                        for key in need_restart(&settings, &new.settings) {
                            tracing::warn!("{key} has changed, and takes effect only after a restart");
                        }
                        network.reload(&new.config.network);
                        admission.reload(&new.config.limits);
                        if let Some(member) = &member {
                            member.report_settings(
                                new.config.shared.into_iter().filter(|(key, _)| is_reloaded(key)),
                            );
                        }
                        tracing::info!("address lists and limits are reloaded");
                    }
                    Err(ConfigError { problems }) => {
                        for problem in problems {
                            tracing::error!("the configuration is not reloaded: {problem}");
                        }
                    }
                }
            }
            Ok::<(), tokio::task::JoinError>(())
        });
    }
}

/// The keys that differ and that a reload does not apply.
fn need_restart<'a>(old: &'a [Setting], new: &'a [Setting]) -> BTreeSet<&'a str> {
    let value =
        |settings: &'a [Setting], key: &str| settings.iter().find(|it| it.key == key).map(|it| &it.value);
    let keys = old.iter().chain(new).map(|setting| setting.key.as_str());
    keys.filter(|key| value(old, key) != value(new, key) && !is_reloaded(key)).collect()
}

fn is_reloaded(key: &str) -> bool {
    matches!(
        key.split(['.', '_']).collect::<Vec<_>>()[..],
        ["network", .., "allow" | "deny" | "from"]
            | ["limits", "total" | "peer" | "project" | "key" | "streams", ..]
    )
}
