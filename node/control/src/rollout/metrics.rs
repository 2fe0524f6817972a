//! The metrics of rollouts and mirrors. Every member counts rollouts from its audit log, so a change of the leader loses nothing.

use std::sync::atomic::Ordering;

use meridian_model::audit::{DONE, action};
use meridian_model::rollout::{RolloutState, Signal};
use meridian_model::state::Directory;
use meridian_proto::raft::RolloutHold;
use meridian_serve::adoption;
use meridian_serve::observability::metrics::show;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

use crate::writes::{Interventions, Overdue};

const ENDS: [(&str, RolloutState); 4] = [
    (action::FINISH_ROLLOUT, RolloutState::Done),
    (action::REVERT_ROLLOUT, RolloutState::Reverted),
    (action::ABORT_ROLLOUT, RolloutState::Aborted),
    (action::SUPERSEDE_ROLLOUT, RolloutState::Superseded),
];

type Labels = [(&'static str, &'static str); 2];

#[derive(Clone, Debug, Default)]
pub struct Metrics {
    running: Gauge,
    held: Gauge,
    longest_hold: Gauge,
    ended: Family<Labels, Counter>,
    bypassed: Counter,
    interventions: Family<[(&'static str, &'static str); 1], Counter>,
    refused_stops: Counter,
    pub(super) rejecting_clients: Gauge,
    mirror_behind: Gauge,
    mirror_paused: Gauge,
}

impl Metrics {
    pub fn register(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        show(&metrics.ended, ENDS.map(|(_, state)| labels(state, None)));
        let reverting = Signal::ALL.into_iter().filter(|signal| signal.reverts());
        show(&metrics.ended, reverting.map(|signal| labels(RolloutState::Reverted, Some(signal))));
        let help = "Clients of this node and its edges that reject the served version outside a rollout";
        registry.register("meridian_config_rejecting_clients", help, metrics.rejecting_clients.clone());
        let mirrors = registry.sub_registry_with_prefix("meridian_mirrors");
        let help = "Longest time for which a mirror has been neither current nor waiting, on the leader";
        mirrors.register_with_unit("behind", help, Unit::Seconds, metrics.mirror_behind.clone());
        let help = "Age of the oldest pause of a mirror, on the leader";
        mirrors.register_with_unit("paused", help, Unit::Seconds, metrics.mirror_paused.clone());
        let registry = registry.sub_registry_with_prefix("meridian_rollouts");
        registry.register("running", "Rollouts that bake or are paused", metrics.running.clone());
        registry.register("held", "Rollouts that this node holds as the leader", metrics.held.clone());
        let help = "Age of the oldest hold, on the leader";
        registry.register_with_unit("longest_hold", help, Unit::Seconds, metrics.longest_hold.clone());
        let help = "Ended rollouts of the cluster, by result and by the signal that reverted them";
        registry.register("ended", help, metrics.ended.clone());
        let help = "Changes in the cluster that went to all regions immediately with --now";
        registry.register("bypassed", help, metrics.bypassed.clone());
        let help = "Stops and aborts by checks and alerts, and queued changes that were paused or dropped automatically, on the leader";
        registry.register("interventions", help, metrics.interventions.clone());
        let help = "Webhooks of alerts that this node has received, and whose stop was refused";
        registry.register("refused_stops", help, metrics.refused_stops.clone());
        metrics.take_interventions(&Interventions::default());
        metrics
    }

    /// Counts the audit records after `counted`, and moves it on. The first call skips the past.
    pub(super) fn follow(&self, directory: &Directory, counted: &mut Option<u64>) {
        self.running.set(directory.running_rollouts().count() as i64);
        let Some(after) = counted.replace(directory.audit_head().sequence) else { return };
        let records = directory.audit(after).filter_map(|(_, link)| link.record().ok());
        for record in records.filter(|record| record.outcome == DONE) {
            if record.action == action::PUBLISH_NOW {
                self.bypassed.inc();
            } else if let Some((_, state)) = ENDS.into_iter().find(|(action, _)| *action == record.action) {
                let ended = adoption::parse(&record.subject).zip(record.before_version);
                let signal = ended.and_then(|(at, version)| directory.rollout_of(&at, version)?.signal);
                self.ended.get_or_create(&labels(state, signal)).inc();
            }
        }
    }

    pub(super) fn take_interventions(
        &self,
        Interventions { stops, aborts, halts, refused_stops }: &Interventions,
    ) {
        self.refused_stops.inc_by(refused_stops.swap(0, Ordering::Relaxed));
        for (action, count) in [("stop", stops), ("abort", aborts), ("queue_halt", halts)] {
            self.interventions.get_or_create(&[("action", action)]).inc_by(count.swap(0, Ordering::Relaxed));
        }
    }

    pub(super) fn set_mirrors(&self, Overdue { behind, paused }: Overdue) {
        self.mirror_behind.set(behind.as_secs().cast_signed());
        self.mirror_paused.set(paused.as_secs().cast_signed());
    }

    pub(super) fn set_holds(&self, holds: &[RolloutHold]) {
        self.held.set(holds.len() as i64);
        self.longest_hold.set(holds.iter().map(|hold| hold.held_ms / 1_000).max().unwrap_or(0).cast_signed());
    }
}

fn labels(state: RolloutState, signal: Option<Signal>) -> Labels {
    [("result", state.as_str()), ("signal", signal.map_or("none", Signal::as_str))]
}
